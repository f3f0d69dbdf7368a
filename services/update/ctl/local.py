"""What `log`, `diff` and `rpm-ostree` know about this machine's releases and its repository."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import TypeVar

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version, parse_version
from services.update.agent.interface import CONTROL
from services.update.ctl import call
from services.update.history import catalog, contents, inventory
from services.update.history.inventory import LocalRelease, Place
from services.update.history.store import HistoryStore
from services.update.machine.status import WORK
from services.update.repository import published

_Result = TypeVar("_Result")
_LOOK_S = 20.0
"""How long a command waits for the repository before it uses what the machine has."""


@dataclass(frozen=True, slots=True)
class Releases:
    """The releases on this machine, the running one first."""

    all: list[LocalRelease]

    @classmethod
    def read(cls) -> Releases:
        """Read them. Other users than root cannot see the disk, and ask the agent."""
        if os.geteuid() == 0:
            return cls(inventory.of_this_machine())
        with call.connect() as connection:
            (text,) = call.call(connection, CONTROL, "GetReleases")
        return cls(inventory.from_json(str(text)))

    @property
    def running(self) -> Version:
        """The running version."""
        return self.all[0].version

    def at(self, place: Place) -> LocalRelease | None:
        """Return the first release in a place."""
        return next((each for each in self.all if each.place is place), None)

    def of(self, version: Version) -> LocalRelease | None:
        """Return the release with a version."""
        return next((each for each in self.all if each.version == version), None)

    def resolve(self, text: str) -> Version:
        """Parse a version, or look up a root hash by its first 7 digits or more."""
        found = [each for each in self.all if len(text) >= 7 and each.root_hash.startswith(text)]
        return found[0].version if len(found) == 1 else parse_version(text)


def read_channel() -> trust.Channel:
    """Return the machine's channel with its archive, if the repository answers in time.

    Raises:
        StrakeError: it does not, or its metadata cannot be verified.
    """
    return look(lambda session, channel: session.channel(channel))


def look(read: Callable[[trust.Session, str], _Result]) -> _Result:
    """Call `read` with a session and the machine's channel. Raises like `read_channel`."""

    def in_session() -> _Result:
        with _session() as (session, channel):
            return read(session, channel)

    return catalog.within(_LOOK_S, in_session)


@contextmanager
def lists() -> Iterator[tuple[contents.Lists, str]]:
    """Yield the source of package and file lists, and why it has no repository, or ""."""
    with ExitStack() as stack:
        try:
            read_channel()
            found = contents.Lists(HistoryStore(), *stack.enter_context(_session()))
            problem = ""
        except StrakeError as error:
            found = contents.Lists(HistoryStore())
            problem = error.message
        yield found, problem


@contextmanager
def _session() -> Iterator[tuple[trust.Session, str]]:
    with catalog.private_cache(WORK / "trust") as cache, published.connect(cache=cache) as opened:
        yield opened

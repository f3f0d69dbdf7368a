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
_MIN_HASH_DIGITS = 7
_LOOK_S = 20.0
"""How long a command waits for the repository before it uses what the machine has."""


@dataclass(frozen=True, slots=True)
class Releases:
    """The releases on this machine, the running one first."""

    all: list[LocalRelease]

    @classmethod
    def read(cls) -> Releases:
        """Read the releases from the disk. Only root can, so other users ask the agent."""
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
        return next((release for release in self.all if release.place is place), None)

    def of(self, version: Version) -> LocalRelease | None:
        """Return the release with a version."""
        return next((release for release in self.all if release.version == version), None)

    def resolve(self, text: str) -> Version:
        """Parse a version, or look up a root hash by its first 7 digits or more."""
        if len(text) >= _MIN_HASH_DIGITS:
            matches = [release for release in self.all if release.root_hash.startswith(text)]
            if len(matches) == 1:
                return matches[0].version
        return parse_version(text)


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
            read_channel()  # fails if the repository does not answer in time
            source = contents.Lists(HistoryStore(), *stack.enter_context(_session()))
            problem = ""
        except StrakeError as error:
            source = contents.Lists(HistoryStore())
            problem = error.message
        yield source, problem


@contextmanager
def _session() -> Iterator[tuple[trust.Session, str]]:
    with catalog.private_cache(WORK / "trust") as cache, published.connect(cache=cache) as opened:
        yield opened

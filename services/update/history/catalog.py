"""The channel as the agent last saw it, for use without a network, and a quick look at it."""

from __future__ import annotations

import json
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent import futures
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from services.lib import files, trust
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.text.times import rfc3339
from services.update.history.store import HistoryStore

_FILE = "channel.json"
_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True)
class Catalog:
    """The releases of a channel.

    Attributes:
        published: the time at which each release entered the channel, in ISO 8601 format.
        withdrawn: the reason for each withdrawal that the machine has ever seen.
    """

    channel: str = ""
    published: Mapping[Version, str] = field(default_factory=dict)
    withdrawn: Mapping[Version, str] = field(default_factory=dict)

    def after(self, channel: trust.Channel) -> Catalog:
        """Return the catalog after a check. Releases that moved to the archive stay listed."""
        offered = {offer.version: rfc3339(offer.since) for offer in channel.offers}
        withdrawn = {**self.withdrawn, **{entry.version: entry.why for entry in channel.withdrawn}}
        # A known release has moved to the archive if it is older than every offer.
        archived = {
            version: time
            for version, time in self.published.items()
            if channel.name == self.channel
            and version < min(offered, default=version)
            and version not in withdrawn
        }
        return Catalog(
            channel.name,
            {**archived, **offered},
            {version: why for version, why in withdrawn.items() if version not in offered},
        )


def load(store: HistoryStore) -> Catalog:
    """Read the stored catalog. A missing or damaged one is empty."""
    with suppress(OSError, ValueError, LookupError, TypeError, AttributeError, VersionError):
        document = json.loads((store.top / _FILE).read_bytes())
        published, withdrawn = (
            {parse_version(version): str(text) for version, text in document[key].items()}
            for key in ("published", "withdrawn")
        )
        return Catalog(str(document["channel"]), published, withdrawn)
    return Catalog()


def record(store: HistoryStore, channel: trust.Channel) -> Catalog:
    """Add a verified channel to the stored catalog, if there is space, and return the result."""
    before = load(store)
    if (after := before.after(channel)) != before:
        document = {
            "channel": after.channel,
            "published": {str(version): text for version, text in after.published.items()},
            "withdrawn": {str(version): text for version, text in after.withdrawn.items()},
        }
        with suppress(OSError):
            store.top.mkdir(parents=True, exist_ok=True)
            files.write(store.top / _FILE, json.dumps(document, indent=1).encode(), mode=0o644)
    return after


@contextmanager
def private_cache(cache: Path) -> Iterator[Path]:
    """Yield a copy of the agent's trusted metadata, as far as the caller can read it.

    A session in the copy has the same rollback protection, but does not hold the agent's lock.
    """
    with tempfile.TemporaryDirectory(prefix="update-metadata.") as copy:
        with suppress(OSError):
            shutil.copytree(cache, copy, symlinks=True, dirs_exist_ok=True)
        yield Path(copy)


def within(seconds: float, look: Callable[[], _Result]) -> _Result:
    """Return the result of `look`, or give up on it after `seconds`.

    On a network that drops packets, `look` would take minutes to fail by itself.

    Raises:
        UnreachableError: the time is over. `look` runs on, so it must not hold a shared lock.
    """
    result: futures.Future[_Result] = futures.Future()

    def run() -> None:
        try:
            result.set_result(look())
        except BaseException as error:  # noqa: BLE001 - raised again in the caller's thread
            result.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    try:
        return result.result(seconds)
    except TimeoutError:
        raise trust.UnreachableError(
            f"the repository did not answer within {seconds:.0f} seconds"
        ) from None

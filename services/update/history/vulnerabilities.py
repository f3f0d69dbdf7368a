"""The published lists of known vulnerabilities, and their copies for use without a network.

The agent only stores a list, and does not parse it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from services.lib import files, trust
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.trust import vulnerabilities
from services.lib.trust.layout import VULNERABILITIES
from services.update.history.store import HistoryStore


def fetch(
    store: HistoryStore, session: trust.Session, channel: str, version: Version, flavor: str
) -> bytes | None:
    """Return a release's list, or None if none is published. Raises TrustError.

    It is downloaded only if it differs from the stored one, which it then replaces.
    """
    target = next(_published(session, channel, vulnerabilities.file_name(version, flavor)), None)
    if target is None:
        return None
    known = stored(store, version, flavor)
    if known is not None and hashlib.sha256(known).hexdigest() == target.sha256:
        return known
    data = vulnerabilities.download(session, target)
    path = _path(store, version, flavor)
    with suppress(OSError):  # the disk is full, or the caller is not root
        path.parent.mkdir(parents=True, exist_ok=True)
        files.write(path, data, mode=0o644)
    return data


def _published(session: trust.Session, channel: str, name: str) -> Iterator[trust.Target]:
    """Yield the targets of the list `name`, that of `channel` first.

    The other channels are searched because the machine may have got its release from one of them.
    If `channel` publishes no lists at all, nothing is yielded.
    """
    if not session.supplement(channel, VULNERABILITIES):
        return
    for candidate in dict.fromkeys((channel, *session.channel_names())):
        with suppress(trust.TestKeyError):
            if target := session.supplement(candidate, VULNERABILITIES).get(name):
                yield target


def stored(store: HistoryStore, version: Version, flavor: str) -> bytes | None:
    """Return the stored list of a release, if there is one."""
    with suppress(OSError), _path(store, version, flavor).open("rb") as file:
        return file.read(vulnerabilities.MAX_PACKED_BYTES)
    return None


def versions(store: HistoryStore) -> dict[Path, Version]:
    """Return the release of each stored list."""
    version_by_path = {}
    for path in (store.top / VULNERABILITIES).glob("*.xz"):
        with suppress(VersionError):
            version_by_path[path] = parse_version(path.name.partition("-")[0])
    return version_by_path


def prune(store: HistoryStore, local: Collection[Version]) -> None:
    """Delete the lists of the releases that are not on the machine. Raises OSError."""
    for path, version in versions(store).items():
        if version not in local:
            path.unlink()


def _path(store: HistoryStore, version: Version, flavor: str) -> Path:
    return store.top / VULNERABILITIES / vulnerabilities.file_name(version, flavor)

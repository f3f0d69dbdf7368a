"""Garbage collection of unreferenced files, such as withdrawn releases and old metadata.

With TUF's consistent snapshots, a client finishes an update with the repository state that it
started with. A file must therefore outlive the last timestamp that references it: a mirror may
serve that timestamp until it expires, and a download takes time. The collector records when it
first saw a file unreferenced, and removes the file after a grace period.

These files are live:

- the timestamp and the snapshot that it references;
- every role in the snapshot, since TUF does not allow removing a role from it;
- every root, since clients walk the whole chain of roots;
- the target files of every role that is still delegated to.

Rebuilder statements and test results are never removed.
"""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from release.canonical import encode
from release.repository.documents import location
from release.repository.errors import RefusedError
from release.repository.publish import Repository
from release.repository.state import State, is_root, load_state
from release.repository.store import TIMESTAMP, Store
from services.lib.trust.errors import MetadataError
from services.lib.trust.layout import format_time, parse_time

GRACE_PERIOD = datetime.timedelta(days=14)
_UNREFERENCED_FILE = ".unnamed.json"


@dataclass(frozen=True, slots=True)
class GcResult:
    """The result of a garbage collection.

    Attributes:
        removed: the removed paths, relative to the repository.
        freed: the number of bytes freed.
        pending: the number of unreferenced files that are still in their grace period.
    """

    removed: tuple[str, ...] = ()
    freed: int = 0
    pending: int = 0


def collect_garbage(
    repository: Repository, now: datetime.datetime, keep: datetime.timedelta = GRACE_PERIOD
) -> GcResult:
    """Remove the files that have been unreferenced for at least `keep`.

    Raises:
        RefusedError: `keep` is shorter than the lifetime of a timestamp, so clients may still need
            the files.
        DamagedError: the metadata was not signed with our keys. Nothing was removed.
        BusyError: another transaction is in progress.
    """
    minimum = datetime.timedelta(days=repository.keys.keyring.lifetime_days("timestamp"))
    if keep < minimum:
        raise RefusedError(
            f"files must be kept for {minimum.days} days, the lifetime of the timestamp metadata",
            "a machine may still be downloading them",
        )
    store = repository.store
    roots = [root.signed for root in repository.keys.complete_roots()]
    with store.transaction():
        state = load_state(store, roots)
        if state is None:
            return GcResult()
        live = frozenset(_live(state))
        before = _load_unreferenced(store)
        unreferenced = {
            path: min(now, before.get(path, now))
            for path in _files(store)
            if path not in live and not is_root(path.rpartition("/")[2])
        }
        old = sorted(path for path, since in unreferenced.items() if now - since >= keep)
        left = {path: since for path, since in unreferenced.items() if path not in old}
        # Save before removing, so that a power cut does not restart the grace periods.
        _save_unreferenced(store, unreferenced)
        freed = sum(_remove(store.directory / path) for path in old)
        _save_unreferenced(store, left)
    return GcResult(tuple(old), freed, len(left))


def _live(state: State) -> Iterator[str]:
    """Yield the path of every file that a client can reach from the current timestamp."""
    meta = state.snapshot.signed.meta
    yield f"metadata/{TIMESTAMP}"
    yield f"metadata/{state.timestamp.signed.snapshot_meta.version}.snapshot.json"
    yield from (f"metadata/{each.version}.{name}" for name, each in meta.items())
    channel_roles = [name for each in state.channel_names() for name in state.channel_roles(each)]
    for role in (state.targets, *(state.roles[name] for name in channel_roles)):
        yield from (f"targets/{location(file)}" for file in role.signed.targets.values())


def _files(store: Store) -> Iterator[str]:
    """Yield all files below metadata/ and targets/, including leftovers from a power cut."""
    for top in (store.metadata, store.targets):
        for folder, _, names in os.walk(top):
            for name in names:
                yield (Path(folder) / name).relative_to(store.directory).as_posix()


def _remove(path: Path) -> int:
    """Remove a file and any parent directories that become empty. Return the bytes freed."""
    status = path.stat()
    path.unlink()
    for folder in path.parents:
        if folder.name in ("targets", "metadata") or any(folder.iterdir()):
            break
        folder.rmdir()
    return status.st_size if status.st_nlink == 1 else 0


def _load_unreferenced(store: Store) -> dict[str, datetime.datetime]:
    """Load the time since which each path has been unreferenced.

    If the record is missing or invalid, all grace periods start again.
    """
    try:
        document = json.loads((store.directory / _UNREFERENCED_FILE).read_bytes())
        return {str(path): parse_time(since) for path, since in document.items()}
    except (OSError, ValueError, AttributeError, RecursionError, MetadataError):
        return {}


def _save_unreferenced(store: Store, unreferenced: Mapping[str, datetime.datetime]) -> None:
    text = encode({name: format_time(since) for name, since in unreferenced.items()})
    store.replace(store.directory / _UNREFERENCED_FILE, text)

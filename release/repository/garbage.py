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

Some other files are kept too:

- Machines may still run a withdrawn release, so it keeps the files that the commands `audit` and
  `sources` read, such as its manifest and SBOMs.
- Rebuilder statements and test results are never removed.
- In a bucket, metadata stays if its version is higher than the published one. A failed publisher
  may leave 8.alpha.json while version 7 is published. A cache may hold that file, so the name must
  not become free for other content.

The *record* is a file in the repository with an `Entry` for each unreferenced file. The entry's
`since` is the start of the file's grace period.

A bucket has no lock. So a collector first *claims* the files that it is about to remove, with a
conditional write to the record. `since` is then the time of the claim. No publisher or other
collector uses a claimed file.
"""

import datetime
import shutil
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from release.repository import unreferenced, withdrawn
from release.repository.bucket import BucketPath
from release.repository.documents import location
from release.repository.errors import RefusedError
from release.repository.repository import Repository
from release.repository.state import State, is_root, load_state
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP
from release.repository.unreferenced import Entry

GRACE_PERIOD = datetime.timedelta(days=14)
_CLAIM_LIFETIME = datetime.timedelta(hours=1)
"""After this time, another collector takes over the files that one was about to remove."""
_REMOVAL_TIME_S = 1200
"""In a bucket, a collector stops removing after this time, well before its claims expire."""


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
    require_grace_period(repository, keep)
    store = repository.store
    started = time.monotonic()
    roots = [root.signed for root in repository.keys.complete_roots()]
    with store.transaction():
        state = load_state(store, roots)
        if state is None:
            return GcResult()
        sizes = _garbage_sizes(store, state)
        _upgrade_record(store)
        # Record first, so that a power cut does not restart the grace periods.
        due = _record_and_claim(store, sizes.keys(), now, keep)
        removed = []
        freed = 0
        for path in due:
            if store.is_bucket and time.monotonic() - started > _REMOVAL_TIME_S:
                break
            freed += _remove(store.directory / path, sizes[path])
            removed.append(path)
        if due:
            _release_claims(store, due, removed, now, keep)
    return GcResult(tuple(removed), freed, len(sizes) - len(removed))


def _garbage_sizes(store: Store, state: State) -> dict[str, int]:
    """Return the size of each file that is neither live, nor kept for another reason."""
    live = frozenset(live_files(state))
    withdrawn_folders = withdrawn.folders(state)
    not_live = store.sizes(store.metadata, live) | store.sizes(store.targets, live)
    return {
        path: size
        for path, size in not_live.items()
        if not is_root(path.rpartition("/")[2])
        if not withdrawn.is_kept(path, withdrawn_folders)
        if not (store.is_bucket and is_ahead(state, path))
    }


def require_grace_period(repository: Repository, keep: datetime.timedelta) -> None:
    """Raise RefusedError if files would be removed while a valid timestamp still leads to them."""
    days = repository.keys.keyring.lifetime_days("timestamp")
    if keep < datetime.timedelta(days=days):
        raise RefusedError(
            f"files must be kept for {days} days, the lifetime of the timestamp metadata",
            f"a machine may still be downloading them; pass --keep-days {days}, or leave it out",
        )


def is_ahead(state: State, path: str) -> bool:
    """Return whether a path names a later version of a role than the published one.

    metadata/8.alpha.json is ahead if the snapshot lists version 7 of alpha, or no alpha at all.
    Roots and the files outside of metadata/ are never ahead.
    """
    number, _, name = path.removeprefix("metadata/").partition(".")
    if not (path.startswith("metadata/") and number.isdecimal()) or name == "root.json":
        return False
    metas = {**state.snapshot.signed.meta, "snapshot.json": state.timestamp.signed.snapshot_meta}
    return int(number) > (metas[name].version if name in metas else 0)


def live_files(state: State) -> Iterator[str]:
    """Yield the path of every file that a client can reach from the current timestamp."""
    meta = state.snapshot.signed.meta
    yield f"metadata/{TIMESTAMP}"
    yield f"metadata/{state.timestamp.signed.snapshot_meta.version}.snapshot.json"
    yield from (f"metadata/{meta_file.version}.{name}" for name, meta_file in meta.items())
    channel_roles = [
        name for channel in state.channel_names() for name in state.channel_roles(channel)
    ]
    for role in (state.targets, *(state.roles[name] for name in channel_roles)):
        yield from (f"targets/{location(file)}" for file in role.signed.targets.values())


def _upgrade_record(store: Store) -> None:
    """Replace the directory in which the tools up to base 2027-01-04 kept the record by a file.

    If this is interrupted, the record may be lost, which only restarts the grace periods.
    """
    path = store.directory / unreferenced.FILE
    if store.is_bucket or not path.is_dir():
        return
    inner = path / "record.json"
    record = inner.read_bytes() if inner.exists() else b"{}"
    shutil.rmtree(path)
    store.replace(path, record)


def _record_and_claim(
    store: Store, paths: Collection[str], now: datetime.datetime, keep: datetime.timedelta
) -> list[str]:
    """Record that `paths` are unreferenced, and return those that we may now remove.

    What happens to a path depends on the entry that it has in the record:

    - None: its grace period starts now.
    - Unclaimed: the file is due for removal if the entry is at least as old as `keep`.
    - Claimed within `_CLAIM_LIFETIME`: the file is left to the collector that is removing it.
    - Claimed earlier: that collector has died, so the file is due.

    In a bucket, the due files are recorded as claimed.
    """
    due: list[str] = []

    def change(data: bytes | None) -> bytes:
        before = unreferenced.decode(data)
        entries = {
            path: entry
            for path, entry in before.items()
            if entry.is_claimed and now - entry.since < _CLAIM_LIFETIME
        }
        # `store.update` calls this function again if someone else has written meanwhile.
        due.clear()
        for path in sorted(set(paths) - entries.keys()):
            known = before.get(path, Entry(now))
            has_expired_claim = known.is_claimed  # Those with a valid claim are in `entries`.
            if has_expired_claim or now - known.since >= keep:
                due.append(path)
                entries[path] = Entry(now, is_claimed=True) if store.is_bucket else known
            else:
                # A time in the future comes from a wrong clock, and would delay the removal.
                entries[path] = Entry(min(now, known.since))
        return unreferenced.encode(entries)

    store.update(store.directory / unreferenced.FILE, change)
    return due


def _release_claims(
    store: Store,
    due: Collection[str],
    removed: Collection[str],
    now: datetime.datetime,
    keep: datetime.timedelta,
) -> None:
    """Take the removed files off the record, and leave the other due ones to the next collection.

    In a bucket, an entry is changed only if it still has our claim. Another collector may have
    taken it over.
    """
    claim = Entry(now.replace(microsecond=0), is_claimed=True)  # The record has whole seconds.
    gone = frozenset(removed)

    def change(data: bytes | None) -> bytes:
        entries = unreferenced.decode(data)
        for path in due:
            if entries.get(path) == claim or not store.is_bucket:
                entries.pop(path, None)
                if path not in gone:
                    # Backdate the entry, so that the file gets no second grace period.
                    entries[path] = Entry(now - keep)
        return unreferenced.encode(entries)

    store.update(store.directory / unreferenced.FILE, change)


def _remove(path: Path, size: int) -> int:
    """Remove a file and any parent directories that become empty. Return the bytes freed."""
    if isinstance(path, BucketPath):
        path.unlink()
        return size
    is_last_link = path.lstat().st_nlink == 1
    path.unlink()
    for folder in path.parents:
        if folder.name in ("targets", "metadata") or any(folder.iterdir()):
            break
        folder.rmdir()
    return size if is_last_link else 0

"""The hashes that are used to check replicas for consistency.

HashKV matches etcd 3.5. It is the CRC-32C of the bucket name, followed by the key and value of
every row in the bucket up to a revision. A row's key is its big-endian revision, `main _ sub`, with
a trailing `t` for a tombstone. A row's value is the record, which for a tombstone contains only the
key. A row at or before the compacted revision is included only if it is still the key's live
version at the hashed revision. A tombstone at the compacted revision is never included. The hash
therefore depends only on the transactions and the two revisions, not on how far the sweep has
progressed.

Each compaction is also hashed, before anything is freed and relative to the previous compaction.
The ten latest compaction hashes are cached in memory. A HashKV request for exactly one of these
revisions returns the cached hash, even if the revision can no longer be read.

There are two differences from upstream etcd:

- A store with many versions is not hashed on compaction, because that would delay the sweep.
- A compaction at revision 0 is not cached, because a request for 0 means the current revision.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from struct import Struct
from typing import NamedTuple, TypeVar

from crc32c import crc32c

from services.etcd.mvcc.index import TO_THE_END
from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.lessor import LeaseState
from services.etcd.mvcc.record import after_key, key_of
from services.etcd.mvcc.tombstone import Tombstone
from services.etcd.mvcc.version_log import BLOCK_VERSIONS, Chunk, Position
from services.etcd.mvcc.versions import at_revision
from services.etcd.mvcc.view import View

MAX_CACHED_HASHES = 10
MAX_HASHED_VERSIONS = 1 << 17
"""The most versions for which a compaction is hashed. Hashing this many takes about 0.1 s."""

_T = TypeVar("_T")
_ROW = Struct(">QcQ").pack
"""Packs a row's key: the main revision, `_` and the sub revision."""


class KeyHash(NamedTuple):
    """The result of HashKV."""

    hash: int
    revision: int
    """The revision that was hashed."""
    compacted: int
    """The compacted revision at the time of hashing."""


class KvHasher:
    """An incremental HashKV computation.

    Writes may continue between steps, but the versions being hashed must not be freed.
    """

    def __init__(
        self, keyspace: Keyspace, revision: int, compacted: int, is_compaction: bool
    ) -> None:
        """Set `is_compaction` to compute the hash of a compaction at `revision`."""
        self.revision = revision
        self._keyspace = keyspace
        self._compacted = compacted
        has_keys = View(keyspace, b"", TO_THE_END, revision, keyspace.revision).count() > 0
        if not has_keys and is_compaction:
            # A tombstone at `revision` survives this compaction, so it counts like a live key.
            newest = keyspace.log.read((revision, 0), revision)
            has_keys = newest is not None and any(isinstance(r, Tombstone) for r in newest.records)
        # If no key is live, upstream etcd hashes all rows that remain after compaction.
        self._live_at = revision if has_keys else compacted
        """A row at or before `compacted` is hashed only if it is live at this revision."""
        self._crc = crc32c(b"key")
        self._position: Position = (0, 0)

    def step(self, limit: int = BLOCK_VERSIONS) -> bool:
        """Hash at most `limit` versions, and return whether there may be more."""
        chunk = self._keyspace.log.read(self._position, self.revision, limit)
        if chunk is None:
            return False
        rows = _rows(self._keyspace, chunk, self._compacted, self._live_at)
        self._crc = crc32c(rows, self._crc)
        self._position = chunk.next_position()
        return True

    @property
    def result(self) -> KeyHash:
        """The hash so far. It is final once `step` has returned False."""
        return KeyHash(self._crc, self.revision, self._compacted)


class CompactionHashes:
    """The cache of compaction hashes, and the queue of compactions still to be hashed."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self._cache: dict[int, KeyHash] = {}
        self._queue: deque[tuple[int, int]] = deque()
        self._running: KvHasher | None = None

    def schedule(self, revision: int, previous: int) -> None:
        """Queue the hash of a compaction at `revision`, unless the store is too large.

        `previous` is the compacted revision before this compaction.
        """
        if revision > 0 and len(self._keyspace.log) <= MAX_HASHED_VERSIONS:
            self._queue.append((revision, previous))

    @property
    def pending(self) -> bool:
        """Whether a hash is queued or running. Nothing may be freed while this is true."""
        return self._running is not None or bool(self._queue)

    def step(self, limit: int = BLOCK_VERSIONS) -> None:
        """Advance the oldest pending hash by at most `limit` versions."""
        if self._running is None:
            revision, previous = self._queue.popleft()
            self._running = KvHasher(self._keyspace, revision, previous, is_compaction=True)
        if not self._running.step(limit):
            key_hash = self._running.result
            self._running = None
            self._cache[key_hash.revision] = key_hash
            for old in sorted(self._cache)[:-MAX_CACHED_HASHES]:
                del self._cache[old]

    def get(self, revision: int) -> KeyHash | None:
        """Return the cached hash of the compaction at `revision`, or None."""
        return self._cache.get(revision)

    def newest_after(self, revision: int) -> list[KeyHash]:
        """Return the cached hashes of the compactions after `revision`, newest first."""
        return [self._cache[at] for at in sorted(self._cache, reverse=True) if at > revision]

    def clear(self) -> None:
        """Discard all cached and pending hashes, after the store has been replaced."""
        self._cache.clear()
        self._queue.clear()
        self._running = None


def hash_steps(keyspace: Keyspace, revision: int) -> Generator[None, None, KeyHash]:
    """Compute HashKV at a readable revision, yielding after each chunk of the version log.

    Writes may continue between steps. Nothing is freed until the generator is exhausted or closed.
    """
    with keyspace.pin():
        hasher = KvHasher(keyspace, revision, keyspace.compacted, is_compaction=False)
        while hasher.step():
            yield
    return hasher.result


def run_to_completion(steps: Generator[None, None, _T]) -> _T:
    """Run a generator to completion and return its return value."""
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            result: _T = stop.value
            return result


def _rows(keyspace: Keyspace, chunk: Chunk, compacted: int, live_at: int) -> bytes:
    """Return the concatenated keys and values of the rows in `chunk` that the hash includes."""
    rows: list[bytes] = []
    for main, sub, record in zip(*chunk, strict=True):
        if isinstance(record, Tombstone):
            if main > compacted:
                rows += (_ROW(main, b"_", sub), b"t", record[: after_key(record)])
        elif main > compacted or _is_live(keyspace, record, live_at):
            rows += (_ROW(main, b"_", sub), record)
    return b"".join(rows)


def _is_live(keyspace: Keyspace, record: bytes, revision: int) -> bool:
    entry = keyspace.index.entries.get(key_of(record))
    return entry is not None and at_revision(entry, revision) is record


def state_hash_steps(keyspace: Keyspace, leases: list[LeaseState]) -> Generator[None, None, int]:
    """Incrementally hash the versions, the leases, and the current and compacted revisions."""
    state = f"{keyspace.revision} {keyspace.compacted} {leases}"
    key_hash = yield from hash_steps(keyspace, keyspace.revision)
    return crc32c(f"{key_hash.hash} {state}".encode())

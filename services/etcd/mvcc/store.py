"""The MVCC store, which holds every key at every revision since the last compaction.

The *host* is the program that drives the store. It calls `sweep` to free compacted versions.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Final

from services.etcd.mvcc import dump, hashing, restore
from services.etcd.mvcc.compaction import Sweeper
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.hashing import KeyHash
from services.etcd.mvcc.keyspace import Change, Keyspace
from services.etcd.mvcc.lessor import Lessor
from services.etcd.mvcc.query import RangeQuery, RangeResult
from services.etcd.mvcc.ranges import read_range
from services.etcd.mvcc.txn import WriteTxn
from services.etcd.mvcc.version_log import BLOCK_VERSIONS

_SWEPT_PER_CHANGE: Final = 2
_MIN_SWEEP_STEP: Final = 128

CommitCallback = Callable[[int, Sequence[Change]], None]


class Store:
    """A multi-version key-value store. Not thread-safe.

    The same transactions in the same order always produce the same state.
    """

    def __init__(self, lessor: Lessor | None = None) -> None:
        self.lessor = Lessor() if lessor is None else lessor
        self.keyspace = Keyspace()
        """Read-only for callers. Use `begin` to modify keys."""
        self.compaction_hashes = hashing.CompactionHashes(self.keyspace)
        self.txns = 0
        """The number of transactions with more than one change since the process started."""
        self._sweeper = Sweeper(self.keyspace)
        self._sweep_debt = 0
        """How many versions commits still have to scan. Each change adds `_SWEPT_PER_CHANGE`."""
        self._on_commit: list[CommitCallback] = []
        self._on_load: list[Callable[[int], None]] = []

    @property
    def revision(self) -> int:
        """The main revision of the last transaction. An empty store is at revision 1."""
        return self.keyspace.revision

    @property
    def compacted(self) -> int:
        """The oldest revision that can still be read, or -1 before the first compaction."""
        return self.keyspace.compacted

    @property
    def size(self) -> int:
        """The memory used by all keys and versions in bytes, excluding allocator overhead."""
        return self.keyspace.size

    @property
    def size_in_use(self) -> int:
        """Equal to `size`, because memory that compaction frees is reusable immediately."""
        return self.keyspace.size

    def set_pause_callback(self, pause: Callable[[], None]) -> None:
        """Set a callback to run about once per millisecond during long operations.

        The callback must not access the store.
        """
        self.keyspace.pause = pause

    # Reading

    def get(self, key: bytes) -> bytes | None:
        """Return the current record of `key`, or None. This is faster than `range`."""
        return self.keyspace.get(key)

    def range(self, query: RangeQuery) -> RangeResult:
        """Execute a range query.

        Raises CompactedError or FutureRevisionError if the requested revision cannot be read.
        """
        return read_range(self.keyspace, query, self.keyspace.revision)

    # Writing

    def begin(self) -> WriteTxn:
        """Begin a write transaction, which must be ended before any other use of the store."""
        return WriteTxn(self.keyspace, self.lessor, self._commit)

    def _commit(self, changes: list[Change]) -> int:
        keyspace = self.keyspace
        if changes:
            keyspace.advance()
            if len(changes) > 1:
                self.txns += 1
            for on_commit in self._on_commit:
                on_commit(keyspace.revision, changes)
            if self._sweeper.pending:
                self._sweep_after_commit(len(changes))
        return keyspace.revision

    def _sweep_after_commit(self, changes: int) -> None:
        """Sweep faster than clients write, to bound memory even if the host never sweeps."""
        self._sweep_debt += _SWEPT_PER_CHANGE * changes
        if self._sweep_debt < _MIN_SWEEP_STEP:
            return
        if self.compaction_hashes.pending:
            # A compaction is hashed before anything is freed, so this call only advances the hash
            # and the debt remains. The cost is bounded, as only small stores are hashed.
            self.sweep(BLOCK_VERSIONS)
        else:
            # Any debt beyond one step carries over to later commits.
            step = min(self._sweep_debt, BLOCK_VERSIONS)
            self._sweep_debt -= step
            self.sweep(step)

    def subscribe(self, on_commit: CommitCallback, on_load: Callable[[int], None]) -> None:
        """Register an observer.

        `on_commit` is called after every commit. `on_load` is called after a dump is loaded, with
        the revision that the store had before.
        """
        self._on_commit.append(on_commit)
        self._on_load.append(on_load)

    # Compaction

    def compact(self, revision: int) -> None:
        """Compact the history, discarding all versions that are superseded at `revision`.

        These versions become unreadable immediately, and `sweep` frees their memory later.

        Raises:
            CompactedError: `revision` is not newer than the last compaction.
            FutureRevisionError: `revision` is newer than the current revision.
        """
        keyspace = self.keyspace
        if revision <= keyspace.compacted:
            raise CompactedError
        if revision > keyspace.revision:
            raise FutureRevisionError
        self.compaction_hashes.schedule(revision, keyspace.compacted)
        keyspace.compact(revision)

    def sweep(self, limit: int = 1000) -> bool:
        """Free compacted versions, scanning at most `limit` of them.

        Returns whether more work can be done now. The call is cheap if there is no work. Nothing is
        freed while a dump or a hash is in progress. The host should call this when idle; commits
        also sweep in proportion to the number of changes that they make.
        """
        if self.keyspace.pinned:
            return False
        if self.compaction_hashes.pending:
            self.compaction_hashes.step(limit)
            return True
        return self._sweeper.step(limit)

    @property
    def sweeping(self) -> bool:
        """Whether compacted versions still occupy memory."""
        return self._sweeper.pending

    def pinned(self) -> AbstractContextManager[None]:
        """Return a context manager that prevents `sweep` from removing versions."""
        return self.keyspace.pin()

    # Hashing, dumping and loading

    def hash_steps(self, revision: int = 0) -> Generator[None, None, KeyHash]:
        """Compute HashKV incrementally, yielding about every thousand versions. See `hashing`.

        The generator raises CompactedError or FutureRevisionError if the revision cannot be read.
        """
        while self.compaction_hashes.pending:
            self.compaction_hashes.step()
            yield
        cached = self.compaction_hashes.get(revision)
        if cached is not None:
            return cached
        if 0 < revision < self.compacted:
            raise CompactedError
        if revision > self.revision:
            raise FutureRevisionError
        return (yield from hashing.hash_steps(self.keyspace, revision or self.revision))

    def hash_kv(self, revision: int = 0) -> KeyHash:
        """Compute HashKV in a single call. Raises CompactedError or FutureRevisionError."""
        return hashing.run_to_completion(self.hash_steps(revision))

    def hash(self) -> int:
        """Return a hash of all replicated state: the versions, the revisions and the leases."""
        return hashing.run_to_completion(self.state_hash_steps())

    def state_hash_steps(self) -> Generator[None, None, int]:
        """Compute `hash` incrementally, in the same way as `hash_steps`."""
        return hashing.state_hash_steps(self.keyspace, self.lessor.state())

    def dump(self) -> Iterator[bytes]:
        """Serialise the current state as checksummed frames.

        Writes may continue while the frames are read, and do not appear in the dump.
        """
        return dump.write(self.keyspace, self.lessor.state(), self._sweeper.position)

    def load(self, chunks: Iterable[bytes]) -> None:
        """Replace all state, including leases, with a dump. Chunk boundaries may fall anywhere.

        Raises CorruptDumpError, and leaves the store unchanged, if the dump is invalid.
        """
        hashing.run_to_completion(self.load_steps(chunks))

    def load_steps(self, chunks: Iterable[bytes]) -> Generator[None]:
        """Run `load` incrementally, one frame per step. Only the last step modifies the store."""
        restored = yield from restore.read_steps(chunks)
        before = self.revision
        restored.install(self.keyspace, self.lessor)
        self._sweeper.restart(restored.swept)
        self.compaction_hashes.clear()
        for on_load in self._on_load:
            on_load(before)

"""Finds expired v2 nodes and stale metadata, and builds the transactions that delete them.

Metadata is *stale* once its key has been written or deleted without it, as a v3 client does.

Every member runs this, with or without `--enable-v2`. The leader acts at once. A follower acts a
little later, in case the leader is of a version without v2. The transactions compare what they
delete, so duplicates are harmless, and they contain no puts, so they work on a full store.

Nothing is added to the commit path. Each call of `due` reads the changes since the previous one, or
the metadata keys if those are fewer, so it costs next to nothing while v2 is unused.
"""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from typing import NamedTuple

from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.record import key_of
from services.etcd.v2.store.layout import DIRS, KEYS, PREFIX, PREFIX_END, describes, read_metadata
from services.etcd.v2.store.model import SECOND, is_clean
from services.etcd.v2.store.plan import delete_directory
from services.etcd.v2.store.transaction import Transaction

FOLLOWER_DELAY = SECOND
RETRY = 2 * SECOND
_NOTICE_SECONDS = 1.0
"""How long after a write a member may see it, without doubting the writer's clock."""
_MAX_PER_CALL = 2000
_STALE_PER_TRANSACTION = 100
_STALE_BYTES_PER_TRANSACTION = 1 << 18


class _Tracked(NamedTuple):
    """A metadata key that has to be deleted, with its node unless it is stale."""

    record: bytes
    stale: bool
    due: int
    """The wall-clock time for the next proposal."""
    follower_due: float
    """The monotonic time before which a follower proposes nothing.

    It is a full TTL after this member saw the write. A follower whose clock is ahead therefore
    cannot delete a node early.
    """
    is_witnessed: bool = False
    """Whether the write was new when this member saw it, and not replayed at its start.

    The leader then waits for the TTL too, in case the writer's clock was behind.
    """


class Expiry:
    """The schedule of one member."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self._seen = 0
        """The revision up to which `_tracked` is current."""
        self._tracked: dict[bytes, _Tracked] = {}
        self._heap: list[tuple[int, bytes]] = []
        """The `due` times. An entry is obsolete if `_tracked` has another time for its key."""
        self._leading = False
        self.has_caught_up = False
        """Set this once `due` has seen the writes from before the member's start."""

    def due(self, now: int, monotonic: float, leading: bool) -> list[Transaction]:
        """Return the transactions to propose now. Those that have no effect are repeated later."""
        self._follow(now, monotonic)
        mostly_obsolete = len(self._heap) > 2 * len(self._tracked) + 100
        if leading != self._leading or mostly_obsolete:
            self._reschedule(leading)
        expired: list[Transaction] = []
        stale: list[Transaction] = []
        horizon = now if leading else now - FOLLOWER_DELAY
        while self._heap and len(expired) + len(stale) < _MAX_PER_CALL:
            next_due, _ = self._heap[0]
            if next_due > horizon:
                break
            when, key = heappop(self._heap)
            tracked = self._tracked.get(key)
            if tracked is None or tracked.due != when:
                continue
            if _is_early(tracked, monotonic, leading):
                seconds_left = tracked.follower_due - monotonic
                self._track(key, tracked, now + int(seconds_left * SECOND))
                continue
            self._track(key, tracked, now + RETRY)
            if tracked.stale:
                stale.append(self._deletion(key, tracked))
            else:
                expired.append(self._deletion(key, tracked))
        return expired + _combined(stale)

    def _deletion(self, key: bytes, tracked: _Tracked) -> Transaction:
        txn = Transaction()
        txn.require_unchanged(key, tracked.record)
        if key.startswith(DIRS):
            delete_directory(txn, key[len(DIRS) :])
            return txn
        if not tracked.stale:
            path = key[len(KEYS) :]
            txn.require_unchanged(path, self._keyspace.get(path))
            txn.delete(path)
        txn.delete(key)
        return txn

    def _track(self, key: bytes, tracked: _Tracked, due: int) -> None:
        self._tracked[key] = tracked._replace(due=due)
        heappush(self._heap, (due, key))

    def _reschedule(self, leading: bool) -> None:
        """Rebuild the heap. A new leader also drops the delays that it added as a follower."""
        if leading and not self._leading:
            for key, tracked in self._tracked.items():
                metadata = None if tracked.stale else read_metadata(tracked.record)
                if metadata is not None:
                    self._tracked[key] = tracked._replace(due=metadata.expiration)
        self._leading = leading
        self._heap = [(tracked.due, key) for key, tracked in self._tracked.items()]
        heapify(self._heap)

    # --- following the store

    def _follow(self, now: int, monotonic: float) -> None:
        """Examine the metadata keys that may have changed since the last call."""
        keyspace = self._keyspace
        if self._seen == keyspace.revision:
            return
        keys = self._changed_keys()
        self._seen = keyspace.revision
        for count, key in enumerate(keys, 1):
            self._examine(key, now, monotonic)
            if not count % 500:
                keyspace.pause()

    def _changed_keys(self) -> set[bytes]:
        keyspace = self._keyspace
        keys: set[bytes] = set()
        behind = keyspace.revision - self._seen
        if self._seen < keyspace.compacted or behind > keyspace.index.size(PREFIX, PREFIX_END):
            keys.update(self._tracked, *keyspace.index.scan(PREFIX, PREFIX_END))
        else:
            position = (self._seen + 1, 0)
            while chunk := keyspace.log.read(position, keyspace.revision):
                for key in map(key_of, chunk.records):
                    # A change of a v2 key can make its metadata stale.
                    keys.add(KEYS + key if key.startswith(b"/") else key)
                position = chunk.next_position()
                keyspace.pause()
        return keys

    def _examine(self, key: bytes, now: int, monotonic: float) -> None:
        """Bring the schedule up to date for one v3 key."""
        record = self._keyspace.get(key)
        known = self._tracked.pop(key, None)
        prefix = DIRS if key.startswith(DIRS) else KEYS
        if record is None or not key.startswith(prefix) or not is_clean(key[len(prefix) :]):
            return
        stale = prefix == KEYS and not describes(record, self._keyspace.get(key[len(KEYS) :]))
        if known is not None and (known.record, known.stale) == (record, stale):
            self._tracked[key] = known
        elif stale:
            self._track(key, _Tracked(record, stale=True, due=0, follower_due=0.0), now)
        elif (metadata := read_metadata(record)) is not None and metadata.expiration:
            ttl_seconds = (metadata.expiration - (metadata.written or now)) / SECOND
            tracked = _Tracked(
                record,
                stale=False,
                due=0,
                follower_due=monotonic + ttl_seconds,
                is_witnessed=self.has_caught_up,
            )
            self._track(key, tracked, metadata.expiration)


def _is_early(tracked: _Tracked, monotonic: float, leading: bool) -> bool:
    """Return whether a node that is due by the wall clock has not yet lived its TTL on this member.

    The leader allows for having seen the write up to `_NOTICE_SECONDS` late.
    """
    if leading:
        return tracked.is_witnessed and monotonic < tracked.follower_due - _NOTICE_SECONDS
    return monotonic < tracked.follower_due


def _combined(parts: list[Transaction]) -> list[Transaction]:
    """Nest independent transactions in a few large ones, to use fewer revisions."""
    combined: list[Transaction] = []
    count = 0
    for part in parts:
        if count % _STALE_PER_TRANSACTION == 0 or combined[-1].size > _STALE_BYTES_PER_TRANSACTION:
            combined.append(Transaction())
            count = 0
        combined[-1].nest(part)
        count += 1
    return combined

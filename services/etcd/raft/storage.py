"""The interface through which Raft reads stable state, and an in-memory implementation.

Only the host writes to the storage; Raft only reads. Hosts keep the tail of the log in a
`MemoryStorage` in front of their write-ahead log, so that Raft never reads from disk.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from services.etcd.raft.errors import (
    CompactedError,
    InvariantError,
    SnapshotOutOfDateError,
    UnavailableError,
)
from services.etcd.raft.model import ConfState, Entry, HardState, Snapshot
from services.etcd.raft.sizes import limit_range


class Storage(Protocol):
    """The persisted log, snapshot and hard state of a node."""

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the persisted hard state and configuration."""

    def first_index(self) -> int:
        """Return the index of the first available entry.

        The term of the preceding entry is still available, but its data is not.
        """

    def last_index(self) -> int:
        """Return the index of the last entry, or of the snapshot if there are no entries."""

    def term(self, index: int) -> int:
        """Return the term of an entry in the range `first_index() - 1` to `last_index()`.

        Raises CompactedError below this range and UnavailableError above it.
        """

    def entries(self, low: int, high: int, max_size: int) -> Sequence[Entry]:
        """Return the entries in the range [low, high), limited as by `sizes.limit_size`.

        Raises CompactedError if `low` is below the first index.
        """

    def snapshot(self) -> Snapshot:
        """Return a snapshot to send to a follower that needs compacted entries.

        The snapshot must include every applied configuration change. Otherwise a recently added
        node would not find itself in the configuration and would ignore the snapshot. Raises
        SnapshotUnavailableError while a snapshot is being created.
        """


class MemoryStorage:
    """An in-memory `Storage`. `_entries[i]` has index `_compacted_index + 1 + i`."""

    def __init__(self) -> None:
        self._hard_state = HardState()
        self._snapshot = Snapshot()
        self._compacted_index = 0
        self._compacted_term = 0
        self._entries: list[Entry] = []
        self.take_snapshot: Callable[[], Snapshot] | None = None
        """Creates an up-to-date snapshot. A saved one may not include a newly added member."""

    def initial_state(self) -> tuple[HardState, ConfState]:
        return self._hard_state, self._snapshot.conf_state

    def first_index(self) -> int:
        return self._compacted_index + 1

    def last_index(self) -> int:
        return self._compacted_index + len(self._entries)

    def term(self, index: int) -> int:
        at = index - self._compacted_index
        if at < 0:
            raise CompactedError
        if at > len(self._entries):
            raise UnavailableError
        return self._entries[at - 1].term if at else self._compacted_term

    def entries(self, low: int, high: int, max_size: int) -> Sequence[Entry]:
        if low <= self._compacted_index:
            raise CompactedError
        if high > self.last_index() + 1:
            raise InvariantError(
                f"requested entries up to {high}, but the last index is {self.last_index()}"
            )
        start = self._compacted_index + 1
        return limit_range(self._entries, low - start, high - start, max_size)

    def snapshot(self) -> Snapshot:
        return self._snapshot if self.take_snapshot is None else self.take_snapshot()

    def saved_snapshot(self) -> Snapshot:
        """Return the snapshot that was last applied or created."""
        return self._snapshot

    def set_hard_state(self, state: HardState) -> None:
        """Store the term, vote and commit index."""
        self._hard_state = state

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Replace the log with a snapshot. Raises SnapshotOutOfDateError if it is not newer."""
        if 0 < snapshot.index <= self._snapshot.index:
            raise SnapshotOutOfDateError
        self._snapshot = snapshot
        self._compacted_index = snapshot.index
        self._compacted_term = snapshot.term
        self._entries = []

    def create_snapshot(self, index: int, conf_state: ConfState, data: bytes) -> Snapshot:
        """Create a snapshot at `index` without compacting the log.

        Raises SnapshotOutOfDateError if it is not newer than the existing snapshot.
        """
        if index <= self._snapshot.index:
            raise SnapshotOutOfDateError
        self._snapshot = Snapshot(data, conf_state, index, self.term(index))
        return self._snapshot

    def compact(self, index: int) -> None:
        """Discard the entries up to and including `index`.

        Raises CompactedError if they are already compacted, and InvariantError if `index` is past
        the last entry.
        """
        if index <= self._compacted_index:
            raise CompactedError
        if index > self.last_index():
            raise InvariantError(f"compact {index} is out of bound lastindex({self.last_index()})")
        self._compacted_term = self.term(index)
        del self._entries[: index - self._compacted_index]
        self._compacted_index = index

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, overwriting any existing entries from the first new index on.

        Raises InvariantError if this would leave a gap in the log.
        """
        if not entries:
            return
        at = entries[0].index - self._compacted_index - 1
        if at > len(self._entries):
            raise InvariantError(
                f"missing log entry [last: {self.last_index()}, append at: {entries[0].index}]"
            )
        if at < 0:  # skip the entries that are already compacted
            entries = entries[-at:]
            at = 0
            if not entries:
                return
        if at < len(self._entries):
            del self._entries[at:]
        self._entries.extend(entries)

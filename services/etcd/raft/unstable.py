"""The log entries and the snapshot that may not have been written to storage yet.

An entry is unstable from the time it is appended until the host reports it as stable. It is marked
as in progress once it has been passed to the host for writing. `entries[i]` has index `offset + i`.
`offset` may be below the end of the stable log, in which case the next write overwrites the tail of
the stable log.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.raft.errors import InvariantError
from services.etcd.raft.model import Entry, Snapshot


class Unstable:
    """The unstable suffix of the log. Entries below index `in_progress` are being written."""

    __slots__ = ("entries", "in_progress", "offset", "snapshot", "snapshot_in_progress")

    def __init__(self, offset: int) -> None:
        self.entries: list[Entry] = []
        self.offset = offset
        self.in_progress = offset
        self.snapshot: Snapshot | None = None
        self.snapshot_in_progress = False

    def last_index(self) -> int | None:
        """Return the index of the last entry or of the snapshot, or None if there is neither."""
        if self.entries:
            return self.offset + len(self.entries) - 1
        return self.snapshot.index if self.snapshot else None

    def term(self, index: int) -> int | None:
        """Return the term of the unstable entry or snapshot at `index`, or None."""
        at = index - self.offset
        if at < 0:
            snapshot = self.snapshot
            return snapshot.term if snapshot and snapshot.index == index else None
        return self.entries[at].term if at < len(self.entries) else None

    def has_next(self) -> bool:
        """Return whether any entries have not been passed to the host for writing yet."""
        return self.in_progress < self.offset + len(self.entries)

    def next_entries(self) -> tuple[Entry, ...]:
        """Return the entries that have not been passed to the host for writing yet."""
        return tuple(self.entries[self.in_progress - self.offset :])

    def next_snapshot(self) -> Snapshot | None:
        """Return the snapshot, unless it is already being written."""
        return None if self.snapshot_in_progress else self.snapshot

    def accept(self) -> None:
        """Mark all entries and the snapshot as in progress."""
        if self.entries:
            self.in_progress = self.offset + len(self.entries)
        if self.snapshot:
            self.snapshot_in_progress = True

    def stable_to(self, index: int, term: int) -> bool:
        """Drop the entries up to `index`, which are now stable.

        Returns False if they have been overwritten in the meantime. The caller must ensure that no
        write in progress can overwrite them in storage.
        """
        if index < self.offset or self.term(index) != term:
            return False
        del self.entries[: index + 1 - self.offset]
        self.offset = index + 1
        self.in_progress = max(self.in_progress, self.offset)
        return True

    def stable_snapshot_to(self, index: int) -> None:
        """Drop the snapshot, which is now stable, if its index is `index`."""
        if self.snapshot and self.snapshot.index == index:
            self.snapshot = None
            self.snapshot_in_progress = False

    def restore(self, snapshot: Snapshot) -> None:
        """Discard all entries and continue after `snapshot`."""
        self.entries = []
        self.offset = self.in_progress = snapshot.index + 1
        self.snapshot = snapshot
        self.snapshot_in_progress = False

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, overwriting any existing entries from the first new index on."""
        first = entries[0].index
        if first <= self.offset:
            self.entries = list(entries)
            self.offset = first
            self.in_progress = min(self.in_progress, first)
            return
        keep = first - self.offset
        if keep < len(self.entries):
            del self.entries[keep:]
            self.in_progress = min(self.in_progress, first)
        self.entries.extend(entries)

    def slice(self, low: int, high: int) -> list[Entry]:
        """Return the entries in [low, high). Raises InvariantError if out of bounds."""
        offset = self.offset
        if not offset <= low <= high <= offset + len(self.entries):
            end = offset + len(self.entries)
            raise InvariantError(f"unstable slice [{low},{high}) out of bound [{offset},{end}]")
        return self.entries[low - offset : high - offset]

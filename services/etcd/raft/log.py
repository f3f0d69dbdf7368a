"""The Raft log: stable entries in storage, followed by unstable entries in memory.

Invariant: applied <= applying <= committed <= last index. `applying` is the last committed index
that was passed to the host. `applied` is the last index that the host has reported as applied.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from services.etcd.raft.errors import InvariantError, StorageError
from services.etcd.raft.model import NO_LIMIT, Entry, Snapshot
from services.etcd.raft.sizes import entries_size, limit_size
from services.etcd.raft.storage import Storage
from services.etcd.raft.unstable import Unstable


class Log:
    """The log of a node.

    `max_applying` limits the encoded size in bytes of the entries that have been passed to the host
    but not yet applied.
    """

    __slots__ = (
        "applied",
        "applying",
        "applying_paused",
        "applying_size",
        "committed",
        "max_applying",
        "storage",
        "unstable",
    )

    def __init__(self, storage: Storage, max_applying: int = NO_LIMIT) -> None:
        self.storage = storage
        self.max_applying = max_applying
        self.unstable = Unstable(storage.last_index() + 1)
        self.committed = self.applying = self.applied = storage.first_index() - 1
        self.applying_size = 0
        self.applying_paused = False

    # Indexes and terms

    def first_index(self) -> int:
        """Return the index of the first entry that has not been compacted."""
        snapshot = self.unstable.snapshot
        return snapshot.index + 1 if snapshot else self.storage.first_index()

    def last_index(self) -> int:
        """Return the index of the last entry, whether stable or unstable."""
        last = self.unstable.last_index()
        return self.storage.last_index() if last is None else last

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is compacted or missing."""
        term = self.unstable.term(index)
        if term is not None:
            return term
        if not self.first_index() - 1 <= index <= self.last_index():
            return None
        try:
            return self.storage.term(index)
        except StorageError:
            return None

    def last_id(self) -> tuple[int, int]:
        """Return the (term, index) of the last entry. A greater pair means a more up-to-date log.

        Raises InvariantError if the storage cannot return the term of its last entry.
        """
        index = self.last_index()
        term = self.term(index)
        if term is None:
            raise InvariantError(f"storage does not know the term of its last entry {index}")
        return term, index

    def matches(self, index: int, term: int) -> bool:
        """Return whether the log has an entry with this index and term."""
        return self.term(index) == term

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the highest (index, term) at or below `index` whose term is at most `term`.

        The logs cannot match at any of the skipped indexes. The returned term is 0 if it is
        unknown.
        """
        while index > 0:
            ours = self.term(index)
            if ours is None or ours <= term:
                return index, ours or 0
            index -= 1
        return 0, 0

    # Reading

    def entries(self, low: int, max_size: int) -> Sequence[Entry] | None:
        """Return the entries from `low` on, up to `max_size` bytes, or None if compacted."""
        last = self.last_index()
        return self.slice(low, last + 1, max_size) if low <= last else ()

    def slice(self, low: int, high: int, max_size: int) -> Sequence[Entry] | None:
        """Return the entries in the range [low, high), limited to `max_size` encoded bytes.

        The result has at least one entry unless the range is empty. It is None if `low` has been
        compacted. Raises InvariantError if `high` is past the end of the log.
        """
        offset = self.unstable.offset
        if low >= offset:
            return limit_size(self.unstable.slice(low, high), max_size)
        if low < self.first_index():
            return None
        if not low <= high <= self.last_index() + 1:
            raise InvariantError(f"slice [{low},{high}) out of bound [..{self.last_index()}]")
        stable_high = min(high, offset)
        try:
            stable = self.storage.entries(low, stable_high, max_size)
        except StorageError:
            return None
        if high <= offset or len(stable) < stable_high - low:
            return stable  # the range ends in storage, or the size limit is already reached
        return self._extend(stable, high, max_size)

    def _extend(self, stable: Sequence[Entry], high: int, max_size: int) -> Sequence[Entry]:
        """Return `stable`, followed by the unstable entries below `high` that still fit."""
        size_budget = max_size if max_size >= NO_LIMIT else max_size - entries_size(stable)
        if size_budget <= 0:
            return stable
        more = limit_size(self.unstable.slice(self.unstable.offset, high), size_budget)
        # `limit_size` returns at least one entry, even if that one is too large.
        if len(more) == 1 and size_budget < NO_LIMIT and entries_size(more) > size_budget:
            return stable
        return [*stable, *more]

    def scan(self, low: int, high: int, page_size: int) -> Iterator[Sequence[Entry]]:
        """Yield the entries in the range [low, high) in batches of up to `page_size` bytes.

        Raises InvariantError if an entry is missing.
        """
        while low < high:
            entries = self.slice(low, high, page_size)
            if not entries:
                raise InvariantError(f"no entries in [{low},{high})")
            yield entries
            low += len(entries)

    # Writing

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, truncating any conflicting suffix of the log.

        Raises InvariantError if this would overwrite a committed entry.
        """
        if not entries:
            return
        if entries[0].index <= self.committed:
            raise InvariantError(
                f"entry {entries[0].index} conflicts with committed entry {self.committed}"
            )
        self.unstable.append(entries)

    def accept_append(
        self, index: int, term: int, entries: Sequence[Entry], commit: int
    ) -> int | None:
        """Append the leader's `entries` after (`index`, `term`), and advance the commit index.

        Returns the last index that is now known to match the leader's log, or None if the logs
        differ at `index`. Raises InvariantError if a committed entry would be overwritten.
        """
        if not self.matches(index, term):
            return None
        last_new = index + len(entries)
        if entries:
            if entries[0].index <= self.last_index():
                entries = entries[self._find_conflict(entries) :]
            self.append(entries)
        self.commit_to(min(commit, last_new))
        return last_new

    def _find_conflict(self, entries: Sequence[Entry]) -> int:
        """Return how many of the leading `entries` the log already has."""
        for at, entry in enumerate(entries):
            if not self.matches(entry.index, entry.term):
                return at
        return len(entries)

    def commit_to(self, index: int) -> None:
        """Advance the commit index. Raises InvariantError if `index` is past the last entry."""
        if self.committed < index:
            if self.last_index() < index:
                raise InvariantError(
                    f"this member has lost entries that it had acknowledged: commit index {index} "
                    f"is beyond the last entry {self.last_index()}",
                    "its disk was reverted to an earlier state, or has lost writes; remove the "
                    "member from the cluster, and add it again with an empty data directory",
                )
            self.committed = index

    def maybe_commit(self, index: int, term: int) -> bool:
        """Commit up to `index` if that entry has `term`. Return whether the commit advanced."""
        if index > self.committed and term and self.matches(index, term):
            self.commit_to(index)
            return True
        return False

    def restore(self, snapshot: Snapshot) -> None:
        """Replace the entire log with a snapshot."""
        self.committed = snapshot.index
        self.unstable.restore(snapshot)

    # Applying

    def max_appliable(self, allow_unstable: bool) -> int:
        """Return the highest index that the host may apply."""
        return self.committed if allow_unstable else min(self.committed, self.unstable.offset - 1)

    def has_committed(self, allow_unstable: bool) -> bool:
        """Return whether `next_committed` would return any entries."""
        applying = self.applying
        if applying >= self.committed or self.applying_paused or self.unstable.snapshot:
            return False
        return allow_unstable or applying < self.unstable.offset - 1

    def next_committed(self, allow_unstable: bool) -> tuple[Entry, ...]:
        """Return the next committed entries to apply, within the `max_applying` limit.

        Raises InvariantError if they were compacted before being applied.
        """
        if not self.has_committed(allow_unstable):
            return ()
        size_budget = NO_LIMIT
        if self.max_applying < NO_LIMIT:
            size_budget = self.max_applying - self.applying_size
        entries = self.slice(self.applying + 1, self.max_appliable(allow_unstable) + 1, size_budget)
        if entries is None:
            raise InvariantError(f"entry {self.applying + 1} was compacted before it was applied")
        return tuple(entries)

    def accept_applying(self, entries: Sequence[Entry], allow_unstable: bool) -> None:
        """Record that `entries` have been passed to the host to be applied."""
        self.applying = entries[-1].index
        if self.max_applying < NO_LIMIT:
            # If the limit truncated this batch, pause until it is applied. This avoids a series of
            # tiny batches.
            self.applying_size += entries_size(entries)
            truncated = self.applying < self.max_appliable(allow_unstable)
            self.applying_paused = truncated or self.applying_size >= self.max_applying

    def applied_to(self, index: int, entries: Sequence[Entry] = ()) -> None:
        """Record that the log is applied up to `index`. Raises InvariantError if out of range."""
        if not self.applied <= index <= self.committed:
            raise InvariantError(
                f"applied({index}) is out of range [{self.applied}, {self.committed}]"
            )
        self.applied = index
        self.applying = max(self.applying, index)
        if self.max_applying < NO_LIMIT:
            self.applying_size = max(0, self.applying_size - entries_size(entries))
            self.applying_paused = self.applying_size >= self.max_applying

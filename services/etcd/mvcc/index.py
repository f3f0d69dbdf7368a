"""The key index: a dict for point lookups, and a sorted list for range scans.

The dict maps each key to its `versions.Entry`. The sorted list holds the same key objects in blocks
of at most `BLOCK_KEYS`. Each block has a count of its deleted keys, so the cost of counting a range
depends on its number of blocks rather than keys.

Updating an existing key only touches the dict. New keys are buffered, and merged into the sorted
list when it is next needed. Merging them in bulk costs a third as much as inserting each one.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator
from typing import Final

from services.etcd.mvcc.versions import Entry, newest

BLOCK_KEYS = 1024
_MAX_UNSORTED = 2048
"""The most new keys to buffer. Merging this many takes a few milliseconds."""

TO_THE_END: Final = b"\0"
"""The `end` of a range that has no upper bound, as in etcd requests."""


class KeyIndex:
    """An index of all keys. Deleted keys remain in it until compaction removes them.

    A key is deleted if its last version is a tombstone. A caller that deletes or re-creates a key
    must call `adjust_deleted` before it updates the entry.
    """

    __slots__ = ("_blocks", "_deleted", "_lower_bounds", "_unsorted", "entries")

    def __init__(self, entries: dict[bytes, Entry] | None = None) -> None:
        self.entries = entries or {}
        keys = sorted(self.entries)
        step = BLOCK_KEYS * 3 // 4  # This leaves room for new keys.
        self._blocks = [keys[at : at + step] for at in range(0, len(keys), step)] or [[]]
        # A lower bound for each block's keys. The first bound is less than every key.
        self._lower_bounds = [b"", *(block[0] for block in self._blocks[1:])]
        # The number of deleted keys in each block.
        self._deleted = [0] * len(self._blocks)
        # New keys that are not in a block yet. They must be merged before the blocks are read.
        self._unsorted: list[bytes] = []
        for key, entry in self.entries.items():
            if not isinstance(entry, bytes) and newest(entry) is None:
                self.adjust_deleted(key, 1)

    def adjust_deleted(self, key: bytes, delta: int) -> None:
        """Update the deleted count before `key` is deleted (`delta` 1) or re-created (-1)."""
        if self._unsorted:
            self._merge_unsorted()
        self._deleted[bisect_right(self._lower_bounds, key) - 1] += delta

    def scan(self, key: bytes, end: bytes, descending: bool = False) -> Iterator[list[bytes]]:
        """Yield the keys in the range [key, end) in sorted order, as non-empty lists.

        An empty `end` selects the single key, and `TO_THE_END` means no upper bound. Keys must not
        be added or removed during the iteration.
        """
        if not end:
            if key in self.entries:
                yield [key]
            return
        if self._unsorted:
            self._merge_unsorted()
        first, start = self._locate(key)
        last, stop = self._locate_end(end)
        block_indexes = range(first, last + 1)
        for block_index in reversed(block_indexes) if descending else block_indexes:
            block = self._blocks[block_index]
            low = start if block_index == first else 0
            high = stop if block_index == last else len(block)
            if low < high:
                part = block[low:high]
                if descending:
                    part.reverse()
                yield part

    def first(self, key: bytes, end: bytes) -> bytes | None:
        """Return the first key in the range [key, end) that is not deleted, or None.

        Unlike in `scan`, `end` is always a plain upper bound.
        """
        if self._unsorted:
            self._merge_unsorted()
        first_block, first_offset = self._locate(key)
        for block_index in range(first_block, len(self._blocks)):
            block = self._blocks[block_index]
            deleted = self._deleted[block_index]
            if self._lower_bounds[block_index] >= end:
                return None
            if deleted < len(block):
                for offset in range(first_offset, len(block)):
                    candidate = block[offset]
                    if candidate >= end:
                        return None
                    if not deleted or newest(self.entries[candidate]) is not None:
                        return candidate
            first_offset = 0
        return None

    def size(self, key: bytes, end: bytes) -> int:
        """Return the number of keys in a range, including deleted keys."""
        if not end:
            return int(key in self.entries)
        if self._unsorted:
            self._merge_unsorted()
        start = self._locate(key)
        stop = self._locate_end(end)
        return self._between(start, stop) if start < stop else 0

    def count(self, key: bytes, end: bytes) -> int:
        """Return the number of keys in a range, excluding deleted keys."""
        if not end:
            entry = self.entries.get(key)
            return int(entry is not None and newest(entry) is not None)
        if self._unsorted:
            self._merge_unsorted()
        start = self._locate(key)
        stop = self._locate_end(end)
        if start >= stop:
            return 0
        first_block, _ = start
        last_block, _ = stop
        deleted = sum(self._deleted[first_block:last_block])
        deleted += self._deleted_before(*stop) - self._deleted_before(*start)
        return self._between(start, stop) - deleted

    def _between(self, start: tuple[int, int], stop: tuple[int, int]) -> int:
        """Return the number of keys between two (block index, offset) positions."""
        return sum(map(len, self._blocks[start[0] : stop[0]])) + stop[1] - start[1]

    def _deleted_before(self, block_index: int, at: int) -> int:
        """Return the number of deleted keys before offset `at` in a block."""
        deleted = self._deleted[block_index]
        if not deleted or not at:
            return 0
        block = self._blocks[block_index]
        if at > len(block) // 2:
            return deleted - self._deleted_among(block[at:])
        return self._deleted_among(block[:at])

    def _deleted_among(self, keys: list[bytes]) -> int:
        return sum(newest(self.entries[key]) is None for key in keys)

    def _locate(self, key: bytes) -> tuple[int, int]:
        """Return the index of the block for `key`, and the key's offset within that block."""
        block_index = bisect_right(self._lower_bounds, key) - 1
        return block_index, bisect_left(self._blocks[block_index], key)

    def _locate_end(self, end: bytes) -> tuple[int, int]:
        """Locate the end of a range, which may be `TO_THE_END`. See `_locate`."""
        if end == TO_THE_END:
            return len(self._blocks) - 1, len(self._blocks[-1])
        return self._locate(end)

    def add(self, key: bytes, entry: bytes) -> None:
        """Add a key that is not in the index yet."""
        self.entries[key] = entry
        self._unsorted.append(key)
        if len(self._unsorted) >= _MAX_UNSORTED:
            self._merge_unsorted()

    def _merge_unsorted(self) -> None:
        """Merge the buffered new keys into the sorted blocks."""
        new_keys, self._unsorted = self._unsorted, []
        new_keys.sort()
        start = 0
        while start < len(new_keys):
            block_index = bisect_right(self._lower_bounds, new_keys[start]) - 1
            is_last = block_index + 1 == len(self._lower_bounds)
            stop = (
                len(new_keys)
                if is_last
                else bisect_left(new_keys, self._lower_bounds[block_index + 1], start)
            )
            block = self._blocks[block_index]
            appended = not block or new_keys[start] > block[-1]
            if appended:
                block += new_keys[start:stop]
            elif stop - start < len(block) // 16:  # few keys, compared with the block
                for key in new_keys[start:stop]:
                    insort(block, key)
            else:
                block += new_keys[start:stop]
                block.sort()
            if len(block) > BLOCK_KEYS:
                self._split(block_index, appended)
            start = stop

    def _split(self, block_index: int, full: bool) -> None:
        """Split an oversized block into blocks of equal size.

        If `full` is set, fill the blocks completely instead, which suits keys that are inserted in
        ascending order.
        """
        block = self._blocks[block_index]
        pieces = -(-len(block) // BLOCK_KEYS)  # both divisions round up
        step = BLOCK_KEYS if full else -(-len(block) // pieces)
        new_blocks = [block[at : at + step] for at in range(step, len(block), step)]
        del block[step:]
        deleted = [0] * len(new_blocks)
        if self._deleted[block_index]:
            deleted = [self._deleted_among(piece) for piece in new_blocks]
        self._deleted[block_index] -= sum(deleted)
        self._deleted[block_index + 1 : block_index + 1] = deleted
        self._blocks[block_index + 1 : block_index + 1] = new_blocks
        self._lower_bounds[block_index + 1 : block_index + 1] = [piece[0] for piece in new_blocks]

    def remove(self, key: bytes) -> None:
        """Remove a key, which must be in the index and deleted."""
        if self._unsorted:
            self._merge_unsorted()
        del self.entries[key]
        block_index, at = self._locate(key)
        block = self._blocks[block_index]
        del block[at]
        self._deleted[block_index] -= 1
        if len(self._blocks) == 1:
            return
        if not block:
            del (
                self._blocks[block_index],
                self._lower_bounds[block_index],
                self._deleted[block_index],
            )
            self._lower_bounds[0] = b""
        elif len(block) < BLOCK_KEYS // 4:
            self._merge_with_next(min(block_index, len(self._blocks) - 2))

    def _merge_with_next(self, block_index: int) -> None:
        """Merge a block with the next block, if the result would be at most three quarters full."""
        left, right = self._blocks[block_index : block_index + 2]
        if len(left) + len(right) <= BLOCK_KEYS * 3 // 4:
            left += right
            self._deleted[block_index] += self._deleted[block_index + 1]
            del (
                self._blocks[block_index + 1],
                self._lower_bounds[block_index + 1],
                self._deleted[block_index + 1],
            )

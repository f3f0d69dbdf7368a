"""The version log: all retained versions in revision order.

Unsynced watchers, dumps, hashes and compaction all scan this log. A `Position` is a (main, sub)
revision pair: the revision of a transaction, and the index of a change within it. Versions are
stored in blocks. Compaction leaves holes in the blocks, and sparse blocks are rewritten and merged,
so that memory use stays proportional to the retained versions.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from itertools import accumulate, islice
from typing import Final, NamedTuple

BLOCK_VERSIONS = 1024
_MAX_OFFSET: Final = (1 << 32) - 1
_MAX_SUB: Final = 1 << 62
"""Greater than any sub revision, for finding the last block that a transaction can be in."""
_SEARCHED = 128
"""The most versions of one transaction that are searched one by one."""
_DROPS_PER_SHRINK: Final = 64
"""A sparse block is tried for shrinking once in this many drops, or always if nearly empty."""

Position = tuple[int, int]


class Chunk(NamedTuple):
    """A run of consecutive retained versions, as three parallel, non-empty lists."""

    main_revisions: list[int]
    sub_revisions: list[int]
    records: list[bytes]

    def next_position(self) -> Position:
        """Return the first position after this chunk."""
        return self.main_revisions[-1], self.sub_revisions[-1] + 1

    def limited(self, size: int) -> Chunk:
        """Return the longest prefix of at most `size` bytes, but at least one version."""
        count = max(bisect_right(list(accumulate(map(len, self.records))), size), 1)
        if count == len(self.records):
            return self
        return Chunk(self.main_revisions[:count], self.sub_revisions[:count], self.records[:count])


class LogBlock:
    """A block of the log. Main revisions are stored as 32-bit offsets from `base`."""

    __slots__ = ("base", "dropped_last", "live", "offsets", "records", "subs")

    def __init__(self, base: int) -> None:
        self.base = base
        self.offsets = array("I")
        self.subs: array[int] | None = None
        """The sub revisions, or None if all of them are 0."""
        self.records: list[bytes | None] = []
        """The records, with None in place of each dropped version."""
        self.live = 0
        self.dropped_last = -1
        """The index in `records` of the latest drop. The next one often follows it."""

    def append(self, main: int, sub: int, record: bytes) -> None:
        """Append a version to the block."""
        if self.subs is None and sub:
            self.subs = array("I", bytes(4 * len(self.records)))
        if self.subs is not None:
            self.subs.append(sub)
        self.offsets.append(main - self.base)
        self.records.append(record)
        self.live += 1

    def bounds(self, main: int) -> tuple[int, int]:
        """Return the start and stop indexes of the versions that have this main revision."""
        offset = main - self.base
        if offset < 0:
            return 0, 0
        return bisect_left(self.offsets, offset), bisect_right(self.offsets, offset)

    def seek(self, position: Position) -> int:
        """Return the index of the first version at or after `position`."""
        main, sub = position
        start, stop = self.bounds(main)
        if self.subs is None:
            return start if sub == 0 else stop
        return bisect_left(self.subs, sub, start, stop)

    def copy_into(self, other: LogBlock) -> None:
        """Append the retained versions to `other`, whose versions must all be older."""
        subs = self.subs or bytes(len(self.records))  # one zero for each record
        for offset, sub, record in zip(self.offsets, subs, self.records, strict=True):
            if record is not None:
                other.append(self.base + offset, sub, record)


class VersionLog:
    """A sequence of versions, ordered by position."""

    __slots__ = ("_blocks", "_first_positions", "_subs", "_tail", "_tail_capacity")

    def __init__(self) -> None:
        self._blocks: list[LogBlock] = []
        self._first_positions: list[Position] = []
        self._tail = LogBlock(0)
        self._tail_capacity = 0
        self._subs: dict[int, dict[bytes, int]] = {}
        """The sub revision of each record, for the large transactions that `drop` has searched."""

    def __len__(self) -> int:
        return sum(block.live for block in self._blocks)

    def append(self, main: int, sub: int, record: bytes) -> None:
        """Append a version. Its position must be greater than all existing positions."""
        tail = self._tail
        if not self._tail_capacity or main - tail.base > _MAX_OFFSET:
            tail = self._next_tail(main, sub)
        self._tail_capacity -= 1
        if sub or tail.subs is not None:
            tail.append(main, sub, record)
        else:  # `LogBlock.append`, inlined for the common case.
            tail.offsets.append(main - tail.base)
            tail.records.append(record)
            tail.live += 1

    def extend(self, chunk: Chunk) -> None:
        """Append a chunk of versions. Their positions must be greater than all existing ones."""
        mains, subs, records = chunk
        if len(records) > BLOCK_VERSIONS or mains[-1] - mains[0] > _MAX_OFFSET:
            for row in zip(mains, subs, records, strict=True):
                self.append(*row)
            return
        tail = self._next_tail(mains[0], subs[0])
        tail.offsets.extend([main - tail.base for main in mains])
        tail.records += records
        tail.subs = array("I", subs) if any(subs) else None
        tail.live = len(records)
        self._tail_capacity = BLOCK_VERSIONS - len(records)

    def _next_tail(self, main: int, sub: int) -> LogBlock:
        """Start a new block, and shrink the previous one if at least half of it is holes."""
        old_tail = self._tail
        self._tail = LogBlock(main)
        self._blocks.append(self._tail)
        self._first_positions.append((main, sub))
        self._tail_capacity = BLOCK_VERSIONS
        if old_tail.live <= len(old_tail.records) // 2 and len(self._blocks) > 1:
            self._shrink(len(self._blocks) - 2)
        return self._tail

    def read(self, start: Position, last: int, limit: int = BLOCK_VERSIONS) -> Chunk | None:
        """Return the next retained versions from `start` up to and including revision `last`.

        The chunk has at most `limit` versions, all from one block. Returns None if there are no
        more.
        """
        first_block = max(bisect_right(self._first_positions, start) - 1, 0)
        for block_index in range(first_block, len(self._blocks)):
            block = self._blocks[block_index]
            records = block.records
            subs = block.subs
            _, stop = block.bounds(last)
            indexes = range(block.seek(start), stop)
            if block.live < len(records):
                live = list(islice((i for i in indexes if records[i] is not None), limit))
            else:
                live = list(indexes[:limit])
            if live:
                return Chunk(
                    [block.base + block.offsets[i] for i in live],
                    [subs[i] for i in live] if subs is not None else [0] * len(live),
                    [r for r in records[live[0] : live[-1] + 1] if r is not None],
                )
            if stop < len(records):  # The block goes beyond `last`, and so do all later blocks.
                return None
        return None

    def drop(self, main: int, record: bytes, sub: int | None = None) -> None:
        """Remove one version. Raises ValueError if it is not in the log.

        A caller that knows the sub revision saves a search of the transaction.
        """
        if main in self._subs:
            sub = self._subs[main].pop(record, None)
            if not self._subs[main]:
                del self._subs[main]
        position = (main, _MAX_SUB if sub is None else sub)
        block_index = bisect_right(self._first_positions, position) - 1
        if block_index < 0:
            raise ValueError(f"the log has no version at revision {main}")
        block = self._blocks[block_index]
        # Try the version after the latest drop first, and search only if that is the wrong one.
        at = block.dropped_last + 1
        if at == len(block.records) or block.records[at] is not record:
            start, stop = block.bounds(main)
            if sub is not None:
                start = block.seek(position)
            elif stop - start > _SEARCHED or self._first_positions[block_index] > (main, 0):
                # The transaction is large, or may start in an earlier block. Index it, so that the
                # second call finds the sub revision in `_subs`.
                self._index_transaction(main, record)
                self.drop(main, record)
                return
            at = block.records.index(record, start, stop)
        block.records[at] = None
        block.dropped_last = at
        block.live -= 1
        is_sparse = block.live <= BLOCK_VERSIONS // 2 and block is not self._tail
        if is_sparse and (block.live % _DROPS_PER_SHRINK == 0 or block.live < _DROPS_PER_SHRINK):
            self._shrink(block_index)

    def _index_transaction(self, main: int, wanted: bytes) -> None:
        """Put a transaction's sub revisions in `_subs`. Raises ValueError if it lacks `wanted`."""
        subs: dict[bytes, int] = {}
        position = (main, 0)
        while chunk := self.read(position, main):
            subs.update(zip(chunk.records, chunk.sub_revisions, strict=True))
            position = chunk.next_position()
        if wanted not in subs:
            raise ValueError(f"the log has no such version at revision {main}")
        self._subs[main] = subs

    def _shrink(self, block_index: int) -> None:
        """Reclaim a block's holes by removing it, merging it with a neighbour or rewriting it."""
        block = self._blocks[block_index]
        if not block.live:
            del self._blocks[block_index], self._first_positions[block_index]
        elif block_index > 0 and self._can_merge(block_index - 1):
            self._rewrite(block_index - 1, 2)
        elif self._can_merge(block_index):
            self._rewrite(block_index, 2)
        elif len(block.records) > 2 * block.live:
            self._rewrite(block_index, 1)

    def _can_merge(self, block_index: int) -> bool:
        """Return whether a block can be merged with the next one. The tail is never merged."""
        left, right = self._blocks[block_index : block_index + 2]
        span = right.base + right.offsets[-1] - left.base if right.offsets else 0
        small = left.live + right.live <= BLOCK_VERSIONS * 3 // 4
        return right is not self._tail and small and span <= _MAX_OFFSET

    def _rewrite(self, block_index: int, count: int) -> None:
        """Replace `count` consecutive blocks with one block that has no holes."""
        merged = LogBlock(self._blocks[block_index].base)
        for block in self._blocks[block_index : block_index + count]:
            block.copy_into(merged)
        self._blocks[block_index : block_index + count] = [merged]
        self._first_positions[block_index : block_index + count] = [
            self._first_positions[block_index]
        ]

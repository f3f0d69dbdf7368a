"""An index of watchers by key and range, for finding the watchers of a changed key.

Watchers of a single key are in a dict. Most ranges are prefixes, which are in a second dict that is
looked up once for each prefix length in use. All other ranges are stored in blocks, sorted by start
key. Each block records its largest end key, so a lookup can skip blocks that end before the key.
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections import Counter
from collections.abc import Iterator

from services.etcd.mvcc.index import TO_THE_END
from services.etcd.mvcc.watcher import Watcher

BLOCK_RANGES = 64

WatcherSet = dict[Watcher, None]
"""An insertion-ordered set of watchers."""

_Range = tuple[bytes, bytes]


def prefix_of(key: bytes, end: bytes) -> bytes | None:
    """Return the prefix that the range is equivalent to, or None if it is not a prefix range."""
    if end == TO_THE_END:
        # Keys are never empty, so these ranges contain all keys.
        return b"" if key in (b"", TO_THE_END) else None
    # A prefix range ends at the prefix with its last byte incremented: /a/ to /a0. Trailing 0xFF
    # bytes cannot be incremented, and are dropped first.
    stem = key.rstrip(b"\xff")
    if stem and end == stem[:-1] + bytes((stem[-1] + 1,)):
        return key
    return None


class _Block:
    """A sorted run of ranges."""

    __slots__ = ("max_end", "ranges")

    def __init__(self, ranges: list[_Range]) -> None:
        self.ranges = ranges
        self.max_end: bytes | None = b""
        """The largest end key, or None if a range has no upper bound."""
        self.update_max_end()

    def update_max_end(self) -> None:
        """Recompute `max_end`."""
        ends = [end for _, end in self.ranges]
        self.max_end = None if TO_THE_END in ends else max(ends, default=b"")


class RangeTable:
    """An index of the watched ranges that are not prefixes, with the watchers of each range."""

    __slots__ = ("_blocks", "members")

    def __init__(self) -> None:
        self.members: dict[_Range, WatcherSet] = {}
        self._blocks: list[_Block] = []

    def add(self, key: bytes, end: bytes, watcher: Watcher) -> None:
        """Add a watcher, which must not be in the table yet."""
        members = self.members.get((key, end))
        if members is None:
            self.members[key, end] = {watcher: None}
            self._insert((key, end))
        else:
            members[watcher] = None

    def _insert(self, item: _Range) -> None:
        block_index = self._block_for(item)
        if block_index < 0:
            block_index = 0
            if not self._blocks:
                self._blocks.append(_Block([]))
        block = self._blocks[block_index]
        insort(block.ranges, item)
        if len(block.ranges) > BLOCK_RANGES:
            half = len(block.ranges) // 2
            self._blocks.insert(block_index + 1, _Block(block.ranges[half:]))
            del block.ranges[half:]
        block.update_max_end()

    def _block_for(self, item: _Range) -> int:
        """Return the index of the last block that starts at or before `item`, or -1."""
        return bisect_right(self._blocks, item, key=lambda block: block.ranges[0]) - 1

    def discard(self, key: bytes, end: bytes, watcher: Watcher) -> None:
        """Remove a watcher, which must be in the table."""
        members = self.members[key, end]
        del members[watcher]
        if members:
            return
        del self.members[key, end]
        block_index = self._block_for((key, end))
        block = self._blocks[block_index]
        block.ranges.remove((key, end))
        if block.ranges:
            block.update_max_end()
        else:
            del self._blocks[block_index]

    def watchers_of(self, key: bytes) -> Iterator[WatcherSet]:
        """Yield the watchers of each range that contains `key`."""
        for block in self._blocks:
            if block.ranges[0][0] > key:
                return
            if block.max_end is not None and block.max_end <= key:
                continue
            for start, end in block.ranges:
                if start > key:
                    break
                if end > key or end == TO_THE_END:
                    yield self.members[start, end]


class WatcherGroup:
    """A set of watchers that can be looked up by key."""

    __slots__ = ("_exact", "_lengths", "_prefixes", "_ranges", "_used_lengths", "members")

    def __init__(self) -> None:
        self.members: WatcherSet = {}
        self._exact: dict[bytes, WatcherSet] = {}
        self._prefixes: dict[bytes, WatcherSet] = {}
        self._lengths: Counter[int] = Counter()
        """The number of prefix watchers, by the length of the prefix."""
        self._used_lengths: tuple[int, ...] = ()
        self._ranges = RangeTable()

    def add(self, watcher: Watcher) -> None:
        """Add a watcher, which must not be in the group yet."""
        self.members[watcher] = None
        if not watcher.end:
            self._exact.setdefault(watcher.key, {})[watcher] = None
        elif (prefix := prefix_of(watcher.key, watcher.end)) is not None:
            self._prefixes.setdefault(prefix, {})[watcher] = None
            self._lengths[len(prefix)] += 1
            self._used_lengths = tuple(sorted(self._lengths))
        else:
            self._ranges.add(watcher.key, watcher.end, watcher)

    def discard(self, watcher: Watcher) -> None:
        """Remove a watcher, which must be in the group."""
        del self.members[watcher]
        if not watcher.end:
            _remove(self._exact, watcher.key, watcher)
        elif (prefix := prefix_of(watcher.key, watcher.end)) is not None:
            _remove(self._prefixes, prefix, watcher)
            self._lengths[len(prefix)] -= 1
            if not self._lengths[len(prefix)]:
                del self._lengths[len(prefix)]
                self._used_lengths = tuple(sorted(self._lengths))
        else:
            self._ranges.discard(watcher.key, watcher.end, watcher)

    def watchers_of(self, key: bytes) -> list[WatcherSet]:
        """Return the watchers of `key`, as one non-empty set per watched key or range."""
        found: list[WatcherSet] = []
        exact = self._exact.get(key)
        if exact:
            found.append(exact)
        for length in self._used_lengths:
            members = self._prefixes.get(key[:length])
            # A slice beyond the key's end is the key itself, which would be found a second time.
            if members and length <= len(key):
                found.append(members)
        if self._ranges.members:
            found += self._ranges.watchers_of(key)
        return found


def _remove(table: dict[bytes, WatcherSet], key: bytes, watcher: Watcher) -> None:
    members = table[key]
    del members[watcher]
    if not members:
        del table[key]

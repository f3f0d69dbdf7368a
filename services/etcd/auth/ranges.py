"""Sets of keys, as sorted disjoint intervals."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable

from services.etcd.auth.model import OPEN_END

Interval = tuple[bytes, bytes | None]
"""A half-open key range `[begin, end)`. An end of None means unbounded."""


def interval(key: bytes, range_end: bytes) -> Interval:
    """Convert the `key` and `range_end` of a request or permission to an interval."""
    if not range_end:
        return key, key + b"\0"
    return key, None if range_end == OPEN_END else range_end


class KeySet:
    """A union of key intervals. Adjacent and overlapping intervals are merged."""

    __slots__ = ("_begins", "_ends")

    def __init__(self, intervals: Iterable[Interval] = ()) -> None:
        self._begins: list[bytes] = []
        self._ends: list[bytes | None] = []
        for begin, end in sorted(intervals, key=lambda pair: pair[0]):
            if end is None or begin < end:
                self._append(begin, end)

    def _append(self, begin: bytes, end: bytes | None) -> None:
        if self._begins:
            last_end = self._ends[-1]
            if last_end is None:
                return
            if begin <= last_end:
                self._ends[-1] = end if end is None or end > last_end else last_end
                return
        self._begins.append(begin)
        self._ends.append(end)

    def overlaps(self, begin: bytes, end: bytes) -> bool:
        """Return whether the set contains any key in `[begin, end)`."""
        index = bisect_left(self._begins, end) - 1
        if index < 0:
            return False
        stored_end = self._ends[index]
        return stored_end is None or begin < stored_end

    def covers(self, key: bytes, range_end: bytes = b"") -> bool:
        """Return whether the set contains every key in the requested range.

        An empty range, whose end is not greater than its start, is covered if its start is covered.
        """
        begin, end = interval(key, range_end)
        index = bisect_right(self._begins, begin) - 1
        if index < 0:
            return False
        stored_end = self._ends[index]
        if stored_end is None:
            return True
        return begin < stored_end and end is not None and end <= stored_end

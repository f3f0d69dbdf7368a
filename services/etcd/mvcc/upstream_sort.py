"""A port of Go's unstable sort, so that ties are ordered as in upstream etcd.

Go uses pattern-defeating quicksort (pdqsort; O. Peters, 2021). It is not stable but it is
deterministic, so clients always see the same order. This module performs the same swaps in order to
return identical responses. It is only used where the order can differ from a stable sort: pdqsort
is a stable insertion sort for up to 12 elements, and all sorts agree if there are no ties.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

_T = TypeVar("_T")

MAX_LENGTH: Final = 1 << 12
"""Longer lists get a stable sort, because this port takes several microseconds per element."""

_MAX_INSERTION: Final = 12
"""The longest range that is sorted by insertion sort."""
_MIN_NINTHER: Final = 50
"""The shortest range whose pivot is the median of nine elements (Tukey's ninther)."""
_MAX_SWAPS: Final = 12
"""The swap count of a ninther whose samples are all in descending order."""
_MAX_PARTIAL_STEPS: Final = 5
"""The most out-of-order elements that the partial insertion sort will move."""
_UINT64_MASK: Final = (1 << 64) - 1


def sort_like_upstream(items: Sequence[_T], key: Callable[[_T], Any], descending: bool) -> list[_T]:
    """Return `items` sorted by `key`, with ties in the same order as in upstream etcd."""
    stable = sorted(items, key=key, reverse=descending)
    if not _MAX_INSERTION < len(items) <= MAX_LENGTH:
        return stable
    values = sorted(set(map(key, items)), reverse=descending)
    if len(values) == len(items):
        return stable
    # `Sorter` sorts integers ascending, so each key is replaced with its rank in the wanted order.
    ranks = {value: rank for rank, value in enumerate(values)}
    sorter = Sorter([ranks[key(item)] for item in items], len(items).bit_length())
    return [items[at] for at in sorter.order]


def _first(pair: tuple[int, int]) -> int:
    return pair[0]


class Sorter:
    """A pdqsort that sorts `keys` in place on construction. `order` has their original indexes.

    After `bad_allowed` highly unbalanced partitions, which requires adversarial input, Go falls
    back to heapsort. This implementation falls back to a stable sort instead.
    """

    def __init__(self, keys: list[int], bad_allowed: int) -> None:
        self._keys = keys
        self.order = list(range(len(keys)))
        self._sort(0, len(keys), bad_allowed)

    def _swap(self, i: int, j: int) -> None:
        keys = self._keys
        order = self.order
        keys[i], keys[j] = keys[j], keys[i]
        order[i], order[j] = order[j], order[i]

    def _sort(self, start: int, end: int, bad_allowed: int) -> None:
        keys = self._keys
        balanced = partitioned = True
        while end - start > _MAX_INSERTION:
            length = end - start
            if not bad_allowed:
                self._sort_stably(start, end)
                return
            if not balanced:
                self._break_patterns(start, length)
                bad_allowed -= 1
            pivot, swaps = self._choose_pivot(start, length)
            ascending = swaps == 0
            if swaps == _MAX_SWAPS:
                self._reverse(start, end)
                pivot = start + end - 1 - pivot
                ascending = True
            if balanced and partitioned and ascending and self._partial_insertion_sort(start, end):
                return
            if start and keys[start - 1] >= keys[pivot]:
                # No key in the range is below the key before it, so the pivot is the smallest.
                start = self._partition_equal(start, end, pivot)
                continue
            middle, partitioned = self._partition(start, end, pivot)
            left_length = middle - start
            right_length = end - middle
            balanced = min(left_length, right_length) >= length // 8
            if left_length < right_length:
                self._sort(start, middle, bad_allowed)
                start = middle + 1
            else:
                self._sort(middle + 1, end, bad_allowed)
                end = middle
        self._insertion_sort(start, end)

    def _insertion_sort(self, start: int, end: int) -> None:
        for at in range(start + 1, end):
            self._shift_left(at, start)

    def _shift_left(self, at: int, start: int) -> None:
        """Move an element left until its predecessor is not greater than it."""
        keys = self._keys
        while at > start and keys[at] < keys[at - 1]:
            self._swap(at, at - 1)
            at -= 1

    def _sort_stably(self, start: int, end: int) -> None:
        pairs = sorted(zip(self._keys[start:end], self.order[start:end], strict=True), key=_first)
        self._keys[start:end] = [key for key, _ in pairs]
        self.order[start:end] = [index for _, index in pairs]

    def _break_patterns(self, start: int, length: int) -> None:
        """Swap the three middle elements with pseudo-randomly chosen elements."""
        state = length  # of a 64-bit xorshift generator
        mask = (1 << length.bit_length()) - 1
        middle = start + length // 4 * 2
        for at in range(middle - 1, middle + 2):
            state ^= state << 13 & _UINT64_MASK
            state ^= state >> 7
            state ^= state << 17 & _UINT64_MASK
            other = state & mask
            self._swap(at, start + (other - length if other >= length else other))

    # Pivot selection

    def _choose_pivot(self, start: int, length: int) -> tuple[int, int]:
        """Return the pivot's index, and the number of sample pairs that were out of order."""
        indexes = [start + length // 4 * quarter for quarter in (1, 2, 3)]
        swaps = 0
        if length >= _MIN_NINTHER:
            for at, index in enumerate(indexes):
                indexes[at], new_swaps = self._median(index - 1, index, index + 1)
                swaps += new_swaps
        pivot, new_swaps = self._median(*indexes)
        return pivot, swaps + new_swaps

    def _median(self, a: int, b: int, c: int) -> tuple[int, int]:
        keys = self._keys
        swaps = 0
        if keys[b] < keys[a]:
            a, b, swaps = b, a, swaps + 1
        if keys[c] < keys[b]:
            b, c, swaps = c, b, swaps + 1
        if keys[b] < keys[a]:
            a, b, swaps = b, a, swaps + 1
        return b, swaps

    def _reverse(self, start: int, end: int) -> None:
        for at in range((end - start) // 2):
            self._swap(start + at, end - 1 - at)

    # Partitioning

    def _partial_insertion_sort(self, start: int, end: int) -> bool:
        """Fix a few out-of-order elements, and return whether the range is then sorted."""
        keys = self._keys
        at = start + 1
        for _ in range(_MAX_PARTIAL_STEPS):
            while at < end and keys[at] >= keys[at - 1]:
                at += 1
            if at == end:
                return True
            if end - start < _MIN_NINTHER:
                return False
            self._swap(at, at - 1)
            if at - start >= 2:
                self._shift_left(at - 1, 0)
            if end - at >= 2:
                self._shift_right(at + 1, end)
        return False

    def _shift_right(self, at: int, end: int) -> None:
        keys = self._keys
        while at < end and keys[at] < keys[at - 1]:
            self._swap(at, at - 1)
            at += 1

    def _partition(self, start: int, end: int, pivot: int) -> tuple[int, bool]:
        """Partition around the pivot. Return its new index and whether no swaps were needed."""
        keys = self._keys
        self._swap(start, pivot)
        value = keys[start]
        low = start + 1
        high = end - 1
        swapped = False
        while True:
            while low <= high and keys[low] < value:
                low += 1
            while low <= high and keys[high] >= value:
                high -= 1
            if low > high:
                break
            self._swap(low, high)
            swapped = True
            low = low + 1
            high = high - 1
        self._swap(high, start)
        return high, not swapped

    def _partition_equal(self, start: int, end: int, pivot: int) -> int:
        """Move elements equal to the pivot to the front, and return the index after them.

        The range must not contain any element that is smaller than the pivot.
        """
        keys = self._keys
        self._swap(start, pivot)
        value = keys[start]
        low = start + 1
        high = end - 1
        while True:
            while low <= high and value >= keys[low]:
                low += 1
            while low <= high and value < keys[high]:
                high -= 1
            if low > high:
                return low
            self._swap(low, high)
            low = low + 1
            high = high - 1

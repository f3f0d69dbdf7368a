"""A min-heap with lazy updates, for items whose rank changes often.

A rank may increase without notice, because the top item's rank is recomputed before the item is
returned. A decrease must be announced with `offer`. An increase therefore costs nothing until the
item reaches the top.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum, auto
from heapq import heapify, heappop, heappush, heapreplace

_ITEM_BITS = 20
"""A heap entry is one integer: the item in this many low bits, and its rank in the bits above."""
_ITEM_MASK = (1 << _ITEM_BITS) - 1
_MAX_STALE_ENTRIES = 64


class Feasibility(Enum):
    """The result of a feasibility check on an item."""

    YES = auto()
    NOT_NOW = auto()
    """Infeasible for this lookup only. The item stays in the heap."""
    NO = auto()
    """Infeasible until further notice. The item is dropped until it is offered again."""


YES, NOT_NOW, NO = Feasibility
"""Every placement uses these several times, and an enum's attributes are slow to look up."""


def heap_entry(rank: int, item: int) -> int:
    """Return the heap entry of an item with this rank."""
    return rank << _ITEM_BITS | item


class Ranking:
    """A heap of integers below 2**20. `entry_of` returns an item's current `heap_entry`."""

    __slots__ = ("_entry_of", "_heap", "_live")

    def __init__(self, entry_of: Callable[[int], int], items: Iterable[int] = ()) -> None:
        self._entry_of = entry_of
        self._live = {item: entry_of(item) for item in items}
        """Each item's valid entry. Any other entry of the item in the heap is stale."""
        self._heap = list(self._live.values())
        heapify(self._heap)

    def __len__(self) -> int:
        return len(self._live)

    def offer(self, item: int) -> None:
        """Add an item, or update an item whose rank may have decreased."""
        entry = self._entry_of(item)
        known = self._live.get(item)
        if known is not None and known <= entry:
            return
        self._live[item] = entry
        heappush(self._heap, entry)
        if len(self._heap) > 2 * len(self._live) + _MAX_STALE_ENTRIES:
            self._heap = list(self._live.values())
            heapify(self._heap)

    def first(self, fits: Callable[[int], Feasibility]) -> int | None:
        """Return the lowest-ranked item that `fits` accepts, or None."""
        heap = self._heap
        live = self._live
        entry_of = self._entry_of
        skipped: list[int] = []
        found = None
        while heap:
            entry = heap[0]
            item = entry & _ITEM_MASK
            if live.get(item) != entry:
                heappop(heap)
                continue
            current = entry_of(item)
            if current != entry:
                live[item] = current
                heapreplace(heap, current)
                continue
            fit = fits(item)
            if fit is YES:
                found = item
                break
            heappop(heap)
            if fit is NO:
                del live[item]
            else:
                skipped.append(entry)
        for entry in skipped:
            heappush(heap, entry)
        return found

"""Fan-out of events to many watchers, with one shared batch per group of equivalent watchers.

For example, deleting 100,000 keys under a prefix that 1000 clients watch creates 100,000 events but
only one batch. The cost is proportional to events plus watchers, not to their product.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from typing import Final

from services.etcd.mvcc.events import Batch, Event
from services.etcd.mvcc.watcher_groups import WatcherGroup, WatcherSet

_EVENTS_PER_PAUSE: Final = 1000


class _RangeEvents:
    """The events for one watched key range and their main revisions, in revision order."""

    __slots__ = ("events", "main_revisions", "members", "prev_kv")

    def __init__(self, members: WatcherSet) -> None:
        self.members = members
        self.prev_kv = any(watcher.prev_kv for watcher in members)
        self.events: list[Event] = []
        self.main_revisions: list[int] = []

    def deliver(self, revision: int, pause: Callable[[], None]) -> WatcherSet:
        """Deliver the matching events to each watcher. Return the watchers whose sink is full."""
        batches: dict[tuple[int, bool, bool], Batch] = {}
        blocked: WatcherSet = {}
        for watcher in self.members:
            first = bisect_left(self.main_revisions, watcher.next_revision)
            batch_key = first, watcher.no_put, watcher.no_delete
            batch = batches.get(batch_key)
            if batch is None:
                matching = [
                    event for event in self.events[first:] if watcher.matches_filters(event)
                ]
                batch = batches[batch_key] = Batch(revision, tuple(matching))
            if batch.events and not watcher.sink(watcher, batch):
                blocked[watcher] = None
            pause()
        return blocked


PreviousLookup = Callable[[bytes, int], bytes | None]
"""A function that returns a key's record as it was before a main revision, if available."""


class Fanout:
    """A collector of events for a `WatcherGroup`, which must not change until `deliver` returns."""

    __slots__ = ("_added", "_group", "_lookup_previous", "_pause", "_ranges")

    def __init__(
        self,
        group: WatcherGroup,
        pause: Callable[[], None],
        lookup_previous: PreviousLookup | None = None,
    ) -> None:
        self._group = group
        self._pause = pause
        self._added = 0
        self._lookup_previous = lookup_previous
        """Looks up the previous record for `prev_kv` watchers when `add` is not given it."""
        self._ranges: dict[int, _RangeEvents] = {}

    def add(self, key: bytes, record: bytes, main: int, previous: bytes | None = None) -> None:
        """Add an event. Events must be added in revision order."""
        event = Event(key, record, previous)
        self._added += 1
        if not self._added % _EVENTS_PER_PAUSE:
            self._pause()
        for members in self._group.watchers_of(key):
            range_events = self._ranges.get(id(members))
            if range_events is None:
                range_events = self._ranges[id(members)] = _RangeEvents(members)
            if (
                range_events.prev_kv
                and event.previous is None
                and self._lookup_previous is not None
            ):
                event.previous = self._lookup_previous(key, main)
            range_events.events.append(event)
            range_events.main_revisions.append(main)

    def deliver(self, revision: int) -> WatcherSet:
        """Deliver all events, and return the watchers whose sink is full.

        `revision` is the store's current revision.
        """
        blocked: WatcherSet = {}
        for range_events in self._ranges.values():
            blocked.update(range_events.deliver(revision, self._pause))
        return blocked

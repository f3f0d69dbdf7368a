"""Delivers v2 events to watches.

As in `mvcc.watch_hub`, a synced watch gets its events during the commit, a lagging watch gets them
from the history, and a stalled watch only keeps its position until it is resumed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final, final

from services.etcd.mvcc.keyspace import Change
from services.etcd.mvcc.record import key_of
from services.etcd.mvcc.watcher import WatcherState
from services.etcd.state.state_machine import StateMachine
from services.etcd.v2.store.errors import Code, V2Error
from services.etcd.v2.store.events import events_of
from services.etcd.v2.store.layout import DELETION, DIRS
from services.etcd.v2.store.model import DELETE, EXPIRE, Event, along
from services.etcd.v2.store.tree import Tree

log = logging.getLogger("strake.etcd.v2")

Deliver = Callable[[Event | V2Error], bool]
"""Takes an event, and returns whether it can take more. See `V2Store.watch`."""

_FIRST_STEP: Final = 16
_MAX_STEP: Final = 1024
"""The versions that a step of catching up reads. It starts small, as most polls need only one."""


@final
class Watch:
    """A watch of one path. Callers use `start_index`, `resume` and `cancel`."""

    __slots__ = (
        "_hub",
        "deliver",
        "next_revision",
        "path",
        "recursive",
        "skip",
        "start_index",
        "state",
        "step",
        "stream",
    )

    def __init__(
        self, hub: Watches, path: bytes, recursive: bool, stream: bool, deliver: Deliver, index: int
    ) -> None:
        self._hub = hub
        self.path: Final = path
        self.recursive: Final = recursive
        self.stream: Final = stream
        self.deliver: Final = deliver
        self.start_index: Final = index
        """The store's index when the watch was created."""
        self.next_revision = index + 1
        self.skip = 0
        """The number of events of `next_revision` that the watch has passed."""
        self.step = _FIRST_STEP
        self.state = WatcherState.ENDED

    def resume(self) -> None:
        """Continue after `deliver` returned False. Otherwise this has no effect."""
        if self.state is WatcherState.STALLED:
            self._hub.move(self, WatcherState.LAGGING)

    def cancel(self) -> None:
        """End the watch. Cancelling it again has no effect."""
        self._hub.move(self, WatcherState.ENDED)


_ByPath = dict[bytes, dict[Watch, None]]


@final
class Watches:
    """The v2 watches of one member."""

    def __init__(self, machine: StateMachine, clock: Callable[[], int]) -> None:
        self._hub = machine.hub
        self._keyspace = machine.store.keyspace
        self._clock = clock
        self._synced: _ByPath = {}
        self._lagging: dict[Watch, None] = {}
        self._scheduled = False
        self._unfinished: tuple[int, list[Event]] = (0, [])
        """The last revision within which a watch stalled, with its events, kept for resuming."""
        self.count = 0

    def add(
        self, path: bytes, recursive: bool, since: int, stream: bool, deliver: Deliver
    ) -> Watch:
        """Create a watch. Raises V2Error if the history from `since` on has been compacted."""
        keyspace = self._keyspace
        watch = Watch(self, path, recursive, stream, deliver, keyspace.revision)
        if since:
            watch.next_revision = since
        if watch.next_revision <= keyspace.compacted:
            raise self._cleared(watch)
        lags = watch.next_revision <= keyspace.revision
        self.count += 1
        self._enter(watch, WatcherState.LAGGING if lags else WatcherState.SYNCED)
        return watch

    def _cleared(self, watch: Watch) -> V2Error:
        # An event needs the revision before it, for its `prevNode`.
        oldest = self._keyspace.compacted + 1
        cause = f"the requested history has been cleared [{oldest}/{watch.next_revision}]"
        return V2Error(Code.EVENT_INDEX_CLEARED, cause, self._keyspace.revision)

    def move(self, watch: Watch, state: WatcherState) -> None:
        """Change the state of a watch, unless it has ended."""
        if watch.state is WatcherState.ENDED:
            return
        if watch.state is WatcherState.SYNCED:
            others = self._synced[watch.path]
            del others[watch]
            if not others:
                del self._synced[watch.path]
        elif watch.state is WatcherState.LAGGING:
            del self._lagging[watch]
        self._enter(watch, state)

    def _enter(self, watch: Watch, state: WatcherState) -> None:
        watch.state = state
        if state is WatcherState.SYNCED:
            self._synced.setdefault(watch.path, {})[watch] = None
        elif state is WatcherState.LAGGING:
            self._lagging[watch] = None
            if not self._scheduled:
                self._scheduled = True
                asyncio.get_running_loop().call_soon(self._catch_up)
        elif state is WatcherState.ENDED:
            self.count -= 1
            if not self.count:
                self._unfinished = (0, [])

    # --- sources of events

    def on_commit(self, revision: int, changes: Sequence[Change]) -> None:
        """Serve the synced watches."""
        if self._synced:
            records = [change[1] for change in changes]
            self._dispatch(self._synced, WatcherState.SYNCED, revision, records)

    def on_load(self, before: int) -> None:
        """Make the synced watches read what a snapshot added after revision `before`."""
        for watch in [watch for watches in self._synced.values() for watch in watches]:
            _advance(watch, before)
            self.move(watch, WatcherState.LAGGING)

    def _catch_up(self) -> None:
        """Serve the first lagging watch for one step, with all others at nearby revisions."""
        self._scheduled = False
        keyspace = self._keyspace
        outdated = [watch for watch in self._lagging if watch.next_revision <= keyspace.compacted]
        for watch in outdated:
            self._send(watch, self._cleared(watch))
        if not self._lagging:
            return
        first = next(iter(self._lagging))
        start = first.next_revision
        rows, last_revision = self._hub.read_history(start, first.step)
        at_end = last_revision >= keyspace.revision
        # Serve the watches whose position is in these rows. If the rows reach the end of the
        # history, include those beyond it, which have nothing to read and only become synced.
        served = [
            watch
            for watch in self._lagging
            if start <= watch.next_revision and (watch.next_revision <= last_revision or at_end)
        ]
        by_path: _ByPath = {}
        for watch in served:
            by_path.setdefault(watch.path, {})[watch] = None
        for revision, group in groupby(rows, itemgetter(0)):
            self._dispatch(by_path, WatcherState.LAGGING, revision, [row[1] for row in group])
            # Stop early once all these watches have ended or stalled.
            while served and served[-1].state is not WatcherState.LAGGING:
                served.pop()
            if not served:
                break
        for watch in served:
            if watch.state is WatcherState.LAGGING:
                watch.step = min(4 * watch.step, _MAX_STEP)
                _advance(watch, last_revision)
                self.move(watch, WatcherState.SYNCED if at_end else WatcherState.LAGGING)
        if self._lagging and not self._scheduled:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._catch_up)

    # --- delivery

    def _dispatch(
        self, by_path: _ByPath, state: WatcherState, revision: int, records: list[bytes]
    ) -> None:
        """Deliver a revision's events to those watches in `by_path` that are still in `state`."""
        if not any(_may_concern(by_path, key_of(record)) for record in records):
            return
        if self._unfinished[0] == revision:
            events = self._unfinished[1]
        else:
            events = events_of(self._keyspace, revision, records, self._clock())
        for position, event in enumerate(events):
            for watch in _candidates(by_path, event):
                if (
                    watch.state is state
                    and (revision, position) >= (watch.next_revision, watch.skip)
                    and self._matches(watch, event)
                ):
                    if position + 1 < len(events):
                        watch.next_revision = revision
                        watch.skip = position + 1
                    else:
                        _advance(watch, revision)
                    self._send(watch, event)
                    if watch.skip and watch.state is WatcherState.STALLED:
                        self._unfinished = (revision, events)

    def _matches(self, watch: Watch, event: Event) -> bool:
        """Decide whether a candidate gets an event.

        Upstream's rules for past events are looser than those for new ones. They include hidden
        nodes, and report a directory's deletion for every path that starts with its path.
        """
        key = event.node.key
        past = event.index <= watch.start_index
        # One of the two paths starts with the other, so their lengths tell how they are related.
        if len(watch.path) == len(key):
            return True
        if len(watch.path) < len(key):
            # The node is below the watched path. A name that starts with "_" is hidden.
            return watch.recursive and (past or key.find(b"/_", len(watch.path)) < 0)
        # A directory was deleted, and the watched path may have been in it.
        return past or (
            watch.path.startswith(key + b"/")
            and Tree(self._keyspace, event.index - 1).node(watch.path) is not None
        )

    def _send(self, watch: Watch, item: Event | V2Error) -> None:
        if not watch.stream or isinstance(item, V2Error):
            watch.cancel()
        try:
            if not watch.deliver(item):
                self.move(watch, WatcherState.STALLED)
        except Exception:
            # This may run during a commit, which one client's failure must not interrupt.
            log.exception("cannot deliver an event to a v2 watch")
            watch.cancel()


def _advance(watch: Watch, revision: int) -> None:
    """Record that a watch has passed all events up to `revision`."""
    if watch.next_revision <= revision:
        watch.next_revision = revision + 1
        watch.skip = 0


def _may_concern(by_path: _ByPath, key: bytes) -> bool:
    """Return whether a change of a v3 key is worth deriving events for."""
    if key.startswith(b"/"):
        return next(along(key, by_path), None) is not None
    return key.startswith(DIRS) or key == DELETION


def _candidates(by_path: _ByPath, event: Event) -> list[Watch]:
    """Return the watches at or above the node, and for a deleted directory also those under it."""
    key = event.node.key
    groups = [by_path[path] for path in along(key, by_path)]
    if event.node.dir and (event.action == DELETE or event.action == EXPIRE):
        groups += [group for path, group in by_path.items() if path.startswith(key) and path != key]
    return [watch for group in groups for watch in group]

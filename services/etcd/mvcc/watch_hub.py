"""Delivery of events to watchers, the equivalent of etcd's watchableStore.

An active watcher is in one of three states:

- A synced watcher receives the events of each commit as it happens.
- A lagging (unsynced) watcher still needs past events. `catch_up` reads them from the version log,
  serving all watchers at nearby revisions in one pass and the other watchers in later passes.
- A stalled watcher has a full sink. The hub stores only its next revision, and the watcher becomes
  lagging again on `resume`.

A slow watcher therefore uses no memory for the events that it has missed. If those events are
compacted, the watcher receives a compaction notice and is cancelled.

A sink is called with a watcher and a batch, and returns whether it accepted the batch. It runs in
the middle of a commit, so it must only queue the batch and must not add or cancel watchers. Batches
are shared and must not be modified. A batch contains complete transactions, and each transaction is
delivered exactly once, in order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from services.etcd.mvcc.events import Batch, Event
from services.etcd.mvcc.fanout import Fanout
from services.etcd.mvcc.keyspace import Change
from services.etcd.mvcc.record import key_of
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.versions import at_revision
from services.etcd.mvcc.watcher import Sink, Watcher, WatcherState
from services.etcd.mvcc.watcher_groups import WatcherGroup, WatcherSet

READ_BYTES = 1 << 20
"""The approximate number of record bytes that one `catch_up` call reads."""


class WatchHub:
    """The registry of a store's watchers, which delivers events to them."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._synced = WatcherGroup()
        self._lagging: WatcherSet = {}
        self._stalled: WatcherSet = {}
        self._serves_oldest = False
        self.on_lagging: Callable[[], None] = _noop
        """Called when loading a dump leaves watchers lagging. The host should call `catch_up`."""
        self.streams = 0
        """The number of open client watch streams. A stream may have any number of watchers."""
        self.events_sent = 0
        store.subscribe(self._on_commit, self._on_load)

    def __len__(self) -> int:
        return len(self._synced.members) + len(self._lagging) + len(self._stalled)

    @property
    def slow(self) -> int:
        """The number of watchers that are not synced."""
        return len(self._lagging) + len(self._stalled)

    # Adding and cancelling watchers

    def watch(
        self,
        key: bytes,
        sink: Sink,
        end: bytes = b"",
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        no_put: bool = False,
        no_delete: bool = False,
    ) -> Watcher:
        """Create a watcher for a key or a range, starting at `start_revision`.

        The start revision may be in the future. 0 means the next revision, and a negative value
        means the entire history. No events are delivered before the next commit or `catch_up`.
        """
        next_revision = self._store.revision + 1
        start = next_revision if start_revision == 0 else max(start_revision, 0)
        watcher = Watcher(key, end, sink, start, prev_kv, no_put, no_delete)
        if start >= next_revision:
            self._sync(watcher)
        else:
            self._lagging[watcher] = None
        return watcher

    def cancel(self, watcher: Watcher) -> None:
        """Cancel a watcher. Cancelling it again has no effect."""
        if watcher.state is WatcherState.SYNCED:
            self._synced.discard(watcher)
        else:
            self._lagging.pop(watcher, None)
            self._stalled.pop(watcher, None)
        watcher.state = WatcherState.ENDED

    def resume(self, watcher: Watcher) -> None:
        """Resume a stalled watcher whose sink has capacity again. Ignore any other watcher."""
        if watcher.state is WatcherState.STALLED:
            del self._stalled[watcher]
            self._lagging[watcher] = None
            watcher.state = WatcherState.LAGGING

    def progress(self, watchers: Iterable[Watcher]) -> Batch | None:
        """Return a progress notification, or None if any of `watchers` is not synced."""
        if all(watcher.state is WatcherState.SYNCED for watcher in watchers):
            return Batch(self._store.revision)
        return None

    def _sync(self, watcher: Watcher) -> None:
        self._synced.add(watcher)
        watcher.state = WatcherState.SYNCED

    def _stall(self, watcher: Watcher, revision: int) -> None:
        """Stall a watcher. `revision` is the first revision that it has not received."""
        if watcher.state is WatcherState.SYNCED:
            self._synced.discard(watcher)
        else:
            del self._lagging[watcher]
        self._stalled[watcher] = None
        watcher.next_revision = revision
        watcher.state = WatcherState.STALLED

    # Synced watchers

    def _on_commit(self, revision: int, changes: Sequence[Change]) -> None:
        if not self._synced.members:
            return
        if len(changes) == 1:
            self._commit_one(revision, changes[0])
            return
        fanout = Fanout(self._synced, self._store.keyspace.pause)
        for key, record, previous in changes:
            fanout.add(key, record, revision, previous)
        for watcher in fanout.deliver(revision):
            self._stall(watcher, revision)

    def _commit_one(self, revision: int, change: Change) -> None:
        """Fast path for a commit with a single change: all watchers share one batch."""
        groups = self._synced.watchers_of(change[0])
        if not groups:
            return
        event = Event(*change)
        batch = Batch(revision, (event,))
        # Calling the sink delivers the batch. The watchers whose sink refuses it are blocked.
        blocked = [
            watcher
            for members in groups
            for watcher in members
            if watcher.next_revision <= revision
            and watcher.matches_filters(event)
            and not watcher.sink(watcher, batch)
        ]
        for watcher in blocked:
            self._stall(watcher, revision)

    def _on_load(self, before: int) -> None:
        """Mark synced watchers as lagging after a load. They need the events after `before`."""
        for watcher in list(self._synced.members):
            self._synced.discard(watcher)
            watcher.next_revision = max(watcher.next_revision, before + 1)
            watcher.state = WatcherState.LAGGING
            self._lagging[watcher] = None
        if self._lagging:
            self.on_lagging()

    # Lagging watchers

    def catch_up(self, limit: int = 1000) -> bool:
        """Serve one group of lagging watchers, and return whether any watcher still lags.

        This reads about `limit` versions, or more if that is needed to complete a transaction.
        """
        if not self._lagging:
            return False
        # Calls alternate between two watchers. A replay for the one that is furthest behind picks
        # up the others as it reaches their revisions. The one that is least behind is served too,
        # so that it does not have to wait for that long replay.
        self._serves_oldest = not self._serves_oldest
        choose = min if self._serves_oldest else max
        chosen = choose(self._lagging, key=_next_revision)
        if chosen.next_revision < self._store.compacted:
            self._cancel_compacted(chosen)
        elif chosen.next_revision > self._store.revision:
            del self._lagging[chosen]
            self._sync(chosen)
        else:
            self._replay(chosen.next_revision, limit)
        return bool(self._lagging)

    def _cancel_compacted(self, watcher: Watcher) -> None:
        batch = Batch(self._store.revision, (), self._store.compacted)
        if watcher.sink(watcher, batch):
            self.cancel(watcher)
        else:
            self._stall(watcher, watcher.next_revision)

    def _replay(self, start: int, limit: int) -> None:
        """Read events from revision `start` on, and deliver them to the watchers that need them."""
        rows, last = self.read_history(start, limit)
        recipients = WatcherGroup()
        for watcher in self._lagging:
            if start <= watcher.next_revision <= last:
                recipients.add(watcher)
        fanout = Fanout(recipients, self._store.keyspace.pause, self._lookup_previous)
        for main, record in rows:
            fanout.add(key_of(record), record, main)
        blocked = fanout.deliver(self._store.revision)
        for watcher in recipients.members:
            if watcher in blocked:
                self._stall(watcher, watcher.next_revision)
                continue
            watcher.next_revision = last + 1
            if last >= self._store.revision:
                del self._lagging[watcher]
                self._sync(watcher)

    def read_history(self, start: int, limit: int) -> tuple[list[tuple[int, bytes]], int]:
        """Read complete transactions from revision `start` on.

        Returns their (main revision, record) rows, and the last revision that the rows cover.
        """
        log = self._store.keyspace.log
        read_until = self._store.revision
        rows: list[tuple[int, bytes]] = []
        position = (start, 0)
        bytes_read = 0
        while chunk := log.read(position, read_until, limit):
            chunk = chunk.limited(READ_BYTES)
            rows += zip(chunk.main_revisions, chunk.records, strict=True)
            bytes_read += sum(map(len, chunk.records))
            position = chunk.next_position()
            self._store.keyspace.pause()
            if len(rows) < limit and bytes_read < READ_BYTES:
                continue
            following = log.read(position, read_until, 1)
            if following is None:
                break
            last_read = position[0]
            if following.main_revisions[0] > last_read:
                return rows, last_read
            # The limit fell inside a transaction, so read the rest of that transaction.
            read_until = last_read
        return rows, read_until

    def _lookup_previous(self, key: bytes, main: int) -> bytes | None:
        """Return the key's record before revision `main`, or None if absent or compacted."""
        if main - 1 < self._store.compacted:
            return None
        entry = self._store.keyspace.index.entries.get(key)
        return None if entry is None else at_revision(entry, main - 1)


def _next_revision(watcher: Watcher) -> int:
    return watcher.next_revision


def _noop() -> None:
    """The default `on_lagging` callback, which does nothing."""

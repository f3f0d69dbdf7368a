"""Watches: who is told of which change.

A watcher is in one of three places. Synced ones are told of each commit as it happens. Lagging
ones have changes of the past outstanding: `catch_up` reads these from the log, for all that
stand at about the same place at once, and in turn for the others. Stalled ones have a sink that
took no more: they keep nothing but their place, and lag again after `resume`. So a slow
watcher costs no memory, whatever it has missed; if compaction overtakes it, it is told so and
ends.

A sink takes a watcher and a batch, and says whether it took it. It is called in the middle of
a commit: it only queues, and neither adds nor cancels watchers. The batch is shared and must
be left as it is. A batch has whole transactions, and each is delivered once, in order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from services.etcd.mvcc.events import Batch, Event
from services.etcd.mvcc.fanout import Fanout
from services.etcd.mvcc.keyspace import Change
from services.etcd.mvcc.record import key_of
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.versions import at_revision
from services.etcd.mvcc.watcher import Sink, State, Watcher
from services.etcd.mvcc.watcher_groups import Members, WatcherGroup

READ_BYTES = 1 << 20
"""About how many bytes of records one step of catching up reads."""


class WatchHub:
    """All watchers of one store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._synced = WatcherGroup()
        self._lagging: Members = {}
        self._stalled: Members = {}
        self.on_lagging: Callable[[], None] = _nothing
        """Called when watchers begin to lag by themselves, so that the host can `catch_up`."""
        self.streams = 0
        """Open streams of clients, each with any number of watchers."""
        self.events_sent = 0
        store.subscribe(self._committed, self._loaded)

    def __len__(self) -> int:
        return len(self._synced.members) + len(self._lagging) + len(self._stalled)

    @property
    def slow(self) -> int:
        """How many watchers are not synced."""
        return len(self._lagging) + len(self._stalled)

    # Watchers come and go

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
        """Watch a key or a range from a revision on, which may lie ahead; 0 for what comes,
        and less for all there was.

        Nothing is delivered before the next commit or `catch_up`.
        """
        following = self._store.revision + 1
        place = max(start_revision, 0) if start_revision else following
        watcher = Watcher(key, end, sink, place, prev_kv, no_put, no_delete)
        if place >= following:
            self._sync(watcher)
        else:
            self._lagging[watcher] = None
        return watcher

    def cancel(self, watcher: Watcher) -> None:
        """End a watcher; also one that has ended."""
        if watcher.state is State.SYNCED:
            self._synced.discard(watcher)
        else:
            self._lagging.pop(watcher, None)
            self._stalled.pop(watcher, None)
        watcher.state = State.ENDED

    def resume(self, watcher: Watcher) -> None:
        """Say that the sink of a stalled watcher takes batches again; else nothing happens."""
        if watcher.state is State.STALLED:
            del self._stalled[watcher]
            self._lagging[watcher] = None
            watcher.state = State.LAGGING

    def progress(self, watchers: Iterable[Watcher]) -> Batch | None:
        """What to answer to a question for progress: None while any of these lags."""
        if all(watcher.state is State.SYNCED for watcher in watchers):
            return Batch(self._store.revision)
        return None

    def _sync(self, watcher: Watcher) -> None:
        self._synced.add(watcher)
        watcher.state = State.SYNCED

    def _stall(self, watcher: Watcher, revision: int) -> None:
        """Keep only the place of a watcher: the first revision it has not been told of."""
        if watcher.state is State.SYNCED:
            self._synced.discard(watcher)
        else:
            del self._lagging[watcher]
        self._stalled[watcher] = None
        watcher.next_revision = revision
        watcher.state = State.STALLED

    # As it happens

    def _committed(self, revision: int, changes: Sequence[Change]) -> None:
        if not self._synced.members:
            return
        if len(changes) == 1:
            self._commit_one(revision, changes[0])
            return
        fanout = Fanout(self._synced)
        for key, record, previous in changes:
            fanout.add(key, record, revision, previous)
        for watcher in fanout.deliver(revision):
            self._stall(watcher, revision)

    def _commit_one(self, revision: int, change: Change) -> None:
        """The commonest commit: one event, one batch for all."""
        groups = self._synced.of_key(change[0])
        if not groups:
            return
        event = Event(*change)
        batch = Batch(revision, (event,))
        refused = [
            watcher
            for members in groups
            for watcher in members
            if watcher.next_revision <= revision
            and watcher.wants(event)
            and not watcher.sink(watcher, batch)
        ]
        for watcher in refused:
            self._stall(watcher, revision)

    def _loaded(self, before: int) -> None:
        """The store was replaced: whatever it has beyond `before` is outstanding."""
        for watcher in list(self._synced.members):
            self._synced.discard(watcher)
            watcher.next_revision = max(watcher.next_revision, before + 1)
            watcher.state = State.LAGGING
            self._lagging[watcher] = None
        if self._lagging:
            self.on_lagging()

    # From the past

    def catch_up(self, limit: int = 1000) -> bool:
        """Feed one group of lagging watchers; returns whether any watcher still lags.

        Looks at about `limit` versions, more only where one transaction has more.
        """
        if not self._lagging:
            return False
        first = next(iter(self._lagging))
        if first.next_revision < self._store.compacted:
            self._overtaken(first)
        elif first.next_revision > self._store.revision:
            del self._lagging[first]
            self._sync(first)
        else:
            self._feed(first.next_revision, limit)
        return bool(self._lagging)

    def _overtaken(self, watcher: Watcher) -> None:
        batch = Batch(self._store.revision, (), self._store.compacted)
        if watcher.sink(watcher, batch):
            self.cancel(watcher)
        else:
            self._stall(watcher, watcher.next_revision)

    def _feed(self, start: int, limit: int) -> None:
        """Tell what happened from a revision on to all who wait for it there."""
        rows, last = self._read(start, limit)
        fed = WatcherGroup()
        for watcher in self._lagging:
            if start <= watcher.next_revision <= last:
                fed.add(watcher)
        fanout = Fanout(fed, self._before)
        for main, record in rows:
            fanout.add(key_of(record), record, main)
        refused = fanout.deliver(self._store.revision)
        for watcher in fed.members:
            if watcher in refused:
                self._stall(watcher, watcher.next_revision)
                continue
            watcher.next_revision = last + 1
            del self._lagging[watcher]
            if last >= self._store.revision:
                self._sync(watcher)
            else:
                self._lagging[watcher] = None

    def _read(self, start: int, limit: int) -> tuple[list[tuple[int, bytes]], int]:
        """Versions from a revision on, and the last revision that they have whole."""
        log, newest = self._store.keyspace.log, self._store.revision
        rows: list[tuple[int, bytes]] = []
        position, size = (start, 0), 0
        while chunk := log.read(position, newest, limit):
            chunk = chunk.limited(READ_BYTES)
            rows += zip(chunk.mains, chunk.records, strict=True)
            size += sum(map(len, chunk.records))
            position = chunk.next_position()
            if len(rows) < limit and size < READ_BYTES:
                continue
            rest = log.read(position, newest, 1)
            if rest is None:
                break
            if rest.mains[0] > position[0]:
                return rows, position[0]
            # Go on to the end of this transaction.
            newest = position[0]
        return rows, newest

    def _before(self, key: bytes, main: int) -> bytes | None:
        """The record in force before a revision, unless it is compacted."""
        if main - 1 < self._store.compacted:
            return None
        entry = self._store.keyspace.index.entries.get(key)
        return None if entry is None else at_revision(entry, main - 1)


def _nothing() -> None:
    """The default of `on_lagging`."""

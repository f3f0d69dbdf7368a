"""Watches against a model that reads the whole history, with sinks that refuse at will."""

from __future__ import annotations

import random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from services.etcd.mvcc import watch_hub as hubs
from services.etcd.mvcc.events import Batch
from services.etcd.mvcc.record import KeyValue, decode
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.testkit_model import Model, Row, within
from services.etcd.mvcc.watch_hub import WatchHub
from services.etcd.mvcc.watcher import State, Watcher

Told = tuple[int, bytes, KeyValue | None]
"""What an event tells: revision, key, the pair unless deleted."""


class Recorder:
    """A client: takes `room` batches and then no more."""

    def __init__(self, room: int = 1_000_000) -> None:
        self.room = room
        self.seen: list[Told] = []
        self.before: list[KeyValue | None] = []
        self.revisions: list[int] = []
        self.compacted = 0
        self.since = 0

    def __call__(self, watcher: Watcher, batch: Batch) -> bool:
        if not self.room:
            return False
        self.room -= 1
        self.compacted = batch.compacted
        self.revisions.append(batch.revision)
        for event in batch.events:
            pair = decode(event.record)
            self.seen.append((pair.mod_revision, event.key, None if event.is_delete else pair))
            self.before.append(decode(event.previous) if event.previous else None)
        return True


KEYS = st.sampled_from([b"a", b"b", b"ba", b"bb", b"c", b"d"])
ENDS = st.sampled_from([b"", b"", b"\0", b"b", b"bb", b"c", b"d", b"a"])
STEPS = st.lists(
    st.tuples(KEYS, st.none() | st.binary(max_size=2)), max_size=5, unique_by=lambda step: step[0]
)


class HubMachine(RuleBasedStateMachine):
    """Writes, compactions and watchers of all kinds."""

    @initialize()
    def start(self) -> None:
        self.store = Store()
        self.hub = WatchHub(self.store)
        self.model = Model()
        self.watchers: list[tuple[Watcher, Recorder]] = []

    @rule(steps=STEPS)
    def write(self, steps: list[tuple[bytes, bytes | None]]) -> None:
        txn = self.store.begin()
        for key, value in steps:
            if value is None:
                txn.delete_range(key)
            else:
                txn.put(key, value)
        txn.end()
        self.model.write([(*step, 0) for step in steps])

    @rule(
        key=KEYS,
        end=ENDS,
        back=st.integers(-2, 30),
        room=st.just(1_000_000) | st.integers(0, 3),
        prev_kv=st.booleans(),
        no_put=st.booleans(),
        no_delete=st.booleans(),
    )
    def watch(
        self,
        key: bytes,
        end: bytes,
        back: int,
        room: int,
        prev_kv: bool,
        no_put: bool,
        no_delete: bool,
    ) -> None:
        start = max(self.store.revision + 1 - back, 0)
        recorder = Recorder(room)
        recorder.since = start or self.store.revision + 1
        watcher = self.hub.watch(
            key,
            recorder,
            end,
            start_revision=start,
            prev_kv=prev_kv,
            no_put=no_put,
            no_delete=no_delete,
        )
        self.watchers.append((watcher, recorder))

    @precondition(lambda self: self.watchers)
    @rule(pick=st.randoms(use_true_random=False), room=st.integers(1, 4))
    def make_room(self, pick: random.Random, room: int) -> None:
        watcher, recorder = pick.choice(self.watchers)
        recorder.room += room
        self.hub.resume(watcher)

    @precondition(lambda self: self.watchers)
    @rule(pick=st.randoms(use_true_random=False))
    def cancel(self, pick: random.Random) -> None:
        self.hub.cancel(pick.choice(self.watchers)[0])

    @rule(limit=st.integers(1, 5))
    def catch_up(self, limit: int) -> None:
        self.hub.catch_up(limit)

    @precondition(lambda self: self.store.revision > self.store.compacted)
    @rule(back=st.integers(0, 6))
    def compact(self, back: int) -> None:
        revision = self.store.revision - back
        if revision > self.store.compacted:
            self.store.compact(revision)
            self.model.compacted = revision
            self.store.sweep(back + 1)

    @rule()
    def load(self) -> None:
        """A follower that is given a snapshot, here of itself."""
        self.store.load(self.store.dump())

    @rule()
    def settle(self) -> None:
        """With room for all, everybody gets everything."""
        for watcher, recorder in self.watchers:
            recorder.room = 1_000_000
            self.hub.resume(watcher)
        for _ in range(1000):
            if not self.hub.catch_up(2):
                break
        assert not self.hub.slow
        for watcher, recorder in self.watchers:
            if watcher.state is State.SYNCED:
                assert recorder.seen == self.expected(watcher, recorder)
                assert self.hub.progress([watcher]) is not None
            else:
                assert watcher.state is State.ENDED

    def expected(self, watcher: Watcher, recorder: Recorder) -> list[Told]:
        return [
            (row.main, row.key, row.pair)
            for row in self.model.rows
            if row.main >= recorder.since and self.wants(watcher, row)
        ]

    def wants(self, watcher: Watcher, row: Row) -> bool:
        filtered = watcher.no_delete if row.pair is None else watcher.no_put
        return within(row.key, watcher.key, watcher.end) and not filtered

    @invariant()
    def nothing_is_wrong_so_far(self) -> None:
        """What was told is a beginning of what is to be told, in whole transactions."""
        for watcher, recorder in self.watchers:
            expected = self.expected(watcher, recorder)
            told = recorder.seen
            assert told == expected[: len(told)]
            if told and len(expected) > len(told):
                assert expected[len(told)][0] > told[-1][0]
            assert recorder.revisions == sorted(recorder.revisions)
            if watcher.prev_kv:
                self.check_previous(recorder)

    def check_previous(self, recorder: Recorder) -> None:
        for (revision, key, _), before in zip(recorder.seen, recorder.before, strict=True):
            true = self.model.at(revision - 1).get(key)
            # It is only missing where it was compacted by the time it was told.
            assert before == true or (before is None and revision - 1 < self.model.compacted)


HubMachine.TestCase.settings = settings(max_examples=100, stateful_step_count=40)
TestHub = HubMachine.TestCase


def put(store: Store, *keys: bytes) -> int:
    txn = store.begin()
    for key in keys:
        txn.put(key, b"v")
    return txn.end()


def test_a_slow_watcher_is_kept_by_its_place_alone() -> None:
    store = Store()
    hub = WatchHub(store)
    recorder = Recorder(room=1)
    watcher = hub.watch(b"k", recorder)
    for _ in range(10):
        put(store, b"k")
    assert watcher.state.value == "stalled"
    assert [row[0] for row in recorder.seen] == [2]
    assert not hub.catch_up(), "a stalled watcher is left alone"
    recorder.room = 10
    hub.resume(watcher)
    while hub.catch_up(4):
        pass
    assert [row[0] for row in recorder.seen] == list(range(2, 12))
    assert watcher.state.value == "synced"


def test_compaction_overtakes_a_slow_watcher() -> None:
    store = Store()
    hub = WatchHub(store)
    recorder = Recorder(room=0)
    watcher = hub.watch(b"k", recorder)
    for _ in range(5):
        put(store, b"k")
    store.compact(4)
    hub.resume(watcher)
    hub.catch_up()
    assert (watcher.state.value, recorder.compacted) == ("stalled", 0)
    recorder.room = 1
    hub.resume(watcher)
    hub.catch_up()
    assert (watcher.state.value, recorder.compacted) == ("ended", 4)
    assert len(hub) == 0


def test_what_a_sink_refuses_while_catching_up_comes_again() -> None:
    store = Store()
    hub = WatchHub(store)
    for _ in range(6):
        put(store, b"k")
    recorder = Recorder(room=1)
    watcher = hub.watch(b"k", recorder, start_revision=2)
    while hub.catch_up(2):
        pass
    assert [row[0] for row in recorder.seen] == [2, 3]
    recorder.room = 9
    hub.resume(watcher)
    while hub.catch_up(2):
        pass
    assert [row[0] for row in recorder.seen] == [2, 3, 4, 5, 6, 7]


def test_watchers_at_different_places_are_fed_together() -> None:
    store = Store()
    hub = WatchHub(store)
    for _ in range(6):
        put(store, b"k")
    recorders = [Recorder() for _ in range(6)]
    for start, recorder in enumerate(recorders, 2):
        hub.watch(b"k", recorder, start_revision=start)
    assert not hub.catch_up(), "one reading of the log serves them all"
    for start, recorder in enumerate(recorders, 2):
        assert [row[0] for row in recorder.seen] == list(range(start, 8))


def test_a_compacted_pair_is_not_told_even_while_it_is_there() -> None:
    store = Store()
    hub = WatchHub(store)
    for _ in range(3):
        put(store, b"k")
    store.compact(3)
    recorder = Recorder()
    hub.watch(b"k", recorder, start_revision=3, prev_kv=True)
    hub.catch_up()
    assert [row[0] for row in recorder.seen] == [3, 4]
    assert [pair and pair.mod_revision for pair in recorder.before] == [None, 3]


def test_a_deletion_at_the_compacted_revision_is_still_told() -> None:
    store = Store()
    hub = WatchHub(store)
    put(store, b"k")
    txn = store.begin()
    txn.delete_range(b"k")
    deleted = txn.end()
    put(store, b"other")
    store.compact(deleted)
    while store.sweep():
        pass
    recorder = Recorder()
    hub.watch(b"k", recorder, start_revision=deleted)
    hub.catch_up()
    assert [(row[0], row[2]) for row in recorder.seen] == [(deleted, None)]
    store.compact(deleted + 1)
    while store.sweep():
        pass
    assert store.keyspace.index.entries.keys() == {b"other"}


def test_a_load_makes_watchers_lag_and_says_so() -> None:
    store, ahead = Store(), Store()
    for _ in range(3):
        put(store, b"k")
    ahead.load(store.dump())
    put(ahead, b"k")
    hub, calls = WatchHub(store), list[int]()
    hub.on_lagging = lambda: calls.append(hub.slow)
    recorder = Recorder()
    hub.watch(b"k", recorder)
    store.load(ahead.dump())
    assert calls == [1]
    hub.catch_up()
    assert [row[0] for row in recorder.seen] == [5]


def test_a_large_transaction_is_told_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hubs, "READ_BYTES", 50)
    store = Store()
    hub = WatchHub(store)
    put(store, *(b"k%d" % number for number in range(100)))
    put(store, b"k")
    recorder = Recorder()
    hub.watch(b"k", recorder, b"l", start_revision=2)
    hub.catch_up(10)
    assert len(recorder.seen) == 100
    hub.catch_up(10)
    assert len(recorder.seen) == 101


def test_watchers_share_their_bytes() -> None:
    store = Store()
    hub = WatchHub(store)
    batches: list[Batch] = []

    def sink(watcher: Watcher, batch: Batch) -> bool:
        batches.append(batch)
        return True

    plain = [hub.watch(b"k", sink), hub.watch(b"k", sink, b"l")]
    full = hub.watch(b"k", sink, prev_kv=True)
    put(store, b"k")
    put(store, b"k")
    put(store, b"k", b"ka")
    assert len(set(batches[3:6])) == 1, "a change of one key is one batch for everybody"
    assert batches[3].wire(plain[0].prev_kv) is batches[3].wire(plain[1].prev_kv)
    assert batches[3].wire(full.prev_kv) != batches[3].wire(plain[0].prev_kv)
    # Of the transaction's two changes, the range's watcher sees both and the others one.
    assert sorted(len(batch.events) for batch in batches[6:]) == [1, 1, 2]
    assert len(set(batches[6:])) == 2, "whoever watches the same range shares"


def test_work_follows_events_and_watchers_not_their_product() -> None:
    store = Store()
    hub = WatchHub(store)
    batches: set[Batch] = set()

    def sink(watcher: Watcher, batch: Batch) -> bool:
        batches.add(batch)
        return True

    watchers = [hub.watch(b"k", sink, b"l", no_put=bool(n % 2)) for n in range(100)]
    put(store, *(b"k%d" % number for number in range(100)))
    assert [len(batch.events) for batch in batches] == [100]
    txn = store.begin()
    txn.delete_range(b"k", b"l")
    txn.end()
    # Watchers with filters and without each share one.
    assert sorted(len(batch.events) for batch in batches) == [100, 100, 100]
    assert all(watcher.state is State.SYNCED for watcher in watchers)
    batches.clear()
    for number in range(100):
        hub.watch(b"k", sink, b"l", start_revision=2 + number % 2)
    assert not hub.catch_up()
    assert sorted(len(batch.events) for batch in batches) == [100, 200]


def test_progress_is_told_only_when_all_are_synced() -> None:
    store = Store()
    hub = WatchHub(store)
    revision = put(store, b"k")
    synced = hub.watch(b"k", Recorder())
    lagging = hub.watch(b"k", Recorder(), start_revision=1)
    assert hub.progress([synced, lagging]) is None
    hub.catch_up()
    batch = hub.progress([synced, lagging])
    assert batch is not None
    assert (batch.revision, batch.events) == (revision, ())

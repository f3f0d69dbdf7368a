"""Model-based tests that compare the store with a list of all changes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
)

from services.etcd.mvcc import churn, index, version_log, versions
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.record import KeyValue, decode
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.testkit_model import Model
from services.etcd.mvcc.tombstone import Tombstone


@pytest.fixture(autouse=True)
def _small_limits() -> Iterator[None]:
    """Lower the block sizes so that a few keys and versions are enough to exceed them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(churn, "MAX_CHANGES", 16)
        patch.setattr(index, "BLOCK_KEYS", 8)
        patch.setattr(version_log, "BLOCK_VERSIONS", 4)
        patch.setattr(versions, "MAX_TUPLE_VERSIONS", 3)
        yield


KEYS = st.builds(lambda n: b"k%02d" % n, st.integers(0, 39)) | st.sampled_from(
    (b"\0", b"\xff", b"k", b"long" * 40)
)
ENDS = KEYS | st.sampled_from((b"", b"\0"))
VALUES = st.binary(max_size=3) | st.just(b"v" * 200)
STEPS = st.lists(st.tuples(KEYS, st.none() | VALUES), max_size=12, unique_by=lambda s: s[0])
SMALL = st.integers(0, 12)

QUERIES = st.builds(
    RangeQuery,
    key=KEYS,
    end=ENDS,
    limit=st.integers(0, 5),
    sort_order=st.integers(0, 2),
    sort_target=st.integers(0, 4),
    keys_only=st.booleans(),
    count_only=st.booleans(),
    min_mod_revision=st.just(0) | SMALL,
    max_mod_revision=st.just(0) | SMALL,
    min_create_revision=st.just(0) | SMALL,
    max_create_revision=st.just(0) | SMALL,
)


def written(store: Store) -> list[tuple[int, int, KeyValue, bool]]:
    """Return every version in the store's version log."""
    found = []
    position = (0, 0)
    while chunk := store.keyspace.log.read(position, store.revision, 3):
        for main, sub, record in zip(*chunk, strict=True):
            found.append((main, sub, decode(record), isinstance(record, Tombstone)))
        position = chunk.next_position()
    return found


@pytest.mark.parametrize("seed", range(10))
def test_counts_are_correct_while_new_keys_are_buffered(seed: int) -> None:
    rng, store = Random(seed), Store()
    present = [b"%03d" % number for number in range(0, 1000, 50)]
    for key in present:
        put(store, key)
    store.range(RangeQuery(b"0", b"\0"))
    for _ in range(40):
        for number in rng.sample(range(1000), 9):
            put(store, b"%03d" % number)
            present.append(b"%03d" % number)
        txn = store.begin()
        txn.delete_range(present.pop(rng.randrange(len(present))))
        txn.end()
        for start in range(0, 1000, 30):
            query = RangeQuery(b"%03d" % start, b"\0")
            expected = len(store.range(query).records)
            assert store.range(query._replace(count_only=True)).count == expected


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(10))
def test_a_count_at_an_earlier_revision_never_changes(seed):
    rng, store = Random(seed), Store()
    present = set()
    history = {}
    for _ in range(200):
        txn = store.begin()
        for number in rng.sample(range(60), rng.choice((1, 1, 1, 1, 2, 3, 40))):
            key = b"%02d" % number
            if rng.random() < 0.7:
                txn.put(key, b"")
                present.add(key)
            else:
                txn.delete_range(key)
                present.discard(key)
        history[txn.revision] = set(present)
        start = b"%02d" % rng.randrange(30)
        for revision in range(max(txn.revision - 9, store.compacted, 2), txn.revision + 1):
            page = txn.range(RangeQuery(start, b"55", limit=2, revision=revision))
            assert page.count == sum(start <= key < b"55" for key in history[revision])
        txn.end()
        if rng.random() < 0.05:
            store.load(list(store.dump()))
        if rng.random() < 0.05 and store.revision - 3 > store.compacted:
            store.compact(store.revision - 3)
            store.sweep()


def put(store: Store, key: bytes) -> None:
    txn = store.begin()
    txn.put(key, b"")
    txn.end()


class StoreMachine(RuleBasedStateMachine):
    """Random transactions, current and historical reads, compactions, dumps and loads."""

    @initialize()
    def start(self) -> None:
        self.store = Store()
        self.model = Model()

    @rule(steps=STEPS)
    def write(self, steps: list[tuple[bytes, bytes | None]]) -> None:
        txn = self.store.begin()
        before = self.model.at(self.model.revision)
        for key, value in steps:
            if value is None:
                assert [decode(record) for record in txn.delete_range(key)] == [
                    pair for pair in (before.get(key),) if pair
                ]
            else:
                previous = txn.put(key, value)
                assert (decode(previous) if previous else None) == before.get(key)
        txn.end()
        self.model.write([(*step, 0) for step in steps])

    @rule(key=KEYS, value=VALUES, times=st.integers(1, 6))
    def rewrite(self, key: bytes, value: bytes, times: int) -> None:
        for _ in range(times):
            txn = self.store.begin()
            txn.put(key, value)
            txn.end()
            self.model.write([(key, value, 0)])

    @rule(key=KEYS, end=ENDS)
    def delete(self, key: bytes, end: bytes) -> None:
        expected_keys = self.model.keys(key, end, self.model.revision)
        txn = self.store.begin()
        assert [decode(record).key for record in txn.delete_range(key, end)] == expected_keys
        txn.end()
        self.model.write([(name, None, 0) for name in expected_keys])

    @rule(query=QUERIES, back=st.integers(-1, 8))
    def read(self, query: RangeQuery, back: int) -> None:
        revision = self.model.revision - back
        query = query._replace(revision=revision)
        if revision > self.model.revision:
            with pytest.raises(FutureRevisionError):
                self.store.range(query)
        elif 0 < revision < self.model.compacted:
            with pytest.raises(CompactedError):
                self.store.range(query)
        else:
            result = self.store.range(query)
            pairs = [decode(record) for record in result.records]
            assert (pairs, result.count, result.more) == self.model.range(query)
            assert result.revision == self.model.revision

    @rule(back=st.integers(-1, 12))
    def compact(self, back: int) -> None:
        revision = self.model.revision - back
        if revision <= self.model.compacted:
            with pytest.raises(CompactedError):
                self.store.compact(revision)
        elif revision > self.model.revision:
            with pytest.raises(FutureRevisionError):
                self.store.compact(revision)
        else:
            self.store.compact(revision)
            self.model.compacted = revision

    @rule(limit=st.integers(1, 5))
    def sweep_some(self, limit: int) -> None:
        self.store.sweep(limit)

    @rule()
    def sweep_all(self) -> None:
        while self.store.sweep(3):
            pass
        assert not self.store.sweeping
        retained = [
            (row.main, row.sub, row.pair or KeyValue(row.key, 0, row.main, 0, b"", 0), not row.pair)
            for row in self.model.retained()
        ]
        assert written(self.store) == retained

    @rule(extra=STEPS)
    def replace_by_dump(self, extra: list[tuple[bytes, bytes | None]]) -> None:
        frames = self.store.dump()
        header = next(frames)
        expected = self.store.hash(), self.store.size, written(self.store)
        # Changes made while the dump is being read must not appear in it.
        txn = self.store.begin()
        for key, value in extra:
            if value is not None:
                txn.put(key, value)
        txn.end()
        with suppress(CompactedError):
            self.store.compact(self.store.revision)
        self.store.sweep()
        loaded = Store()
        loaded.load((header, *frames))
        assert (loaded.hash(), loaded.size, written(loaded)) == expected
        self.store = loaded

    @precondition(lambda self: self.model.revision > 1)
    @rule()
    def count_size(self) -> None:
        loaded = Store()
        loaded.load(self.store.dump())
        assert loaded.size == self.store.size

    @invariant()
    def revisions_agree(self) -> None:
        assert self.store.revision == self.model.revision
        assert self.store.compacted == self.model.compacted


StoreMachine.TestCase.settings = settings(max_examples=60, stateful_step_count=40)
TestStore = StoreMachine.TestCase

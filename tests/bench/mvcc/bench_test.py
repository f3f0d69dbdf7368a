"""Tests that the MVCC benchmark performs the work that it measures."""

from services.etcd.mvcc.record import decode
from tests.bench.mvcc.measurements import StoreBenchmark, key_of, time_per_call


def test_all_benchmarked_operations_take_effect() -> None:
    benchmark = StoreBenchmark(keys=500, size=64)
    measurements = list(benchmark.run())
    assert len({measurement.name for measurement in measurements}) == len(measurements) == 19
    assert all(measurement.median > 0 for measurement in measurements if measurement.unit != "MB")
    store = benchmark.store
    assert not store.sweeping
    assert store.get(key_of(501)) is not None
    present = sum(store.get(key_of(number)) is not None for number in range(500))
    assert 450 < present < 500
    record = store.get(key_of(0))
    assert record is None or decode(record).value == bytes(64)
    # All superseded versions are freed, except for tombstones at the compacted revision.
    assert len(store.keyspace.log) - len(store.keyspace.index.entries) in (0, 1)


def test_rounds_cover_every_key() -> None:
    seen: list[bytes] = []
    keys = [b"%d" % number for number in range(2345)]
    measurement = time_per_call("name", seen.append, keys, 2)
    assert seen == keys
    assert measurement.best is not None
    assert 0 < measurement.best <= measurement.median

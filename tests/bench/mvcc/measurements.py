"""Benchmarks that fill, read, watch, update, compact, dump and load a single store."""

import random
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from services.etcd.mvcc.events import Batch
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.watch_hub import WatchHub
from services.etcd.mvcc.watcher import Watcher

ROUND = 1000
"""The number of short operations that are timed together as one round."""

PAGE = 1000
KEY = b"/bench/key-%09d"
MEGABYTE = 1e6


@dataclass(frozen=True, slots=True)
class Measurement:
    """A benchmark result. `best` is None for an operation that is only measured once."""

    name: str
    median: float
    best: float | None
    unit: str


def resident_mb(pid: int | str = "self") -> float:
    """Return the resident memory (RSS) of a process in megabytes."""
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * 4096 / MEGABYTE


def key_of(number: int) -> bytes:
    """Return the 20-byte key with this index."""
    return KEY % number


def time_per_call(
    name: str, operation: Callable[[bytes], object], keys: list[bytes], ops_per_call: int = 1
) -> Measurement:
    """Call `operation` for each key, and return the microseconds per operation.

    `ops_per_call` is the number of operations that a single call performs.
    """
    size = min(ROUND, max(len(keys) // 10, 1))
    rounds = [keys[at : at + size] for at in range(0, len(keys), size)]
    durations = []
    for part in rounds:
        start = time.perf_counter()
        for key in part:
            operation(key)
        durations.append((time.perf_counter() - start) / len(part) / ops_per_call * 1e6)
    return Measurement(name, median(durations), min(durations), "µs")


def time_once(name: str, operation: Callable[[], object]) -> Measurement:
    """Call `operation` once and return its duration in seconds."""
    start = time.perf_counter()
    operation()
    return Measurement(name, time.perf_counter() - start, None, "s")


class StoreBenchmark:
    """A sequence of benchmarks on a store with `keys` keys and values of `size` bytes."""

    def __init__(self, keys: int, size: int, seed: int = 1) -> None:
        self.count = keys
        self.size = size
        self.random = random.Random(seed)
        self.store = Store()
        self.hub = WatchHub(self.store)
        self.memory_before = resident_mb()

    def put(self, key: bytes) -> None:
        """Put a key with a newly allocated value."""
        txn = self.store.begin()
        txn.put(key, bytes(self.size))
        txn.end()

    def delete(self, key: bytes) -> None:
        """Delete a key."""
        txn = self.store.begin()
        txn.delete_range(key)
        txn.end()

    def random_keys(self, share: int) -> list[bytes]:
        """Return random keys, about `1 / share` as many as the store has."""
        return [key_of(self.random.randrange(self.count)) for _ in range(self.count // share + 1)]

    def run(self) -> Iterator[Measurement]:
        """Run all benchmarks in order and yield their results."""
        yield from self.bench_inserts()
        yield from self.bench_reads()
        yield from self.bench_watches()
        yield from self.bench_updates()
        yield from self.bench_snapshots()

    def bench_inserts(self) -> Iterator[Measurement]:
        """Measure puts of new keys, and the memory that the keys use."""
        numbers = list(range(self.count))
        self.random.shuffle(numbers)
        yield time_per_call("put, new key", self.put, [key_of(number) for number in numbers])
        del numbers
        used = resident_mb() - self.memory_before
        yield Measurement("resident memory", used, None, "MB")
        yield Measurement("size counted towards the quota", self.store.size / MEGABYTE, None, "MB")

    def bench_reads(self) -> Iterator[Measurement]:
        """Measure current and historical reads."""
        store = self.store
        at = self.store.revision
        yield time_per_call("get one key", store.get, self.random_keys(10))
        yield time_per_call(
            "range of one key", lambda key: store.range(RangeQuery(key)), self.random_keys(10)
        )
        few = self.random_keys(max(self.count // 200, 1))
        yield time_per_call(
            f"range of {PAGE} keys", lambda key: store.range(RangeQuery(key, b"\0", PAGE)), few
        )
        for key in few:
            self.put(key)
        yield time_per_call(
            f"range of {PAGE} keys, {len(few)} revisions ago",
            lambda key: store.range(RangeQuery(key, b"\0", PAGE, at)),
            few,
        )
        everything = RangeQuery(b"\0", b"\0", count_only=True)
        yield time_per_call("count of all keys", lambda key: store.range(everything), few)

    def bench_watches(self, watchers: int = 1000) -> Iterator[Measurement]:
        """Measure the delivery of events to many watchers."""
        created = [
            self.hub.watch(key_of(number), _discard)
            for number in self.random.sample(range(self.count), min(watchers, self.count))
        ]
        yield time_per_call(
            "put, with 1000 watchers on other keys", self.put, [key_of(self.count)] * ROUND
        )
        hot_key = key_of(self.count + 1)
        created += [self.hub.watch(hot_key, _discard) for _ in range(watchers)]
        yield time_per_call("delivery, 1000 watchers of a key", self.put, [hot_key] * 100, watchers)
        start = self.store.revision - 99
        created += [
            self.hub.watch(hot_key, _discard, start_revision=start) for _ in range(watchers)
        ]
        seconds = time_once("", self._catch_up).median / watchers / 100
        yield Measurement("delivery, 1000 watchers 100 revisions behind", seconds * 1e6, None, "µs")
        for watcher in created:
            self.hub.cancel(watcher)

    def _catch_up(self) -> None:
        while self.hub.catch_up():
            pass

    def bench_updates(self) -> Iterator[Measurement]:
        """Measure updates, deletions and compaction."""
        yield time_per_call("put, existing key", self.put, self.random_keys(5))
        yield time_per_call("put, same key repeatedly", self.put, [key_of(0)] * 20 * ROUND)
        yield time_per_call("delete", self.delete, list(set(self.random_keys(20))))
        before = len(self.store.keyspace.log)
        self.store.compact(self.store.revision)
        steps = list(self._sweep())
        freed = before - len(self.store.keyspace.log)
        yield Measurement(
            f"compaction, per version ({freed} freed)", sum(steps) / freed * 1e6, None, "µs"
        )
        yield Measurement("compaction, longest step", max(steps) * 1e3, None, "ms")

    def _sweep(self) -> Iterator[float]:
        while self.store.sweeping:
            start = time.perf_counter()
            self.store.sweep()
            yield time.perf_counter() - start

    def bench_snapshots(self) -> Iterator[Measurement]:
        """Measure hashing, dumping and loading the entire store."""
        yield time_once("hash of the store", self.store.hash_kv)
        frames: list[bytes] = []
        yield time_once("dump of the store", lambda: frames.extend(self.store.dump()))
        yield time_once("load of the store", lambda: Store().load(_drain(frames)))


def _drain(frames: list[bytes]) -> Iterable[bytes]:
    """Yield the frames, removing each from the list so that its memory can be freed."""
    frames.reverse()
    while frames:
        yield frames.pop()


def _discard(watcher: Watcher, batch: Batch) -> bool:
    """A watch sink that accepts and discards every batch."""
    return True

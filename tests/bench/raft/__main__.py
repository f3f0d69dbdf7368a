"""Print the proposal throughput for several batch sizes and cluster sizes."""

import platform
import time

from tests.bench.raft.group import Group

_PAYLOAD = bytes(256)
_SECONDS = 1.0


def _rates(size: int, batch: int, *, async_writes: bool) -> tuple[float, float]:
    """Return proposals per CPU second, for the leader's Raft code and for the whole group."""
    group = Group(size, async_writes=async_writes)
    data = [_PAYLOAD] * batch
    group.leader.cpu_seconds = 0.0
    start = now = time.process_time()
    count = 0
    while now - start < _SECONDS:
        group.propose(*data)
        count += batch
        now = time.process_time()
    assert group.leader.applied >= count
    return count / group.leader.cpu_seconds, count / (now - start)


def main() -> None:
    """Run the benchmark and print a table of results."""
    print(f"CPython {platform.python_version()}, payload {len(_PAYLOAD)} bytes, proposals/s")
    print(f"{'nodes':>5} {'storage':>8} {'batch':>6} {'leader core':>12} {'all nodes':>12}")
    for size in (1, 3, 5):
        for async_writes in (False, True):
            for batch in (1, 16, 64, 256):
                leader, total = _rates(size, batch, async_writes=async_writes)
                storage = "async" if async_writes else "sync"
                print(f"{size:5} {storage:>8} {batch:6} {leader:12,.0f} {total:12,.0f}")


if __name__ == "__main__":
    main()

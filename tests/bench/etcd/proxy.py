"""10 000 watchers of one key behind `etcd grpc-proxy`, each proxy in front of its own server."""

import os
import re
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median_high
from typing import NamedTuple

from tests.bench.etcd.fanout import fan_out
from tests.bench.etcd.load import LoadError, resident_bytes
from tests.faults.processes import LocalCluster, Member, Program, wait_healthy
from tests.harness.measurements import Display, Row
from tests.harness.ports import reserve_one

WATCHERS = 10_000

_PUTS = 30
_SAMPLE_INTERVAL = 0.05
_WATCHER_METRIC = re.compile(r"^etcd_debugging_mvcc_watcher_total (\S+)$", re.MULTILINE)


class Result(NamedTuple):
    """The measurements of one proxy."""

    store_watchers: int
    """The store's watchers for the key: the median while there were any."""
    event_ms: float
    """The time in which one event reaches all watchers."""
    memory_mib: float
    """The proxy's highest resident memory."""


def rows(
    programs: tuple[Program, Program], work: Path, progress: Callable[[str], None]
) -> list[Row]:
    """Measure both proxies. `programs` is ours, then the baseline."""
    shutil.rmtree(work, ignore_errors=True)
    progress(f"{WATCHERS} watchers through grpc-proxy")
    ours = measure(programs[0], work / programs[0].name, WATCHERS)
    other = programs[1].name
    try:
        theirs = measure(programs[1], work / other, WATCHERS)
        notes = [f"{other}: {value:.4g}" for value in theirs]
    except LoadError as error:  # upstream's proxy drops a stream that it cannot write for 50 ms
        notes = [f"{other}: {error.message}", "", ""]
    name = f"grpc-proxy, {WATCHERS} watchers"
    count = Display("", name=f"{name}: watchers on the store")
    return [
        Row(f"{name}: on the store", ours.store_watchers, "watchers", 1, notes[0], 0, None, count),
        Row(f"{name}: an event to all", ours.event_ms, "ms", note=notes[1]),
        Row(f"{name}: memory", ours.memory_mib, "MiB", note=notes[2]),
    ]


def measure(program: Program, work: Path, watchers: int) -> Result:
    """Measure one proxy. Raises LoadError or ClusterError."""
    with LocalCluster(program, work, 1) as cluster:
        cluster.wait_healthy()
        (store,) = cluster.members
        with _proxy(program, store) as proxy, ThreadPoolExecutor(1) as pool:
            own = _watchers(store)  # upstream's proxy watches a key to notice a lost leader
            load = pool.submit(fan_out, proxy.endpoint, watchers, _PUTS, [proxy.pid])
            counts = []
            memory = 0
            while not load.done():
                counts.append(_watchers(store) - own)
                memory = max(memory, resident_bytes(proxy.pid))
                time.sleep(_SAMPLE_INTERVAL)
            event_ms = watchers / load.result().per_second * 1000
    return Result(median_high([count for count in counts if count > 0]), event_ms, memory / 2**20)


@contextmanager
def _proxy(program: Program, store: Member) -> Iterator[Member]:
    proxy = Member("proxy", store.directory, reserve_one(), peer_port=0)
    addresses = (f"--listen-addr={proxy.endpoint}", f"--advertise-client-url={proxy.endpoint}")
    argv = (*program.argv, "grpc-proxy", "start", f"--endpoints={store.endpoint}", *addresses)
    env = {"PATH": os.defpath, "HOME": str(store.directory), **program.env}
    with proxy.log.open("ab") as log:
        proxy.process = subprocess.Popen(argv, stdout=log, stderr=log, env=env)
    try:
        wait_healthy(proxy)
        yield proxy
    finally:
        proxy.stop()


def _watchers(store: Member) -> int:
    with urllib.request.urlopen(f"{store.client_url}/metrics", timeout=60) as response:
        return int(float(_WATCHER_METRIC.findall(response.read().decode())[0]))

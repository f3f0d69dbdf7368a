"""Metrics of the process, under the names of Prometheus' client for Go.

Those of Go's runtime show what comes closest in CPython: tasks for goroutines, resident memory for
the heap, the collector for the collector. What has no counterpart is zero.
"""

# One family per line reads as a table.
# ruff: noqa: E501
from __future__ import annotations

import asyncio
import gc
import os
import platform
import resource
import threading
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from services.etcd.server.metrics import COUNTER, GAUGE, Family, Registry, Sample

_ZEROS = (
    *("buck_hash_sys", "gc_sys", "mcache_inuse", "mcache_sys", "mspan_inuse", "mspan_sys"),
    *("other_sys", "heap_idle", "heap_released", "next_gc", "stack_inuse"),
)
_NO_GO = "Of Go's runtime, which is not here."
_KIBIBYTE = 1024


def register(registry: Registry) -> None:
    """Add the families of the process to a registry."""
    born, version = time.time(), {"version": platform.python_version()}
    collections = _Collections()
    gc.callbacks.append(collections)
    # fmt: off
    registry.families += (
        Family("process_cpu_seconds_total", COUNTER, "Processor time used.", lambda: sum(os.times()[:2])),
        Family("process_start_time_seconds", GAUGE, "Start, in Unix seconds.", lambda: born),
        Family("process_network_receive_bytes_total", COUNTER, "Bytes over all network interfaces.", lambda: _network_bytes(1)),
        Family("process_network_transmit_bytes_total", COUNTER, "Bytes over all network interfaces.", lambda: _network_bytes(9)),
        Family("process_resident_memory_bytes", GAUGE, "Resident memory.", lambda: _memory("VmRSS")),
        Family("process_virtual_memory_bytes", GAUGE, "Virtual memory.", lambda: _memory("VmSize")),
        Family("process_virtual_memory_max_bytes", GAUGE, "Most virtual memory.", lambda: _limit(resource.RLIMIT_AS)),
        Family("process_open_fds", GAUGE, "Open files.", lambda: len(os.listdir("/proc/self/fd"))),
        Family("os_fd_used", GAUGE, "Open files.", lambda: len(os.listdir("/proc/self/fd"))),
        Family("process_max_fds", GAUGE, "Most files that may be open.", lambda: _limit(resource.RLIMIT_NOFILE)),
        Family("os_fd_limit", GAUGE, "Most files that may be open.", lambda: _limit(resource.RLIMIT_NOFILE)),
        Family("go_info", GAUGE, "No Go: the version of Python.", lambda: [("", version, 1)]),
        Family("python_info", GAUGE, "Version of Python.", lambda: [("", version, 1)]),
        Family("go_goroutines", GAUGE, "Tasks of the event loop.", lambda: len(asyncio.all_tasks())),
        Family("go_threads", GAUGE, "Threads.", threading.active_count),
        Family("go_sched_gomaxprocs_threads", GAUGE, "Processors.", lambda: len(os.sched_getaffinity(0))),
        Family("go_gc_duration_seconds", "summary", "Seconds of the collector.", collections.summary),
        Family("go_gc_gogc_percent", GAUGE, _NO_GO, lambda: 0),
        Family("go_gc_gomemlimit_bytes", GAUGE, "Most memory for data.", lambda: _limit(resource.RLIMIT_DATA)),
        Family("go_memstats_alloc_bytes", GAUGE, "Anonymous resident memory.", lambda: _memory("RssAnon")),
        Family("go_memstats_heap_alloc_bytes", GAUGE, "Anonymous resident memory.", lambda: _memory("RssAnon")),
        Family("go_memstats_heap_inuse_bytes", GAUGE, "Anonymous resident memory.", lambda: _memory("RssAnon")),
        Family("go_memstats_heap_sys_bytes", GAUGE, "Memory for data.", lambda: _memory("VmData")),
        Family("go_memstats_stack_sys_bytes", GAUGE, "Memory of the main thread's stack.", lambda: _memory("VmStk")),
        Family("go_memstats_sys_bytes", GAUGE, "Virtual memory.", lambda: _memory("VmSize")),
        Family("go_memstats_heap_objects", GAUGE, "Objects that the collector follows.", lambda: sum(gc.get_count()) + gc.get_freeze_count()),
        Family("go_memstats_last_gc_time_seconds", GAUGE, "Its last run, in Unix seconds.", lambda: collections.last),
        *(Family(f"go_memstats_{name}_bytes", GAUGE, _NO_GO, lambda: 0) for name in _ZEROS),
        *(Family(f"go_memstats_{name}_total", COUNTER, _NO_GO, lambda: 0) for name in ("alloc_bytes", "frees", "mallocs")),
    )
    # fmt: on


def _memory(field: str) -> int:
    """Bytes, by a name of proc_pid_status(5)."""
    status = Path("/proc/self/status").read_text()
    return int(status.partition(f"\n{field}:")[2].split(maxsplit=1)[0]) * _KIBIBYTE


def _limit(kind: int) -> float:
    most = resource.getrlimit(kind)[0]
    return most if most != resource.RLIM_INFINITY else 2.0**64


def _network_bytes(column: int) -> float:
    rows = Path("/proc/self/net/dev").read_text().splitlines()[2:]
    return sum(int(row.replace(":", " ").split()[column]) for row in rows)


class _Collections:
    """How long CPython's collector ran."""

    def __init__(self) -> None:
        self._began = 0.0
        self.count, self.total, self.last = 0, 0.0, 0.0
        self._recent: deque[float] = deque(maxlen=256)

    def __call__(self, phase: Literal["start", "stop"], info: dict[str, int]) -> None:
        if phase == "start":
            self._began = time.perf_counter()
            return
        took = time.perf_counter() - self._began
        self.count, self.total, self.last = self.count + 1, self.total + took, time.time()
        self._recent.append(took)

    def summary(self) -> Iterator[Sample]:
        """With quantiles of the latest ones."""
        ordered = sorted(self._recent) or [0.0]
        for quantile in ("0", "0.25", "0.5", "0.75", "1"):
            place = round(float(quantile) * (len(ordered) - 1))
            yield "", {"quantile": quantile}, ordered[place]
        yield "_sum", {}, self.total
        yield "_count", {}, self.count

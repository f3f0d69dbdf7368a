"""Process metrics, under the names that the Prometheus Go client uses.

The Go runtime metrics report the closest CPython equivalent: asyncio tasks for goroutines, resident
memory for the heap, and CPython's garbage collector for Go's. Metrics without an equivalent are 0.
"""

# Long lines keep the table readable, with one metric per line.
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

from services.lib.metrics import COUNTER, GAUGE, Family, Registry, Sample

_ALWAYS_ZERO = (
    "buck_hash_sys", "gc_sys", "mcache_inuse", "mcache_sys", "mspan_inuse", "mspan_sys",
    "other_sys", "heap_idle", "heap_released", "next_gc", "stack_inuse",
)  # fmt: skip
_NO_GO = "Always zero: this implementation has no Go runtime."
_KIBIBYTE = 1024
# The columns of /proc/net/dev that count bytes. Column 0 is the interface's name.
_RECEIVED_COLUMN = 1
_SENT_COLUMN = 9


def register(registry: Registry) -> None:
    """Add the process metrics to a registry."""
    start_time = time.time()
    version = {"version": platform.python_version()}
    gc_timer = _GcTimer()
    gc.callbacks.append(gc_timer)
    # fmt: off
    registry.families += (
        Family("process_cpu_seconds_total", COUNTER, "User and system CPU time used.", lambda: sum(os.times()[:2])),
        Family("process_start_time_seconds", GAUGE, "Start time of the process, in Unix seconds.", lambda: start_time),
        Family("process_network_receive_bytes_total", COUNTER, "Bytes received on all network interfaces.", lambda: _network_bytes(_RECEIVED_COLUMN)),
        Family("process_network_transmit_bytes_total", COUNTER, "Bytes sent on all network interfaces.", lambda: _network_bytes(_SENT_COLUMN)),
        Family("process_resident_memory_bytes", GAUGE, "Resident memory.", lambda: _memory("VmRSS")),
        Family("process_virtual_memory_bytes", GAUGE, "Virtual memory.", lambda: _memory("VmSize")),
        Family("process_virtual_memory_max_bytes", GAUGE, "Virtual memory limit.", lambda: _limit(resource.RLIMIT_AS)),
        Family("process_open_fds", GAUGE, "Open file descriptors.", lambda: len(os.listdir("/proc/self/fd"))),
        Family("os_fd_used", GAUGE, "Open file descriptors.", lambda: len(os.listdir("/proc/self/fd"))),
        Family("process_max_fds", GAUGE, "Limit of open file descriptors.", lambda: _limit(resource.RLIMIT_NOFILE)),
        Family("os_fd_limit", GAUGE, "Limit of open file descriptors.", lambda: _limit(resource.RLIMIT_NOFILE)),
        Family("go_info", GAUGE, "Version of Python, in place of the Go version.", lambda: [("", version, 1)]),
        Family("python_info", GAUGE, "Version of Python.", lambda: [("", version, 1)]),
        Family("go_goroutines", GAUGE, "Tasks of the event loop.", lambda: len(asyncio.all_tasks())),
        Family("go_threads", GAUGE, "Threads.", threading.active_count),
        Family("go_sched_gomaxprocs_threads", GAUGE, "CPUs available to the process.", lambda: len(os.sched_getaffinity(0))),
        Family("go_gc_duration_seconds", "summary", "Duration of garbage collections.", gc_timer.summary),
        Family("go_gc_gogc_percent", GAUGE, _NO_GO, lambda: 0),
        Family("go_gc_gomemlimit_bytes", GAUGE, "Data segment size limit.", lambda: _limit(resource.RLIMIT_DATA)),
        Family("go_memstats_alloc_bytes", GAUGE, "Anonymous resident memory.", lambda: _memory("RssAnon")),
        Family("go_memstats_heap_alloc_bytes", GAUGE, "Anonymous resident memory.", lambda: _memory("RssAnon")),
        Family("go_memstats_heap_inuse_bytes", GAUGE, "Anonymous resident memory.", lambda: _memory("RssAnon")),
        Family("go_memstats_heap_sys_bytes", GAUGE, "Data segment size.", lambda: _memory("VmData")),
        Family("go_memstats_stack_sys_bytes", GAUGE, "Memory of the main thread's stack.", lambda: _memory("VmStk")),
        Family("go_memstats_sys_bytes", GAUGE, "Virtual memory.", lambda: _memory("VmSize")),
        Family("go_memstats_heap_objects", GAUGE, "Objects tracked by the garbage collector.", lambda: sum(gc.get_count()) + gc.get_freeze_count()),
        Family("go_memstats_last_gc_time_seconds", GAUGE, "Time of the last garbage collection, in Unix seconds.", lambda: gc_timer.last),
        *(Family(f"go_memstats_{name}_bytes", GAUGE, _NO_GO, lambda: 0) for name in _ALWAYS_ZERO),
        *(Family(f"go_memstats_{name}_total", COUNTER, _NO_GO, lambda: 0) for name in ("alloc_bytes", "frees", "mallocs")),
    )
    # fmt: on


def _memory(field: str) -> int:
    """Return a memory field of proc_pid_status(5), in bytes."""
    status = Path("/proc/self/status").read_text()
    return int(status.partition(f"\n{field}:")[2].split(maxsplit=1)[0]) * _KIBIBYTE


def _limit(kind: int) -> float:
    soft, _hard = resource.getrlimit(kind)
    return soft if soft != resource.RLIM_INFINITY else 2.0**64


def _network_bytes(column: int) -> float:
    rows = Path("/proc/self/net/dev").read_text().splitlines()[2:]  # After two header lines.
    return sum(int(row.replace(":", " ").split()[column]) for row in rows)


class _GcTimer:
    """A `gc.callbacks` hook that records the duration of garbage collections."""

    def __init__(self) -> None:
        self._began = 0.0
        self.count = 0
        self.total = 0.0
        self.last = 0.0
        self._recent: deque[float] = deque(maxlen=256)

    def __call__(self, phase: Literal["start", "stop"], info: dict[str, int]) -> None:
        if phase == "start":
            self._began = time.perf_counter()
            return
        took = time.perf_counter() - self._began
        self.count = self.count + 1
        self.total = self.total + took
        self.last = time.time()
        self._recent.append(took)

    def summary(self) -> Iterator[Sample]:
        """Yield a Prometheus summary. Its quantiles cover only the most recent collections."""
        ordered = sorted(self._recent) or [0.0]
        for quantile in ("0", "0.25", "0.5", "0.75", "1"):
            position = round(float(quantile) * (len(ordered) - 1))
            yield "", {"quantile": quantile}, ordered[position]
        yield "_sum", {}, self.total
        yield "_count", {}, self.count

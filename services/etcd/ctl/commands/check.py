"""The `check perf` and `check datascale` load tests."""

from __future__ import annotations

import asyncio
import secrets
import signal
import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from types import MappingProxyType

from services.etcd.client.client import Client
from services.etcd.client.errors import EtcdError
from services.etcd.client.ops import Get
from services.etcd.ctl import settings
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.check_report import RequestStats, verdict
from services.etcd.ctl.error_text import error_message
from services.etcd.ctl.errors import CtlError, ExitCode, bad_feature, bad_input
from services.lib.http.client import Client as HttpClient
from services.lib.http.errors import HttpError
from services.lib.runtime.tasks import stop_signal
from services.lib.text.gotext import quote

CLEANUP_TIMEOUT_S = 30.0
"""The timeout of every request, and not only of those that delete the test keys."""
CONNECTIONS = 16
"""Size of the connection pool that the writers share. The test measures writes, not accept()."""
TICK_S = 0.01
"""How often `check perf` releases the writes that have become due."""
MEMORY_METRIC = "process_resident_memory_bytes"
_MAX_METRICS_BYTES = 16 << 20

_NAMES = MappingProxyType({"small": "s", "medium": "m", "large": "l", "xLarge": "xl"})


@dataclass(frozen=True, slots=True)
class PerfWorkload:
    """A `check perf` workload: total writes per second, concurrent writers, and duration."""

    rate: int
    writers: int
    seconds: int = 60


@dataclass(frozen=True, slots=True)
class ScaleWorkload:
    """A `check datascale` workload: total keys and concurrent writers."""

    keys: int
    writers: int


PERF: Mapping[str, PerfWorkload] = MappingProxyType(
    {
        "s": PerfWorkload(150, 50),
        "m": PerfWorkload(1000, 200),
        "l": PerfWorkload(8000, 500),
        "xl": PerfWorkload(15000, 1000),
    }
)
SCALE: Mapping[str, ScaleWorkload] = MappingProxyType(
    {
        "s": ScaleWorkload(10_000, 50),
        "m": ScaleWorkload(100_000, 200),
        "l": ScaleWorkload(1_000_000, 500),
        "xl": ScaleWorkload(3_000_000, 1000),
    }
)


class WriterPool:
    """A pool of tasks that write random keys under a prefix, sharing a few connections."""

    def __init__(self, clients: list[Client], prefix: bytes, sizes: tuple[int, int]) -> None:
        """Create the pool. `sizes` has the bytes of a key without its prefix, and of a value."""
        key_bytes, value_bytes = sizes
        self._clients = clients
        self._prefix = prefix
        self._key_bytes = key_bytes
        self._value = bytes(value_bytes)
        self.stats = RequestStats()

    async def write(self, queue: asyncio.Queue[int | None], index: int) -> None:
        """Write one key per item in the queue, until the item is None.

        The other items' values do not matter. `index` is this writer's number.
        """
        client = self._clients[index % len(self._clients)]
        while await queue.get() is not None:
            key = self._prefix + secrets.token_bytes(8).ljust(self._key_bytes, b"\0")
            started = time.perf_counter()
            try:
                await client.kv.put(key, self._value)
            except EtcdError as error:
                self.stats.errors[error_message(error)] += 1
            else:
                self.stats.latencies.append(time.perf_counter() - started)

    async def run(self, count: int, feed: AsyncIterator[int]) -> float:
        """Write one key per item of `feed` with `count` writers. Return the elapsed seconds."""
        queue: asyncio.Queue[int | None] = asyncio.Queue(count)
        started = time.perf_counter()
        async with asyncio.TaskGroup() as group:
            for index in range(count):
                group.create_task(self.write(queue, index))
            async for item in feed:
                await queue.put(item)
            for _ in range(count):
                await queue.put(None)
        return time.perf_counter() - started


async def perf(ctx: CommandContext) -> int:
    """Write at a fixed rate, then check throughput and latency against the thresholds."""
    load = PERF[_workload_name(ctx)]
    prefix = ctx.invocation.get_string("prefix").encode()
    async with _clients(ctx, load.writers) as clients, stop_signal([signal.SIGINT]) as stopped:
        await _must_be_empty(clients[0], prefix, "'etcdctl del --prefix {}'")
        writers = WriterPool(clients, prefix, sizes=(256, 1024))
        took = await writers.run(load.writers, _at_fixed_rate(load, stopped))
        await _clean_up(ctx, clients[0], prefix)
    lines, passed = verdict(writers.stats, took, load.rate)
    for line in lines:
        ctx.println(line)
    return ExitCode.OK if passed else ExitCode.ERROR


async def datascale(ctx: CommandContext) -> int:
    """Write a fixed number of keys and report how much the server's memory usage grew."""
    load = SCALE[_workload_name(ctx)]
    prefix = ctx.invocation.get_string("prefix").encode()
    endpoint = settings.endpoints_of(ctx.invocation)[0]
    async with _clients(ctx, load.writers) as clients, stop_signal([signal.SIGINT]) as stopped:
        await _must_be_empty(clients[0], prefix, "etcdctl del --prefix {}")
        before = await _resident_memory(ctx, endpoint, "before")
        ctx.println(
            f"Start data scale check for work load [{load.keys} key-value pairs, 1024 bytes per "
            f"key-value, {load.writers} concurrent clients]."
        )
        writers = WriterPool(clients, prefix, sizes=(512, 512))
        await writers.run(load.writers, _fixed_count(load.keys, stopped))
        after = await _resident_memory(ctx, endpoint, "after")
        await _clean_up(ctx, clients[0], prefix)
    if writers.stats.errors:
        ctx.println("\n".join(writers.stats.error_lines()))
        return ExitCode.ERROR
    ctx.println(f"PASS: Approximate system memory used : {(after - before) / 2**20:.2f} MB.")
    return ExitCode.OK


def _workload_name(ctx: CommandContext) -> str:
    requested = ctx.invocation.get_string("load")
    name = _NAMES.get(requested, requested)
    if name not in PERF:
        raise bad_feature(f"unknown load option {requested}")
    return name


@asynccontextmanager
async def _clients(ctx: CommandContext, writers: int) -> AsyncIterator[list[Client]]:
    config = replace(ctx.config(), timeout=CLEANUP_TIMEOUT_S)
    async with AsyncExitStack() as stack:
        count = min(writers, CONNECTIONS)
        yield [await stack.enter_async_context(ctx.client(config)) for _ in range(count)]


async def _at_fixed_rate(load: PerfWorkload, stopped: asyncio.Event) -> AsyncIterator[int]:
    """Yield one item per write at the workload's rate. A backlog beyond one second is dropped."""
    loop = asyncio.get_running_loop()
    started = loop.time()
    last_tick = started
    shown_seconds = 0
    backlog = 0.0
    while (now := loop.time()) < started + load.seconds and not stopped.is_set():
        backlog = min(backlog + (now - last_tick) * load.rate, float(load.rate))
        last_tick = now
        while backlog >= 1:
            backlog -= 1
            yield 0
        shown_seconds = _progress(shown_seconds, int(now - started), load.seconds)
        await asyncio.sleep(TICK_S)


async def _fixed_count(keys: int, stopped: asyncio.Event) -> AsyncIterator[int]:
    shown_percent = 0
    for index in range(keys):
        if stopped.is_set():
            return
        yield index
        shown_percent = _progress(shown_percent, index * 100 // keys, 100)


def _progress(shown: int, done: int, total: int) -> int:
    """Print the percentage done if it changed and stderr is a terminal. Return `done`."""
    if done != shown and sys.stderr.isatty():
        print(f"\r{done * 100 // total:3d} %", end="", file=sys.stderr, flush=True)
    return done


async def _must_be_empty(client: Client, prefix: bytes, command_template: str) -> None:
    if (await client.kv.do(Get(prefix, prefix=True, limit=1))).kvs:
        shown = command_template.format(prefix.decode())
        raise bad_input(f"prefix {quote(prefix)} has keys. Delete with {shown} first")


async def _clean_up(ctx: CommandContext, client: Client, prefix: bytes) -> None:
    """Delete the test keys, then compact and defragment if the flags request it."""
    try:
        deleted = await client.kv.delete(prefix, prefix=True)
    except EtcdError as error:
        ctx.println(f"FAIL: Cleanup failed during key deletion: ERROR({error_message(error)})")
        return
    if ctx.invocation.get_bool("auto-compact"):
        revision = deleted.header.revision
        ctx.println(f"Compacting with revision {revision}")
        await client.kv.compact(revision, physical=True)
        ctx.println(f"Compacted with revision {revision}")
    if ctx.invocation.get_bool("auto-defrag"):
        for endpoint in client.config.endpoints:
            shown = quote(endpoint.encode())
            ctx.println(f"Defragmenting {shown}")
            await client.maintenance.defragment(endpoint)
            ctx.println(f"Defragmented {shown}")


async def _resident_memory(ctx: CommandContext, endpoint: str, when: str) -> float:
    """Return a member's resident memory in bytes, read from its `/metrics` endpoint.

    Raises:
        CtlError: the metric cannot be read.
    """
    url = endpoint if "://" in endpoint else f"http://{endpoint}"
    loop = asyncio.get_running_loop()
    try:
        text = await loop.run_in_executor(None, _fetch, f"{url}/metrics")
        for line in text.splitlines():
            if line.startswith(f"{MEMORY_METRIC} "):
                return float(line.split()[1])
        failure = f"could not find: {MEMORY_METRIC}"
    except (HttpError, ValueError) as error:
        failure = f"fetch error: {error}"
    ctx.println(failure)
    ctx.println(f"FAIL: Could not read {MEMORY_METRIC} {when} the put operations.")
    raise CtlError(failure)


def _fetch(url: str) -> str:
    return HttpClient(CLEANUP_TIMEOUT_S).read(url, _MAX_METRICS_BYTES).decode(errors="replace")

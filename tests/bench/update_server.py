"""Measure the update server on PostgreSQL, while a limited rollout runs in one large group.

The server, the database and the load share two CPUs. Every machine registers with a real check.
"""

import asyncio
import contextlib
import itertools
import math
import os
import re
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import Any

import httpx
import uvloop

from tests.bench import update_server_proxy
from tests.bench.etcd.certificate import write_certificate
from tests.bench.update_server_load import APP_ID, GROUP, NEW, OLD, LoadError, Machines
from tests.harness.measurements import Display, Row, median_row
from tests.harness.postgres import Postgres, postgres
from tools.buildsystem.interpreter import same_python

TARGET_MACHINES = 100_000
TARGET_RATE = 3000
"""The checks per second at full load."""
RATE = 2000
"""The checks per second at which latencies are measured."""
_TLS_CPU_MS = 1.5
_P99_MS, _PAGE_MS, _MEMORY_MB = 50, 300, 250
"""Targets. This benchmark has no limits."""
_CLIENTS = 128
_START_TIMEOUT_S = 120
_REFRESH_S = 3
"""The time between two loads of a page, as in the browser."""
_APP = f"/apps/{APP_ID}"
_GROUP = f"{_APP}/groups/{GROUP}"
_SCOPE = f"app_id={APP_ID}&group_id={GROUP}"
_GROUP_PAGE = (
    _GROUP,
    f"{_GROUP}/failures",
    f"{_GROUP}/waiting",
    f"/rollouts?{_SCOPE}&limit=10",
    f"/history?{_SCOPE}",
)
"""The requests of a group's page in the web interface."""
_LIMITS = {"max_concurrent": 100, "max_per_period": 10_000}
_PLAN = {"stages": [{"percent": 10}, {"percent": 100}]}


@dataclass(frozen=True, slots=True)
class _Server:
    pid: int
    port: int
    token: str


def measure(count: int, seconds: float, base: Path, log: Callable[[str], object]) -> list[Row]:
    """Run each kind of load for `seconds` on a fleet of `count` machines. Raises StrakeError."""
    base.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        cpus = os.sched_getaffinity(0)
        os.sched_setaffinity(0, sorted(cpus)[:2])
        stack.callback(os.sched_setaffinity, 0, cpus)
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=base)))
        database = stack.enter_context(postgres(work / "postgres"))
        try:
            rows = uvloop.run(_collect(_Run(count, seconds, work, database, log).rows()))
        except ExceptionGroup as errors:
            raise LoadError(f"a check failed: {errors.exceptions[0]!r}") from errors
    if count <= TARGET_MACHINES:
        return rows
    return [replace(row, target=None) for row in rows]


async def _collect(rows: AsyncIterator[Row]) -> list[Row]:
    """Return the rows. Those for new TLS connections come first, because machines make those."""
    return sorted([row async for row in rows], key=lambda row: "TLS" not in row.name)


class _Run:
    def __init__(
        self, count: int, seconds: float, work: Path, db: Postgres, log: Callable[[str], object]
    ) -> None:
        self._count = count
        self._seconds = seconds
        self._work = work
        self._db = db
        self._log = log
        self._url = db.create_database()
        # Full load starts with the machines that the paced load leaves out.
        self._numbers = itertools.cycle(reversed(range(count)))

    async def rows(self) -> AsyncIterator[Row]:
        with self._server() as server:
            headers = {"Authorization": f"Bearer {server.token}"}
            url = f"http://127.0.0.1:{server.port}/api/v1"
            async with httpx.AsyncClient(
                base_url=url, headers=headers, timeout=120, trust_env=False
            ) as api:
                machines = Machines(server.port)
                await _create_group(api)
                self._log(f"registering {self._count} machines")
                yield await self._cost("registration", server, machines, iter(range(self._count)))
                await _call(api, "POST", f"{_GROUP}/rollouts", version=NEW, plan=_PLAN)
                async for row in self._during_rollout(server, machines, api):
                    yield row
                succeeded = (await _call(api, "GET", f"{_GROUP}/rollout"))["succeeded"]
                if not 0 < len(machines.updated) == succeeded:
                    raise LoadError(f"{len(machines.updated)} machines updated, not {succeeded}")
            peak = _megabytes([server.pid], "status", "VmHWM")
            yield Row("server's memory, peak", peak, "MB", decimals=0, target=_MEMORY_MB)
        shared = _megabytes(self._db.pids(), "smaps_rollup", "Pss")
        yield Row("PostgreSQL's memory", shared, "MB", note="default settings", decimals=0)
        size = int(self._db.sql(self._url, "SELECT pg_database_size(current_database())"))
        yield Row("database on disk", size / 1e6, "MB", decimals=0)
        async for row in self._over_tls(machines.updated):
            yield row

    async def _over_tls(self, updated: set[int]) -> AsyncIterator[Row]:
        pem, key = write_certificate(self._work)
        tls = ssl.create_default_context(cafile=pem)
        # The host's openssl.cnf may prefer P-384, which costs five times as much. Machines offer
        # X25519.
        tls.set_groups("X25519")
        with self._server(f"--tls-cert={pem}", f"--tls-key={key}") as server:
            machines = Machines(server.port, tls, keep_alive=False, updated=updated)
            yield await self._cpu_cost("check, new TLS connection", server, machines)
        with (
            self._server("--trusted-proxy=127.0.0.1") as server,
            update_server_proxy.nginx(self._work, server.port, pem, key) as proxy,
        ):
            machines = replace(machines, port=proxy.port, prefix=update_server_proxy.PATH)
            yield await self._cpu_cost(
                "check, new TLS connection to nginx", server, machines, proxy.pid
            )

    async def _during_rollout(
        self, server: _Server, machines: Machines, api: httpx.AsyncClient
    ) -> AsyncIterator[Row]:
        # A machine's first check in a rollout also stores a new state and a timeline entry.
        # Later checks mostly store only the time.
        sample = range(min(self._count, int(RATE * self._seconds)))
        pages: list[float] = []
        for name in ("first check of a rollout", "later check"):
            self._log(f"{name}: {RATE} a second")
            load = asyncio.create_task(machines.pace(itertools.cycle(sample), RATE, self._seconds))
            while not (await asyncio.wait([load], timeout=min(_REFRESH_S, self._seconds / 2)))[0]:
                pages.append(await _page_ms(api, _GROUP_PAGE))
            yield _p99(name, load.result(), _P99_MS)
        note = f"during that load; slowest {max(pages):.0f} ms"
        yield Row("a group's page", median(pages), "ms", note=note, decimals=0, target=_PAGE_MS)
        yield await self._cost("check", server, machines, target=1000 / TARGET_RATE)
        fresh = Machines(server.port, keep_alive=False, updated=machines.updated)
        yield await self._cost("check, new connection", server, fresh)
        latencies = await fresh.pace(itertools.cycle(sample), RATE, self._seconds)
        yield _p99("later check, new connection", latencies, None)
        for name, query in (("list of machines", ""), ("search for a machine", "&search=abcde")):
            times = [await _page_ms(api, [f"/machines?limit=50{query}"]) for _ in range(3)]
            yield median_row(name, times, "ms")

    async def _cost(
        self,
        name: str,
        server: _Server,
        machines: Machines,
        all_of: Iterator[int] | None = None,
        target: float | None = None,
    ) -> Row:
        """Return the time per check at full load, which is displayed as checks per second."""
        wall, cpu = await self._flood(name, {"server": server.pid}, machines, all_of)
        kind, comma, condition = name.partition(",")
        rate = Display("/s", 1000, inverse=True, name=f"{kind}s{comma}{condition}")
        return Row(
            f"time per {name}", wall, "ms", None, _cpu_note(cpu), 0, target=target, display=rate
        )

    async def _cpu_cost(
        self, name: str, server: _Server, machines: Machines, proxy: int | None = None
    ) -> Row:
        """Return the server's CPU time per check at full load."""
        processes = {"server": server.pid} | ({"nginx": proxy} if proxy else {})
        wall, cpu = await self._flood(name, processes, machines)
        own = cpu.pop("server")
        note = f"{1000 / wall:.0f} checks a second; {_cpu_note(cpu)}"
        return Row(f"server's CPU per {name}", own, "ms", None, note, 2, target=_TLS_CPU_MS)

    async def _flood(
        self,
        name: str,
        processes: dict[str, int],
        machines: Machines,
        all_of: Iterator[int] | None = None,
    ) -> tuple[float, dict[str, float]]:
        """Return the milliseconds per check at full load: of the clock, and of CPU by program."""
        self._log(f"{name}: as many as possible")

        def clocks() -> dict[str, float]:
            return {
                "wall": time.monotonic(),
                **{program: _cpu([pid]) for program, pid in processes.items()},
                "database": _cpu(self._db.pids()),
                "load": time.process_time(),
            }

        before = clocks()
        seconds = math.inf if all_of else self._seconds
        checks = await machines.flood(all_of or self._numbers, _CLIENTS, seconds)
        spent = {key: 1000 * (after - before[key]) / checks for key, after in clocks().items()}
        return spent.pop("wall"), spent

    @contextlib.contextmanager
    def _server(self, *flags: str) -> Iterator[_Server]:
        log = self._work / "server.log"
        command = [*same_python(), "-m", "services.update_server", "--listen=127.0.0.1:0", *flags]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        with log.open("wb") as output:
            process = subprocess.Popen(
                [*command, f"--database={self._url}"], stdout=output, stderr=output, env=environment
            )
        try:
            deadline = time.monotonic() + _START_TIMEOUT_S
            while not (port := re.search(r"Listening on \S+:(\d+)/", log.read_text())):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise LoadError(f"the update server did not start: {log.read_text().strip()}")
                time.sleep(0.05)
            token = re.search(r"Admin token: (\S+)", log.read_text())
            yield _Server(process.pid, int(port[1]), token[1] if token else "")
        finally:
            process.kill()
            process.wait()


async def _create_group(api: httpx.AsyncClient) -> None:
    await _call(api, "POST", "/apps", id=APP_ID, label="Benchmark")
    for version in (OLD, NEW):
        file = {"url": "https://updates.example.org/update.bin", "size": 1}
        await _call(api, "POST", f"{_APP}/packages", version=version, **file)
    await _call(api, "POST", f"{_APP}/channels", name="stable", version=OLD)
    await _call(api, "POST", f"{_APP}/groups", id=GROUP, channel="stable", policy=_LIMITS)


async def _call(api: httpx.AsyncClient, method: str, path: str, **body: object) -> Any:
    try:
        response = await api.request(method, path, json=body or None)
    except httpx.HTTPError as error:
        raise LoadError(f"{method} {path}: {error!r}") from error
    if not response.is_success:
        raise LoadError(f"{method} {path}: {response.status_code} {response.text}")
    return response.json()


async def _page_ms(api: httpx.AsyncClient, paths: Iterable[str]) -> float:
    start = time.monotonic()
    await asyncio.gather(*(_call(api, "GET", path) for path in paths))
    return 1000 * (time.monotonic() - start)


def _cpu_note(cpu: dict[str, float]) -> str:
    return "CPU ms: " + ", ".join(f"{program} {spent:.2f}" for program, spent in cpu.items())


def _p99(name: str, latencies: list[float], target: float | None) -> Row:
    note = f"at {RATE} a second; median {1000 * median(latencies):.1f} ms"
    p99 = 1000 * latencies[len(latencies) * 99 // 100]
    return Row(f"p99 of a {name}", p99, "ms", note=note, target=target)


def _cpu(pids: Iterable[int]) -> float:
    """Return the CPU seconds of processes and of their children that have exited."""
    fields = (text.rpartition(")")[2].split()[11:15] for text in _proc_files(pids, "stat"))
    return sum(int(ticks) for four in fields for ticks in four) / os.sysconf("SC_CLK_TCK")


def _megabytes(pids: Iterable[int], file: str, key: str) -> float:
    sizes = re.findall(rf"^{key}:\s+(\d+) kB", "".join(_proc_files(pids, file)), re.M)
    return sum(map(int, sizes)) * 1024 / 1e6


def _proc_files(pids: Iterable[int], name: str) -> Iterator[str]:
    for pid in pids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            yield Path(f"/proc/{pid}/{name}").read_text()

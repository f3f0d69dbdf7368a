"""Benchmarks that run on both servers and compare their results.

A throughput row holds a cost: our time per call as a percentage of the baseline's. A cost of 50 %
is displayed as "2.00 times as fast".
"""

import asyncio
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from services.lib.text.plural import counted
from tests.bench.etcd.fanout import fan_out
from tests.bench.etcd.fill import fill
from tests.bench.etcd.load import (
    V2_READ,
    V2_WRITE,
    LoadError,
    Sample,
    measure,
    resident_bytes,
    serves_v2,
)
from tests.faults.processes import LocalCluster, Member, Program, wait_healthy
from tests.faults.stubs import Stub, channel
from tests.harness.measurements import Display, Row, median_row

_MILLION = 1_000_000
_RESTART_LIMIT = 10.0
_ELECTION_SECONDS = 1.0
_AS_FAST = Display("times as fast", 100, inverse=True)
_AS_MUCH = Display("times as much", 0.01)


WATCH = "events to watches"
_PUTS = 50


@dataclass(frozen=True, slots=True)
class Case:
    """A throughput case: a request type at a given concurrency.

    `streams` is the number of concurrent requests or, for `WATCH`, of watches on one key. `factor`
    is the target throughput relative to upstream etcd, if there is one. `single_node_factor`
    replaces it in a cluster of one.
    """

    kind: str
    streams: int
    factor: float | None = None
    single_node_factor: float | None = None

    @property
    def name(self) -> str:
        """The name in the JSON output."""
        unit = "" if self.kind == WATCH else " connections" if self.is_v2 else " streams"
        return f"{self.kind}, {self.streams}{unit}"

    @property
    def label(self) -> str:
        """The name for people."""
        if self.kind == WATCH:
            return f"events to {self.streams} watches"
        return f"{self.kind}, {counted(self.streams, 'connection' if self.is_v2 else 'stream')}"

    @property
    def is_v2(self) -> bool:
        """Whether the case uses the v2 API."""
        return self.kind in (V2_READ, V2_WRITE)


CASES = (
    Case("put", 1, 1.5),
    Case("put", 16, 2.5),
    Case("put", 64, 2.5),
    Case("put", 256, 2.5),
    Case("range", 1),
    Case("range", 16),
    Case("range", 64, 1.0),
    Case("range", 256, 1.0),
    Case("serializable range", 64),
    Case("serializable range", 256),
    Case("mixed", 64),
    Case("mixed", 256),
    Case(WATCH, 1000),
    *(Case(V2_WRITE, count, 1.5, single_node_factor=1.2) for count in (1, 64, 256)),
    *(Case(V2_READ, count, 1.5) for count in (1, 64, 256)),
)


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of a throughput run."""

    h2load: tuple[str, ...]
    """The command that runs h2load."""
    seconds: int = 3
    rounds: int = 3
    cases: tuple[Case, ...] = CASES
    tls: tuple[Path, Path] | None = None
    """The server's certificate and key, if clients connect with TLS."""
    limit_from_baseline: bool = False
    """Whether the baseline's slowest round is a limit, in place of the cases' targets."""


def throughput(
    programs: tuple[Program, Program],
    members: int,
    settings: Settings,
    work: Path,
    progress: Callable[[str], None],
) -> list[Row]:
    """Run the cases on clusters of `members` nodes. `programs` is ours, then the baseline."""
    shutil.rmtree(work, ignore_errors=True)
    flags = ["--enable-v2=true", *_tls_flags(settings)]
    certificate = settings.tls[0] if settings.tls else None
    with ExitStack() as stack:
        clusters = [
            stack.enter_context(LocalCluster(p, work / p.name, members, flags, certificate))
            for p in programs
        ]
        leaders = [healthy_leader(cluster) for cluster in clusters]
        rows: list[Row] = []
        for case in settings.cases:
            if settings.tls and (case.kind == WATCH or case.is_v2):
                continue
            if case.is_v2 and not all(serves_v2(leader.client_url) for leader in leaders):
                if not settings.limit_from_baseline:
                    raise LoadError("a server does not serve the v2 API with --enable-v2")
                progress(f"skipping {case.label}: the other checkout has no v2 API")
                continue
            progress(f"{counted(members, 'node')}: {case.label}")
            results = _rounds(case, clusters, leaders, settings, work)
            rows.append(throughput_row(case, members, settings, results))
        return rows


def _tls_flags(settings: Settings) -> list[str]:
    if settings.tls is None:
        return []
    return [f"--cert-file={settings.tls[0]}", f"--key-file={settings.tls[1]}"]


def alternating(rounds: int) -> Iterator[int]:
    """Yield the indexes of the two servers for each round. They take turns to go first."""
    for number in range(rounds):
        yield from (1, 0) if number % 2 else (0, 1)


def _rounds(
    case: Case,
    clusters: Sequence[LocalCluster],
    leaders: Sequence[Member],
    settings: Settings,
    work: Path,
) -> list[list[Sample]]:
    results: list[list[Sample]] = [[] for _ in clusters]
    for at in alternating(settings.rounds):
        pids = [member.pid for member in clusters[at].members]
        results[at].append(_measure(case, leaders[at], settings, pids, work))
    return results


def _measure(case: Case, leader: Member, settings: Settings, pids: list[int], work: Path) -> Sample:
    if case.kind == WATCH:
        return fan_out(leader.endpoint, case.streams, _PUTS, pids)
    url = leader.client_url
    return measure(settings.h2load, url, case.kind, case.streams, settings.seconds, pids, work)


def throughput_row(
    case: Case, members: int, settings: Settings, results: list[list[Sample]]
) -> Row:
    """Compare the medians of our samples and the baseline's."""
    ours, baseline = (median(s.per_second for s in samples) for samples in results)
    factor = (case.single_node_factor if members == 1 else None) or case.factor
    limit = target = None
    if settings.limit_from_baseline:
        limit = round(100 * baseline / min(sample.per_second for sample in results[1]), 1)
    elif factor is not None:
        target = 100 / factor
    cpu = [median(s.cpu_us for s in samples) for samples in results]
    note = f"{ours:.0f}/s against {baseline:.0f}/s, CPU {cpu[0]:.0f} µs against {cpu[1]:.0f} µs"
    size = f"{counted(members, 'node')}{', TLS' if settings.tls else ''}"
    cost = 100 * baseline / ours
    display = replace(_AS_FAST, name=f"{size}: {case.label}")
    pairs = zip(*results, strict=True)
    repeats = tuple(100 * their.per_second / our.per_second for our, their in pairs)
    return Row(f"{size}: {case.name}", cost, "%", limit, note, 2, target, display, repeats)


def healthy_leader(cluster: LocalCluster) -> Member:
    """Wait until the cluster is healthy, and return its leader."""
    cluster.wait_healthy()
    return asyncio.run(_find_leader(cluster))


async def _find_leader(cluster: LocalCluster) -> Member:
    ids: dict[int, Member] = {}
    leader = 0
    for member in cluster.members:
        async with channel(member.endpoint, cluster.certificate) as grpc_channel:
            status = await Stub(grpc_channel).call(methods.STATUS, rpc_pb2.StatusRequest(), 10.0)
            ids[status.header.member_id] = member
            leader = status.leader
    return ids[leader]


def million_keys(
    programs: tuple[Program, Program], work: Path, progress: Callable[[str], None]
) -> list[Row]:
    """Measure memory use and restart time with a million keys that have 256-byte values."""
    shutil.rmtree(work, ignore_errors=True)
    memory: list[int] = []
    restart: list[float] = []
    for program in programs:
        progress(f"a million keys: {program.name}")
        with LocalCluster(program, work / program.name, 1) as cluster:
            cluster.wait_healthy()
            (member,) = cluster.members
            asyncio.run(fill(member.endpoint, _MILLION))
            memory.append(resident_bytes(member.pid))
            member.kill()
            started = time.monotonic()
            cluster.start(member)
            wait_healthy(member)
            restart.append(time.monotonic() - started)
    note = f"{memory[0] / 1e6:.0f} MB against {memory[1] / 1e6:.0f} MB"
    share = 100 * memory[0] / memory[1]
    return [
        Row("a million keys: memory", share, "%", 100.0, note, 2, display=_AS_MUCH),
        Row(
            "a million keys: restart after kill -9",
            restart[0],
            "s",
            _RESTART_LIMIT,
            f"{programs[1].name}: {restart[1]:.1f} s",
        ),
    ]


def leader_loss(
    programs: tuple[Program, Program], rounds: int, work: Path, progress: Callable[[str], None]
) -> list[Row]:
    """Measure the time from SIGKILL of the leader to the next acknowledged write."""
    shutil.rmtree(work, ignore_errors=True)
    results: list[list[float]] = []
    for program in programs:
        progress(f"loss of the leader: {program.name}")
        with LocalCluster(program, work / program.name, 3) as cluster:
            times: list[float] = []
            for _ in range(rounds):
                leader = healthy_leader(cluster)
                rest = [m for m in cluster.members if m is not leader]
                leader.signal(signal.SIGKILL)
                started = time.monotonic()
                asyncio.run(_first_write(rest[0].endpoint))
                times.append(time.monotonic() - started)
                leader.wait()
                cluster.start(leader)
            results.append(times)
    note = f"{programs[1].name}: {median(results[1]):.1f} s"
    return [median_row("loss of the leader", results[0], "s", 2 * _ELECTION_SECONDS, note)]


async def _first_write(endpoint: str) -> None:
    async with channel(endpoint) as grpc_channel:
        await Stub(grpc_channel).put_until_acknowledged(b"after", b"loss")

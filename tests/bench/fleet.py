"""A benchmark of fleet's scheduling throughput, with every placement committed to a real etcd.

Machines and units are synthetic, and no unit is started. Each unit is fed to the engine as if it
had just been submitted. The measurement includes committing the decisions with the registry's
transactions, through etcd's JSON gateway as in fleetd. The reported cost is the larger of the wall
time and the combined CPU time of the engine and etcd, as if they shared one CPU.

At the end of a round, two thirds of the cluster's CPU capacity is allocated.
"""

import asyncio
import resource
import shutil
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.engine import ClusterState, Decision, step
from services.fleet.engine.heap_freezer import HeapFreezer
from services.fleet.events import MachineSet, Ready, UnitSet
from services.fleet.model import FleetMachine, JobState, Requirements, Resources, Unit
from services.fleet.registry import Registry
from services.fleet.registry.gateway import GatewayStore
from tests.bench.etcd.load import cpu_seconds
from tests.faults.processes import LocalCluster, from_work_tree
from tests.harness.measurements import AS_LONG, Display, Row
from tests.simulators.fleet.faults import Scenario

GB = 1 << 30
BATCH = 480
"""The number of placements per commit. The next batch is scheduled while a commit is in flight."""
YIELD_EVERY = 40
"""The number of units after which the loop yields, so that the pending commit can progress."""
PARTITIONS = 1000
TENTHS = 10
ROUNDS = 5
"""A tenth of a round takes about a second and is noisy, so the median of several rounds is used."""
MAX_MEMORY = 1.6e9
MAX_SLOWDOWN = 1.25
"""The maximum ratio between the CPU time of the last tenth of a round and that of the first."""

UNIT_FILE = "[Service]\nExecStart=/usr/bin/true\n"


@dataclass(frozen=True, slots=True)
class ClusterSize:
    """A cluster size and its target throughput in placements per second."""

    machines: int
    units: int
    target_rate: int


SIZES = (ClusterSize(6_100, 61_000, 1_500), ClusterSize(10_000, 100_000, 6_000))


@dataclass(frozen=True, slots=True)
class Measurement:
    """The result of one round.

    `engine`, `etcd` and `tenths` are CPU seconds; `memory` is peak RSS.
    """

    placed: int
    wall: float
    engine: float
    etcd: float
    tenths: tuple[float, ...]
    memory: int

    @property
    def cost(self) -> float:
        """The larger of the wall time and the combined CPU time."""
        return max(self.engine + self.etcd, self.wall)


def benchmark_placements(
    sizes: tuple[ClusterSize, ...], work: Path, progress: Callable[[str], None]
) -> list[Row]:
    """Benchmark each size and return the report rows. The directory `work` is deleted.

    Raises ClusterError or StoreError.
    """
    result: list[Row] = []
    for size in sizes:
        rounds = []
        for index in range(1, ROUNDS + 1):
            progress(f"{size.units} units on {size.machines} machines, round {index} of {ROUNDS}")
            rounds.append(_round(size, work))
        result += _rows(size, rounds)
    shutil.rmtree(work, ignore_errors=True)
    return result


def _round(size: ClusterSize, work: Path) -> Measurement:
    shutil.rmtree(work, ignore_errors=True)
    cluster = ClusterState()
    with LocalCluster(from_work_tree(), work, 1) as etcd, HeapFreezer(cluster) as freezer:
        etcd.wait_healthy()
        (member,) = etcd.members
        return asyncio.run(_measure(size, cluster, freezer, member.client_url, member.pid))


def simulate_partitions(progress: Callable[[str], None]) -> Row:
    """Simulate network partitions and return a row with the number of invariant violations.

    A violation is a healthy unit that stops, a single writer that runs twice, or a cluster that
    does not converge.
    """
    progress(f"{PARTITIONS} network partitions, mixed with crashes and unit updates")
    count = 0
    seed = 0
    violations: list[str] = []
    while count < PARTITIONS:
        scenario = Scenario(seed)
        scenario.play(60)
        violations += [
            f"seed {seed}: {violation}"
            for violation in (*scenario.convergence_errors(), *scenario.world.violations)
        ]
        count = count + scenario.partitions
        seed = seed + 1
    name = f"{count} simulated partitions: violations"
    return Row(name, len(violations), "", 0, "".join(violations[:1]), decimals=0)


def _rows(size: ClusterSize, rounds: Sequence[Measurement]) -> list[Row]:
    """Report the round with the median cost, and for each tenth the median over all rounds."""
    median = sorted(rounds, key=lambda each: each.cost)[len(rounds) // 2]
    tenths = list(map(statistics.median, zip(*(each.tenths for each in rounds), strict=True)))
    name = f"{size.machines} machines, {size.units} units"
    cpu_time = median.engine + median.etcd
    note = (
        f"{median.placed} placed, {median.placed / cpu_time:.0f} per CPU second, "
        f"{median.placed / median.wall:.0f} per wall second; "
        f"engine {median.engine / median.placed * 1e6:.0f} µs, "
        f"etcd {median.etcd / median.placed * 1e6:.0f} µs"
    )
    slowdown = tenths[-1] / tenths[0]
    by_tenth = " ".join(f"{tenth * TENTHS / size.units * 1e6:.0f}" for tenth in tenths)
    return [
        Row(
            f"{name}: per placement",
            median.cost / median.placed * 1e6,
            "µs",
            note=note,
            decimals=0,
            target=1e6 / size.target_rate,
            display=Display("/s", 1e6, inverse=True, name=f"{name}: placements"),
            repeats=tuple(run.cost / run.placed * 1e6 for run in rounds),
        ),
        Row(
            f"{name}: last tenth vs. first",
            100 * slowdown,
            "%",
            100 * MAX_SLOWDOWN,
            f"µs by tenth: {by_tenth}",
            decimals=2,
            display=replace(AS_LONG, scale=0.01),
        ),
        Row(f"{name}: memory", rounds[-1].memory / 1e6, "MB", MAX_MEMORY / 1e6),
    ]


async def _measure(
    size: ClusterSize, cluster: ClusterState, freezer: HeapFreezer, url: str, pid: int
) -> Measurement:
    for machine in machines(size.machines):
        step(cluster, MachineSet(machine))
        freezer.maybe_freeze()
    step(cluster, Ready())
    with closing(GatewayClient(GatewayConfig((url,), request_timeout=60.0))) as client:
        registry = Registry(GatewayStore(client))
        await registry.open()
        placed = 0
        tenths = []
        etcd = cpu_seconds(pid)
        engine = time.process_time()
        began = time.monotonic()
        mark = etcd + engine
        writing: asyncio.Task[object] | None = None
        decisions: list[Decision] = []
        for index, unit in enumerate(units(size.units), 1):
            decisions += step(cluster, UnitSet(unit))
            freezer.maybe_freeze()
            last = index % (size.units // TENTHS) == 0
            if len(decisions) >= BATCH or last:
                if writing is not None:
                    await writing
                placed += len(decisions)
                writing = asyncio.create_task(registry.write(decisions))
                decisions = []
            if index % YIELD_EVERY == 0:
                await asyncio.sleep(0)
            if last and writing is not None:
                await writing
                now = cpu_seconds(pid) + time.process_time()
                tenths.append(now - mark)
                mark = now
        return Measurement(
            placed,
            time.monotonic() - began,
            time.process_time() - engine,
            cpu_seconds(pid) - etcd,
            tuple(tenths),
            resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024,
        )


def machines(count: int) -> Iterator[FleetMachine]:
    """Generate machines across racks and zones. Half of them have SSDs."""
    for index in range(count):
        metadata = {
            "zone": f"z{index % 8}",
            "rack": f"r{index % 100}",
            "disk": ("ssd", "hdd")[index % 2],
        }
        capacity = Resources(cpu=5, memory=10 * GB)
        yield FleetMachine(f"{index:032x}", f"10.0.{index >> 8}.{index & 255}", metadata, capacity)


def units(count: int) -> Iterator[Unit]:
    """Generate instances of 40 templates in round-robin order. Most templates have constraints."""
    templates = [_requirements(index) for index in range(40)]
    for index in range(count):
        kind = index % len(templates)
        name = f"app{kind}@{index}.service"
        yield Unit(name, UNIT_FILE, JobState.LAUNCHED, templates[kind])


def _requirements(index: int) -> Requirements:
    metadata = {}
    if index % 2:
        metadata["disk"] = frozenset({"ssd"})
    if index % 6 == 0:
        metadata["zone"] = frozenset(f"z{(index + offset) % 8}" for offset in range(3))
    return Requirements(
        metadata=metadata,
        conflicts=(f"app{index}@*",) if index % 5 == 0 else (),
        resources=Resources(cpu=(1 + index % 4) / 8, memory=index % 5 * GB // 4),
        spread="zone" if index % 7 == 0 else "",
        pack=index % 11 == 0,
    )

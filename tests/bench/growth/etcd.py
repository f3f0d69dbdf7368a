"""Run the scenarios on our server and on upstream's, at both sizes, and compare their costs."""

import asyncio
import shutil
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from services.lib.runtime import launcher
from tests.bench.growth import key_jobs, other_jobs
from tests.bench.growth.meter import Cost, Meter, attach
from tests.bench.growth.ratios import FACTOR, growth_rows, ratio, worst_first
from tests.faults.processes import LocalCluster, Program
from tests.harness.measurements import AS_LONG, Row

SCENARIOS: Mapping[str, Callable[[Meter, int], Awaitable[None]]] = {
    **{name: partial(key_jobs.scenario, shape) for name, shape in key_jobs.SHAPES.items()},
    **other_jobs.SCENARIOS,
}
_FLAGS = ("--enable-v2=true", "--bcrypt-cost=4", "--strict-reconfig-check=false")
_TARGETS = {"etcdctl snapshot restore": 1.5, "start of etcdctl get": 4.0}
"""The jobs that may cost more than upstream's."""
_TOLERATED_STALL_S = 0.1


@dataclass(frozen=True, slots=True)
class Outcome:
    """The costs of a scenario's jobs, and the server's peak memory in MB."""

    costs: Mapping[str, Cost]
    memory: float


def measure(
    programs: tuple[Program, Program],
    scenarios: Iterable[str],
    size: int,
    work: Path,
    progress: Callable[[str], None],
) -> list[Row]:
    """Compare our server, the first of `programs`, with upstream's. `size` is the usual one.

    Raises:
        LoadError, AioRpcError, ProgramError, ScenarioError: a job failed.
    """
    rows: list[Row] = []
    for name in scenarios:
        progress(f"etcd: {name}")
        usual, large = (
            [play(program, name, count, work) for program in programs]
            for count in (size, FACTOR * size)
        )
        rows += _rows(name, usual, large)
    return worst_first(rows)


def play(program: Program, scenario: str, size: int, work: Path) -> Outcome:
    """Run one scenario on a new member in the directory `work`, which is deleted afterwards."""

    async def run(cluster: LocalCluster) -> Outcome:
        async with attach(cluster, _etcdctl(program)) as meter:
            await SCENARIOS[scenario](meter, size)
        return Outcome(meter.costs, meter.peak_memory)

    shutil.rmtree(work, ignore_errors=True)
    with LocalCluster(program, work, 1, _FLAGS) as cluster:
        cluster.wait_healthy()
        outcome = asyncio.run(run(cluster))
    shutil.rmtree(work)
    return outcome


def _etcdctl(program: Program) -> tuple[str, ...]:
    if program.is_upstream:
        return (f"{program.argv[0]}ctl",)
    return (*program.argv[:-1], launcher.__name__, "services.etcd.ctl")


def _rows(scenario: str, usual: list[Outcome], large: list[Outcome]) -> list[Row]:
    """Each list has our outcome, and then upstream's."""
    ours, theirs = large
    rows = []
    for job, cost in ours.costs.items():
        times = [f"{1000 * outcome.costs[job].cpu:.0f}" for outcome in (*usual, *large)]
        note = "CPU {} ms against {}; at ten times the size, {} against {}".format(*times)
        value = ratio(cost.cpu, theirs.costs[job].cpu)
        target = _TARGETS.get(job, 1.0)
        name = f"{scenario}: {job}, beside etcd"
        rows.append(Row(name, value, "times", note=note, target=target, display=AS_LONG))
    cpu = [
        {f"{scenario}: {job}": cost.cpu for job, cost in outcome.costs.items()}
        for outcome in (usual[0], ours)
    ]
    growth = growth_rows(*cpu)
    rows += [growth[0], *(row for row in growth[1:] if not row.target_met)]
    note = f"{usual[0].memory:.0f} MB at the usual size"
    name = f"{scenario}: peak memory"
    rows.append(Row(name, ours.memory, "MB", note=note, decimals=0, target=round(theirs.memory)))
    return [*rows, *_stall_rows(scenario, ours, theirs)]


def _stall_rows(scenario: str, ours: Outcome, theirs: Outcome) -> list[Row]:
    """Return the worst stall, and all others that are longer than upstream's and than 100 ms."""
    rows = [
        Row(
            f"{scenario}: {job}: longest stall",
            1000 * cost.stall,
            "ms",
            note=f"etcd: {1000 * theirs.costs[job].stall:.0f} ms",
            decimals=0,
            target=round(1000 * max(theirs.costs[job].stall, _TOLERATED_STALL_S)),
        )
        for job, cost in ours.costs.items()
    ]
    worst, *others = worst_first(rows)
    return [worst, *(row for row in others if not row.target_met)]

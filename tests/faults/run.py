"""A fault injection test: start a cluster, run clients and the nemesis, and check the results."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.faults import namespaces
from tests.faults.history import Kind, Outcome, save
from tests.faults.indeterminate import resolve
from tests.faults.linearizability import Violation, check
from tests.faults.nemesis import Nemesis
from tests.faults.processes import LocalCluster, Program
from tests.faults.stubs import Stub, channel
from tests.faults.workload import PREFIX, Recorder, WatchLog, Worker, watch, watch_v2
from tests.harness.scenario import ScenarioError
from tests.harness.scenario.waiting import wait_until_async

_HEAL_SECONDS = 120.0
_SETTLE_SECONDS = 60.0
_LAST_KEY = PREFIX + "end"


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a test. Times are in seconds."""

    seconds: float
    directory: Path
    seed: int = 1
    members: int = 3
    clients: int = 8
    keys: int = 4
    pause: float = 0.005
    fault_seconds: float = 3.0
    faults: frozenset[str] = frozenset()
    """The names of the faults to inject. Empty means all available faults."""
    flags: tuple[str, ...] = ("--snapshot-count=2000",)


@dataclass(slots=True)
class Report:
    """The results of a test."""

    operations: int = 0
    writes: int = 0
    indeterminate: int = 0
    events: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    violations: list[Violation] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    @property
    def passed(self) -> bool:
        """Whether the test found no linearizability violations and no other problems."""
        return not self.violations and not self.problems

    def lines(self) -> list[str]:
        """Format the report as lines of text."""
        faults = ", ".join(f"{name} {count}" for name, count in sorted(self.faults.items()))
        return [
            f"operations    {self.operations} ({self.writes} acknowledged writes)",
            f"indeterminate {self.indeterminate}",
            f"watch events  {self.events}",
            f"faults        {faults or 'none'}",
            *(f"violation     key {v.key}: {v.message}" for v in self.violations),
            *(f"problem       {problem}" for problem in self.problems),
            "passed" if self.passed else "FAILED",
        ]


def torture(program: Program, plan: Plan, progress: Callable[[str], None]) -> Report:
    """Run a test and return its report. `progress` receives progress messages.

    Raises:
        ScenarioError: the cluster did not start or recover, or the plan names an unavailable fault.
    """
    cluster = LocalCluster(program, plan.directory, plan.members, ("--enable-v2", *plan.flags))
    with ExitStack() as stack:
        if namespaces.available():
            stack.enter_context(namespaces.per_member(cluster.members))
        else:
            progress("network namespaces are not available: skipping network partitions")
        stack.enter_context(cluster)
        cluster.wait_healthy()
        return asyncio.run(_run(cluster, plan, progress))


async def _run(cluster: LocalCluster, plan: Plan, progress: Callable[[str], None]) -> Report:
    recorder, watch_log, stop = Recorder(), WatchLog(), asyncio.Event()
    nemesis = Nemesis(cluster, Random(plan.seed), plan.fault_seconds)
    available = set(nemesis.faults())
    unknown = sorted(plan.faults - available)
    if unknown:
        raise ScenarioError(
            f"unknown or unavailable fault: {', '.join(unknown)}",
            f"available faults: {', '.join(sorted(available))}",
        )
    enabled = set(plan.faults) or available
    workers = [
        asyncio.create_task(
            Worker(n, cluster.endpoints, plan.keys, recorder, plan.seed).run(stop, plan.pause)
        )
        for n in range(plan.clients)
    ]
    stop_watching = asyncio.Event()
    v2_log = WatchLog()
    watchers = asyncio.gather(
        watch(cluster.endpoints, watch_log, stop_watching),
        watch_v2(cluster.endpoints, v2_log, stop_watching),
    )
    nemesis_task = asyncio.create_task(nemesis.run(stop, enabled))
    until = time.monotonic() + plan.seconds
    while time.monotonic() < until and not nemesis_task.done():
        await asyncio.sleep(min(10.0, max(0.1, until - time.monotonic())))
        progress(f"{len(recorder.history)} operations, {sum(nemesis.counts.values())} faults")
    stop.set()
    await nemesis_task
    await asyncio.gather(*workers)
    await asyncio.to_thread(cluster.wait_healthy, _HEAL_SECONDS)
    report = Report(
        operations=len(recorder.history),
        writes=recorder.writes,
        indeterminate=recorder.indeterminate,
        faults=nemesis.counts,
        problems=list(nemesis.problems),
    )
    revision = await _write_last_key(cluster.endpoints[0])
    await _compare_members(cluster.endpoints, report)
    for each in (watch_log, v2_log):
        await _wait_for_events(each, revision, report)
    stop_watching.set()
    await watchers
    events, v2_events = (
        {at: event for at, event in each.events.items() if at < revision}
        for each in (watch_log, v2_log)
    )
    report.events = len(events)
    _check_events(recorder, watch_log, report)
    report.problems += v2_log.problems
    if v2_events != events:
        report.problems.append("the v2 watcher and the v3 watcher received different events")
    save(plan.directory / "history.jsonl", recorder.history)
    progress("checking the history")
    history, unexplained = resolve(recorder.history, events)
    report.problems += [f"no request explains revision {at}" for at in unexplained]
    report.violations = check(history)
    return report


async def _write_last_key(endpoint: str) -> int:
    """Write a key that tells the watchers where the test ends, and return its revision."""
    async with channel(endpoint) as grpc_channel:
        stub = Stub(grpc_channel)
        await asyncio.wait_for(stub.put_until_acknowledged(_LAST_KEY.encode(), b""), _HEAL_SECONDS)
        request = rpc_pb2.RangeRequest(key=_LAST_KEY.encode(), serializable=True)
        return (await stub.call(methods.RANGE, request, _SETTLE_SECONDS)).kvs[0].create_revision


async def _compare_members(endpoints: Sequence[str], report: Report) -> None:
    """Wait until all members have the same revision and KV hash."""
    found: list[tuple[int, int]] = []

    async def agree() -> bool:
        found[:] = [await _state(endpoint) for endpoint in endpoints]
        return len(set(found)) == 1

    try:
        await wait_until_async(agree, "the members agree", _SETTLE_SECONDS, interval=0.2)
    except ScenarioError:
        report.problems.append(f"members differ in (revision, hash): {found}")


async def _state(endpoint: str) -> tuple[int, int]:
    """Return a member's revision and KV hash, or (-1, -1) if a request fails."""
    async with channel(endpoint) as grpc_channel:
        stub = Stub(grpc_channel)
        request = rpc_pb2.RangeRequest(key=PREFIX.encode(), serializable=True)
        try:
            revision = (await stub.call(methods.RANGE, request, 5.0)).header.revision
            hash_request = rpc_pb2.HashKVRequest(revision=revision)
            hashed = await stub.call(methods.HASH_KV, hash_request, 20.0)
        except grpc.aio.AioRpcError:
            return -1, -1
        return revision, hashed.hash


async def _wait_for_events(watch_log: WatchLog, revision: int, report: Report) -> None:
    async def has_all() -> bool:
        return watch_log.last >= revision

    try:
        await wait_until_async(has_all, "the watcher has all events", _SETTLE_SECONDS, interval=0.1)
    except ScenarioError:
        report.problems.append(f"the watcher reached only revision {watch_log.last} of {revision}")


def _check_events(recorder: Recorder, watch_log: WatchLog, report: Report) -> None:
    """Check that the watcher received every acknowledged write, at the right revision."""
    report.problems += watch_log.problems
    missing = 0
    for operation in recorder.history:
        if operation.kind is Kind.READ or operation.outcome is not Outcome.OK:
            continue
        if watch_log.events.get(operation.revision) != (operation.key, operation.value):
            missing += 1
    if missing:
        report.problems.append(f"{missing} acknowledged writes did not reach the watcher")

"""A fault injection test: start a cluster, run clients and the nemesis, and check the results."""

import asyncio
import os
import shutil
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from services.lib.certificates import pki
from services.lib.runtime import tasks
from tests.faults import namespaces, shifted_clock, volatile_disks
from tests.faults.clients import Clients
from tests.faults.inject.injection import Testbed, retry
from tests.faults.nemesis import FAULTS, Needs, Nemesis
from tests.faults.processes import LocalCluster, Program, prepare, traceable
from tests.faults.stubs import Stub, channel
from tests.faults.workload import PREFIX
from tests.harness.scenario import ScenarioError

_LAST_KEY = f"{PREFIX}end".encode()
_OUR_FLAGS = ("--enable-v2", "--experimental-snapshot-catchup-entries=200")
"""With the second, a member that has been away often needs a snapshot."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a test."""

    seconds: float
    directory: Path
    seed: int = 1
    members: int = 3
    clients: int = 8
    faults: frozenset[str] = frozenset()
    """The names of the faults to inject. Empty means all available faults."""
    flags: tuple[str, ...] = ()
    tls: bool = False
    other_release: Program | None = None
    """What every second member runs at first."""


@dataclass(frozen=True, slots=True)
class Report:
    """The results of a test."""

    seed: int
    counts: Mapping[str, int]
    faults: Mapping[str, int]
    violations: Collection[str]

    @property
    def passed(self) -> bool:
        return not self.violations

    def lines(self) -> list[str]:
        """Format the report as lines of text."""
        faults = ", ".join(f"{name} {count}" for name, count in sorted(self.faults.items()))
        rows = [
            ("seed", self.seed),
            *self.counts.items(),
            ("faults", faults or "none"),
            *(("violation", violation) for violation in self.violations),
        ]
        return [
            *(f"{name:<23}{value}" for name, value in rows),
            "passed" if self.passed else "FAILED",
        ]


def torture(program: Program, plan: Plan, progress: Callable[[str], None]) -> Report:
    """Run a test and return its report. `progress` receives progress messages.

    Raises:
        ScenarioError: the cluster did not start, or the plan names an unavailable fault.
    """
    progress(f"seed {plan.seed}")
    has_namespaces = namespaces.available()
    has_disks = has_namespaces and volatile_disks.available()
    plan = replace(plan, faults=_choose_faults(program, plan, has_namespaces, progress))
    progress("preparing the servers")
    prepare(program)
    if plan.other_release:
        prepare(plan.other_release)
    cluster = _new_cluster(program, plan)
    with ExitStack() as stack:
        if has_disks:
            stack.enter_context(volatile_disks.per_member(cluster.members))
        else:
            progress("without root and loop devices, a power cut keeps unsynced data")
        if has_namespaces:
            stack.enter_context(namespaces.per_member(cluster.members))
        stack.enter_context(cluster)
        cluster.wait_healthy()
        return asyncio.run(_run(cluster, plan, has_disks, progress))


def _choose_faults(
    program: Program, plan: Plan, has_namespaces: bool, progress: Callable[[str], None]
) -> frozenset[str]:
    is_met = {
        Needs.NOTHING: True,
        Needs.NAMESPACES: has_namespaces,
        Needs.TRAFFIC_CONTROL: has_namespaces and bool(shutil.which("tc")),
        Needs.STRACE: bool(shutil.which("strace")),
        Needs.OUR_SERVER: not program.is_upstream and plan.other_release is None,
        Needs.OTHER_RELEASE: plan.other_release is not None,
    }
    available = frozenset(name for name, fault in FAULTS.items() if is_met[fault.needs])
    if unknown := sorted(plan.faults - available):
        raise ScenarioError(
            f"unknown or unavailable fault: {', '.join(unknown)}",
            f"available faults: {', '.join(sorted(available))}",
        )
    if not plan.faults:
        progress(f"not available in this run: {', '.join(sorted(FAULTS.keys() - available))}")
    return plan.faults or available


def _new_cluster(program: Program, plan: Plan) -> LocalCluster:
    site = plan.directory / "site"
    site.mkdir(parents=True, exist_ok=True)
    flags = ["--snapshot-count=500"]
    if not program.is_upstream:
        flags += _OUR_FLAGS
        shutil.copy(shifted_clock.__file__, site / "sitecustomize.py")
        path = os.pathsep.join((str(site), program.env.get("PYTHONPATH", "")))
        program = replace(program, env={**program.env, "PYTHONPATH": path})
    certificate = None
    if plan.tls:
        certificate, key = _new_certificate(plan)
        flags += (f"--cert-file={certificate}", f"--key-file={key}", "--peer-client-cert-auth")
        flags += (f"--peer-cert-file={certificate}", f"--peer-key-file={key}")
        flags.append(f"--peer-trusted-ca-file={certificate}")
    flags += plan.flags
    scheme = "https" if plan.tls else "http"
    cluster = LocalCluster(
        traceable(program), plan.directory, plan.members, flags, certificate, scheme
    )
    for member in cluster.members:
        shifted_clock.set_offset(member.data_dir, 0)
    for member in cluster.members[::2]:
        member.program = plan.other_release
    return cluster


def _new_certificate(plan: Plan) -> tuple[Path, Path]:
    """Write a self-signed certificate for all members, and its key."""
    certificate = plan.directory / "member.crt"
    key = plan.directory / "member.key"
    key.write_text(pki.new_key())
    hosts = ("127.0.0.1", *map(namespaces.address, range(1, plan.members + 1)))
    validity = time.time() - 60, time.time() + plan.seconds + 86400
    signer = pki.load_key(key.read_text())
    certificate.write_text(
        pki.issue("member", signer, *validity, hosts=hosts, server=True, client=True)
    )
    return certificate, key


async def _run(
    cluster: LocalCluster, plan: Plan, has_disks: bool, progress: Callable[[str], None]
) -> Report:
    async with AsyncExitStack() as stack:
        stubs = {}
        for member in cluster.members:
            opened = await stack.enter_async_context(channel(member.endpoint, cluster.certificate))
            stubs[member.name] = Stub(opened)
        clients = Clients(cluster, list(stubs.values()))
        stop = asyncio.Event()
        stack.callback(clients.save, plan.directory)
        bed = Testbed(
            cluster, stubs, has_disks, plan.other_release, clients.watched, clients.renewed_at
        )
        nemesis = Nemesis(bed, plan.faults, plan.seed, progress)

        async def inject() -> None:
            until = time.monotonic() + plan.seconds
            while time.monotonic() < until:
                await nemesis.run_round()
            await asyncio.sleep(2)  # The clients see what the last fault has left.
            stop.set()

        await stack.enter_async_context(tasks.running(*clients.watchers()))
        try:
            await tasks.until_first_error(
                inject(), *clients.workloads(plan.clients, plan.seed, stop)
            )
            progress("checking the history")
            violations = list(clients.violations(await _settle(bed, clients)))
        except ScenarioError as error:
            violations = [error.message]
    counts = clients.counts()
    violations += (f"the test had no {name}" for name, count in counts.items() if not count)
    counts["indeterminate writes"] = clients.indeterminate
    return Report(plan.seed, counts, nemesis.counts, violations)


async def _settle(bed: Testbed, clients: Clients) -> int:
    """Write a last key, wait until members and watchers have it, and return its revision."""
    members = bed.cluster.members
    end = 0

    async def is_written() -> bool:
        nonlocal end
        await bed.call(members[0], methods.PUT, rpc_pb2.PutRequest(key=_LAST_KEY, value=b"end"))
        found = await bed.call(members[0], methods.RANGE, rpc_pb2.RangeRequest(key=_LAST_KEY))
        end = found.kvs[0].create_revision
        return True

    async def is_watched() -> bool:
        return clients.watched() >= end and clients.leases_have_ended()

    async def members_agree() -> bool:
        found = [
            await bed.call(member, methods.HASH_KV, rpc_pb2.HashKVRequest()) for member in members
        ]
        return len({(hashed.header.revision, hashed.hash) for hashed in found}) == 1

    await retry(is_written, "the cluster takes a write")
    with suppress(ScenarioError):  # The checks name what is missing.
        await retry(is_watched, "the watchers have all events")
    await retry(members_agree, "all members have the same revision and hash")
    return end

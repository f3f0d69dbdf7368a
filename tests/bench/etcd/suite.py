"""The entry point of `./strake bench etcd`. Upstream etcd comes from the `peers` package set."""

import shutil
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from tests.bench.etcd import proxy
from tests.bench.etcd.certificate import write_certificate
from tests.bench.etcd.compare import CASES, Settings, leader_loss, million_keys, throughput
from tests.bench.etcd.image import from_image
from tests.bench.etcd.kubernetes import Workload
from tests.bench.etcd.real_clients import RealClients
from tests.faults.processes import Program, from_checkout, from_work_tree, upstream
from tests.harness.measurements import Row
from tests.harness.programs import package_tree
from tools.vm.programs import Programs


@dataclass(frozen=True, slots=True)
class Suite:
    """The selection of benchmarks to run, and their duration."""

    seconds: int = 3
    rounds: int = 3
    sizes: tuple[int, ...] = (1, 3)
    streams: frozenset[int] = frozenset()
    """The stream counts to run. Empty means all."""
    targets_only: bool = False
    """Whether to leave out the throughput cases that have no target."""
    tls: bool = True
    million_keys: bool = True
    leader_loss: bool = True
    proxy: bool = True
    kubernetes: bool = True


@dataclass(frozen=True, slots=True)
class Image:
    """Compare the etcd in an image's root.tar with upstream etcd."""

    archive: Path


@dataclass(frozen=True, slots=True)
class Checkout:
    """Compare this checkout with another one. Each runs its server with `./strake run`."""

    other: Path


def run(
    suite: Suite, subject: Image | Checkout, work: Path, progress: Callable[[str], None]
) -> list[Row]:
    """Run the selected benchmarks. The directory `work` is deleted before and after the run.

    Raises:
        LoadError: a measurement failed.
        ClusterError: a cluster did not become healthy.
        DebianError: the `peers` packages could not be installed.
        ProgramError: h2load failed.
    """
    tree = package_tree("peers")
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    programs = _programs(subject, tree, work)
    cases = tuple(
        case
        for case in CASES
        if (not suite.streams or case.streams in suite.streams)
        and (case.factor or not suite.targets_only)
    )
    settings = Settings(
        Programs(tree).argv("h2load"),
        suite.seconds,
        suite.rounds,
        cases,
        limit_from_baseline=isinstance(subject, Checkout),
    )
    rows: list[Row] = []
    if suite.kubernetes:
        real_clients = RealClients(programs, settings, work / "real-clients", progress)
        workload = Workload()
        rows += [real_clients.mixed(size, workload) for size in suite.sizes]
        rows += real_clients.single_requests(workload.objects)
        rows += real_clients.writes_during_lists()
    for size in suite.sizes:
        rows += throughput(programs, size, settings, work / "throughput", progress)
    if suite.tls:
        settings = replace(settings, tls=write_certificate(work))
        rows += throughput(programs, 1, settings, work / "tls", progress)
    if suite.proxy:
        rows += proxy.rows(programs, work / "proxy", progress)
    if suite.leader_loss:
        rows += leader_loss(programs, suite.rounds, work / "loss", progress)
    if suite.million_keys:
        rows += million_keys(programs, work / "million", progress)
    shutil.rmtree(work, ignore_errors=True)
    return rows


def _programs(subject: Image | Checkout, peers: Path, work: Path) -> tuple[Program, Program]:
    if isinstance(subject, Checkout):
        return from_work_tree(), from_checkout(subject.other)
    return from_image(subject.archive, work / "image"), upstream(peers)

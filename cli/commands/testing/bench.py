"""`./strake bench`: run benchmarks and print the results next to their limits and targets.

Each result is a `Row`. Three helpers set up what a benchmark needs: `activate` makes the generated
protobuf modules importable, `prepare` compiles etcd's modules into the cache, and `containers`
builds the root file system and returns a lab backend that runs it in namespaces.
"""

__lazy_modules__ = [
    "cli.builds",
    "cli.caches.compiled",
    "cli.caches.protos",
    "cli.commands.testing.try_setup",
    "cli.machines",
    "cli.options.release_options",
    "release.contents.artifacts",
    "release.source_tree.git",
    "tests.bench",
    "tests.bench.etcd",
    "tests.bench.etcd.image",
    "tests.bench.fleet",
    "tests.bench.growth",
    "tests.bench.updates",
    "tests.clusters",
    "tests.faults.processes",
    "tests.harness.programs",
    "tools.debian",
    "tools.lab",
    "tools.vm",
]

import json
import os
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import click

from cli.builds import IMAGE, image_dir, image_target, product_target, run_build
from cli.caches.compiled import prepare
from cli.caches.protos import activate
from cli.commands.testing.try_setup import containers
from cli.groups import SubcommandGroup
from cli.machines import vm_programs
from cli.options.architectures import FLAVOR
from cli.options.release_options import open_keys, pinned_root
from cli.paths import CallerPath, assembled_product
from cli.progress.builds import log
from release.contents.artifacts import DEFAULT_BRAND
from release.source_tree.git import WorkTree
from services.lib.release import flavors
from tests.bench import boot as vm_bench
from tests.bench import builds, edit_loop, features, results
from tests.bench import cluster as cluster_bench
from tests.bench import container_build as build_bench
from tests.bench import containers as gear_bench
from tests.bench import first_boot as first_boot_bench
from tests.bench import selinux as selinux_bench
from tests.bench import update_server as server_bench
from tests.bench.etcd import suite as etcd_bench
from tests.bench.etcd.image import from_image
from tests.bench.fleet import SIZES, ClusterSize, benchmark_placements, simulate_partitions
from tests.bench.growth import commands as command_growth
from tests.bench.growth import etcd as etcd_growth
from tests.bench.updates import suite as update_bench
from tests.clusters import cluster
from tests.faults.processes import upstream
from tests.harness.measurements import Row, table
from tests.harness.programs import package_tree
from tools.debian import commands, lock
from tools.lab import Lab
from tools.vm import Image
from tools.workspace import cache_dir, repo_root, store_dir

_UPDATE_PARTS = ("size", "download")
"""The parts of `bench update` that can run alone. Only these are measured for the metal flavor."""


def _note_record(context: click.Context, _: click.Parameter, given: bool) -> None:
    """Keep the value of --record in the context, where `_record` finds it."""
    if given:
        results.load(repo_root() / results.FILE)  # Reject a damaged file before the slow part.
    context.meta["record"] = given


_record_option = click.option(
    "--record",
    is_flag=True,
    expose_value=False,
    callback=_note_record,
    help="Store the results, with the command and the host, in tests/bench/results.json.",
)
_earlier_clone_option = click.option(
    "--beside",
    "earlier",
    metavar="DIR",
    type=CallerPath(exists=True, file_okay=False),
    help="Also measure this earlier clone, with caches of its own.",
)


def _flavor_option(help_text: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    return click.option("--flavor", default="lean", show_default=True, type=FLAVOR, help=help_text)


@click.group(cls=SubcommandGroup)
def bench() -> None:
    """Run benchmarks several times and print the medians.

    \b
    ./strake bench image
    ./strake bench containers --record && ./strake docs generate    update the manual's figures

    A limit must hold: a result that breaks it is marked FAILED, and the exit status is 1. A target
    is only reported as met or missed. Run benchmarks on an idle machine.

    With --json, `value`, `limit` and `target` are all given as costs, so that lower is better. A
    rate appears as the time per operation. A result that is "2 times as fast" as upstream etcd
    appears as 50 %. `met` says whether the limit holds, and `target_met` whether the target is
    reached.
    """


@bench.command()
@click.option("--cold", is_flag=True, help="Also measure a build from empty caches (slow).")
@click.option(
    "--boots", default=5, show_default=True, type=click.IntRange(1), help="Boots per measurement."
)
@click.option("--skip-builds", is_flag=True, help="Do not measure incremental builds.")
@click.option(
    "--beside",
    "baseline",
    metavar="DIR",
    type=CallerPath(exists=True, file_okay=False),
    help="Compare the time from power-on to login with the earlier image in this directory.",
)
@_flavor_option("The flavor of the image. metal is booted only with UEFI.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def image(
    cold: bool, boots: int, skip_builds: bool, baseline: Path | None, flavor: str, as_json: bool
) -> None:
    """Measure build times, boot times under emulation, idle memory, sizes and strakectl's speed.

    \b
    ./strake bench image
    ./strake bench image --cold
    ./strake bench image --flavor metal --skip-builds
    ./strake bench image --beside ../before/dist/os.image/strake

    Build and boot times depend on the host, so they have no absolute limit. With --beside, the two
    images are booted alternately, and the ratio of their times to login has a limit and a target.
    """
    is_lean = flavor == flavors.LEAN
    if cold and not is_lean:
        raise click.UsageError(f"--cold compiles a kernel; for {flavor}, use `bench first-boot`")
    # Reject a directory without a release's image before the slow builds.
    if baseline is not None and Image.load(baseline).slot is None:
        raise builds.BenchError(
            f"{baseline} has no root.slot, and so is not an image as a release would have it",
            "build one in that clone",
            command="./strake build",
        )
    root = repo_root()
    work = cache_dir() / "bench"
    rows: list[Row] = []
    target = image_target(DEFAULT_BRAND, flavor)
    directory = image_dir(run_build(target).artifacts)
    if not skip_builds:
        rows += builds.warm(root, product_target(target), work, log)
    if cold:
        rows += builds.cold(root, product_target(target), work, log)
    measure = vm_bench.rows if is_lean else vm_bench.metal_rows
    rows += measure(directory, vm_programs(), boots, log, baseline)
    _finish([_of_flavor(row, flavor) for row in rows], as_json)


@bench.command("first-boot")
@click.option(
    "--rounds", default=3, show_default=True, type=click.IntRange(1), help="Number of rebuilds."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def first_boot(rounds: int, as_json: bool) -> None:
    """Compare a first boot from empty caches, and a rebuild, with Debian 13's mkosi.

    Both build a disk with the metal flavor's Debian packages, a dm-verity root and a UKI. The
    rebuild follows a change to one unit file. mkosi needs a Debian mirror.
    """
    work = cache_dir() / "bench" / "first-boot"
    _finish(first_boot_bench.measure(repo_root(), work, vm_programs(), rounds, log), as_json)


@bench.command()
@click.option(
    "--rounds", default=3, show_default=True, type=click.IntRange(1), help="Number of rebuilds."
)
@_earlier_clone_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def rebuild(rounds: int, earlier: Path | None, as_json: bool) -> None:
    """Compare the metal image's rebuild after a changed unit file with Debian 13's mkosi.

    This is the second half of `first-boot`, with your caches. mkosi needs a Debian mirror.
    """
    work = cache_dir() / "bench" / "rebuild"
    _finish(edit_loop.rebuild(repo_root(), earlier, work, rounds, log), as_json)


@bench.command()
@click.option(
    "--rounds", default=3, show_default=True, type=click.IntRange(1), help="Saves of each file."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def push(rounds: int, as_json: bool) -> None:
    """Measure `push --watch`, from a saved unit or Python file to the restarted service.

    The machine has the metal flavor, and runs under emulation. The service is gear's API.
    """
    _finish(edit_loop.push(repo_root(), cache_dir() / "bench" / "push", rounds, log), as_json)


@bench.command()
@_earlier_clone_option
@click.option(
    "--rounds", default=3, show_default=True, type=click.IntRange(1), help="Changes of each file."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def presubmit(earlier: Path | None, rounds: int, as_json: bool) -> None:
    """Compare `./strake presubmit` after one changed line with a plain pytest of that package.

    The line is in fleet, in the shared library, and in a page of the manual.
    """
    work = cache_dir() / "bench" / "presubmit"
    _finish(edit_loop.presubmit(repo_root(), earlier, work, rounds, log), as_json)


@bench.command()
@click.option(
    "--quick",
    is_flag=True,
    help="Only run the cases that have a target, without TLS, a million keys or leader loss.",
)
@click.option(
    "--seconds", type=click.IntRange(1), help="Duration of each run.  [default: 3; 2 with --quick]"
)
@click.option(
    "--rounds", default=3, show_default=True, type=click.IntRange(1), help="Runs per case."
)
@click.option(
    "--nodes",
    "sizes",
    multiple=True,
    type=click.IntRange(1),
    help="Cluster size; may be repeated.  [default: 1 and 3]",
)
@click.option(
    "--streams",
    multiple=True,
    type=click.IntRange(1),
    help="Only run the cases with this many streams or connections; may be repeated.",
)
@click.option("--tls/--no-tls", default=None, help="Also measure a single node with TLS.")
@click.option("--million/--no-million", default=None, help="Also measure with a million keys.")
@click.option("--loss/--no-loss", default=None, help="Also measure recovery from leader loss.")
@click.option(
    "--kubernetes/--no-kubernetes",
    default=None,
    help="Measure transactions, paged lists, leases and a workload like that of Kubernetes. "
    "By default, --quick and --streams leave them out.",
)
@click.option(
    "--proxy/--no-proxy",
    default=None,
    help="Also measure watchers behind grpc-proxy.  [default: unless --streams or --beside]",
)
@click.option(
    "--beside",
    type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path),
    help="Compare with this checkout of Strake instead of Debian's etcd.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def etcd(
    quick: bool,
    seconds: int | None,
    rounds: int,
    sizes: tuple[int, ...],
    streams: tuple[int, ...],
    tls: bool | None,
    million: bool | None,
    loss: bool | None,
    proxy: bool | None,
    kubernetes: bool | None,
    beside: Path | None,
    as_json: bool,
) -> None:
    """Compare the image's etcd with Debian's: throughput, memory, restart and leader failover.

    \b
    ./strake bench etcd
    ./strake bench etcd --quick
    ./strake bench etcd --nodes 1 --streams 64 --no-tls --no-million --no-loss
    ./strake bench etcd --beside ../before --rounds 9

    The image's root file system is built first, and its etcd runs on this host with the image's
    Python, libraries and compiled modules. The two servers run alternately, and both acknowledge a
    write only after fdatasync. Throughput is shown as a multiple of upstream etcd's.

    With --beside, both checkouts run their server as `./strake run etcd` does, and each case has a
    limit instead of a target: it must be as fast as the other checkout's slowest round.
    """
    activate(repo_root(), cache_dir())
    if beside is not None:
        prepare(repo_root(), cache_dir())
    subject = etcd_bench.Image(containers().tree) if beside is None else etcd_bench.Checkout(beside)
    suite = etcd_bench.Suite(
        seconds=seconds or (2 if quick else 3),
        rounds=rounds,
        sizes=sizes or (1, 3),
        streams=frozenset(streams),
        targets_only=quick,
        tls=_switch(tls, default=not quick),
        million_keys=_switch(million, default=not quick),
        leader_loss=_switch(loss, default=not quick),
        proxy=_switch(proxy, default=not (streams or beside)),
        kubernetes=_switch(kubernetes, default=not (streams or quick)),
    )
    rows = etcd_bench.run(suite, subject, cache_dir() / "bench" / "etcd", log)
    _finish(rows, as_json)


def _switch(given: bool | None, *, default: bool) -> bool:
    """Return the value of a switch such as --tls/--no-tls, which is None if it was not given."""
    return default if given is None else given


@bench.command()
@click.option(
    "--only",
    "scenarios",
    metavar="NAME",
    multiple=True,
    help="Only run this scenario, all those of `etcd`, or one program; may be repeated.",
)
@click.option(
    "--keys",
    default=25_000,
    show_default=True,
    type=click.IntRange(500, 25_000),
    help="The usual size of etcd's store. Its other sizes follow from it.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def growth(scenarios: tuple[str, ...], keys: int, as_json: bool) -> None:
    """Time etcd's jobs and the everyday commands, at a usual size and at ten times that.

    \b
    ./strake bench growth
    ./strake bench growth --only etcd --keys 5000
    ./strake bench growth --only leases --only gear

    The image's etcd is compared with Debian's, by CPU time, longest stall and memory. fleetctl,
    gear and strakectl run on a systemd instance in namespaces, which requires root. The worst rows
    come first.
    """
    activate(repo_root(), cache_dir())
    known = ("etcd", *etcd_growth.SCENARIOS, *command_growth.SCENARIOS)
    if unknown := sorted({*scenarios} - {*known}):
        raise click.UsageError(f"no scenario {unknown[0]!r}; choose from: {', '.join(known)}")
    chosen = {*(scenarios or known)}
    backend = containers()
    rows: list[Row] = []
    if of_etcd := [name for name in etcd_growth.SCENARIOS if chosen & {name, "etcd"}]:
        with tempfile.TemporaryDirectory(prefix="bench-", dir=cache_dir()) as work:
            servers = from_image(backend.tree, Path(work, "image")), upstream(package_tree("peers"))
            rows += etcd_growth.measure(servers, of_etcd, keys, Path(work, "member"), log)
    if programs := [name for name in command_growth.SCENARIOS if name in chosen]:
        with Lab(backend) as lab:
            systems = cluster.start(lab, 1, cluster.fleet_config(1), log).systems
            cluster.wait_for_fleet(systems)
            rows += command_growth.measure(systems[0], programs, log)
    _finish(rows, as_json)


@bench.command()
@click.option(
    "--old",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Also measure the update from the earlier image in this directory.",
)
@click.option(
    "--packages-of",
    "commit",
    metavar="COMMIT",
    help="Also measure the update from an image built with the package versions locked in COMMIT."
    " If its kernel version differs, that kernel is compiled once.",
)
@_flavor_option("With another flavor, measure only what --only offers.")
@click.option(
    "--only",
    type=click.Choice(_UPDATE_PARTS),
    help="Measure only the size of the delta from the earlier image, or only the download of that"
    " update without a delta.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def update(
    old: Path | None, commit: str | None, flavor: str, only: str | None, as_json: bool
) -> None:
    """Compare the download size, time and memory of an update with other delta tools.

    \b
    ./strake bench update
    ./strake bench update --packages-of COMMIT
    ./strake bench update --packages-of COMMIT --flavor metal
    ./strake bench update --old ~/before/dist/os.image/strake

    The update target is the image of this source tree. casync, ostree, xdelta3 and zstd are given
    the same two images. The benchmark then measures the update without a delta over a simulated
    link with 50 ms of latency, and an update check. It also updates two virtual machines: one is
    idle, and the other serves etcd writes during the update.
    """
    # An empty `parts` runs the whole benchmark.
    parts = [only] if only else []
    if not parts and flavor != flavors.LEAN:
        parts = list(_UPDATE_PARTS)
    if parts and old is None and commit is None:
        given = "--only" if only else f"--flavor {flavor}"
        raise click.UsageError(f"{given} needs --old or --packages-of")
    if commit is not None and old is not None:
        raise click.UsageError("--old and --packages-of are mutually exclusive")
    # What to update from: a built image, a lock to build one from, or neither.
    earlier: Path | lock.Lock | None = old if commit is None else _lock_in(commit, flavor)
    target = image_target(DEFAULT_BRAND, flavor)
    new = image_dir(run_build(target).artifacts)
    brand = os.environ["STRAKE_BRAND"] if assembled_product() else DEFAULT_BRAND
    keys = open_keys(None, brand)
    root = pinned_root(None, None, brand)
    programs = vm_programs()
    base = cache_dir() / "bench"
    rows: list[Row] = []
    try:
        target = product_target(target)
        measured = update_bench.rows(
            earlier, new, target, keys, root, programs, base, log, parts=parts
        )
        rows += (_of_flavor(row, flavor) for row in measured)
    finally:  # If one part fails, still print the earlier results.
        if as_json:
            click.echo(json.dumps([row.as_dict() for row in rows], indent=2))
        elif rows:
            click.echo(table(rows))
    _record(rows)
    sys.exit(1 if any(row.met is False for row in rows) else 0)


@bench.command()
@click.option(
    "--boots", default=3, show_default=True, type=click.IntRange(1), help="Boots of each kind."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def selinux(boots: int, as_json: bool) -> None:
    """Measure what SELinux adds to idle memory, to the boot and to a container's start."""
    built = Image.load(image_dir(run_build(IMAGE).artifacts))
    _finish(selinux_bench.rows(built, vm_programs(), boots, log), as_json)


@bench.command("update-server")
@click.option(
    "--machines",
    default=100_000,
    show_default=True,
    type=click.IntRange(1000),
    help="Size of the fleet. The targets apply up to the default.",
)
@click.option(
    "--seconds",
    default=15,
    show_default=True,
    type=click.IntRange(1),
    help="Duration of each load.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def update_server(machines: int, seconds: int, as_json: bool) -> None:
    """Measure the update server's checks, pages and memory during a rollout.

    \b
    ./strake bench update-server
    ./strake bench update-server --machines 1000000

    The server, PostgreSQL and the load share two CPUs. All machines are in one group, whose rollout
    is at 10 % with at most 100 updates at once. A million machines take several minutes to
    register.
    """
    work = cache_dir() / "bench" / "update-server"
    _finish(server_bench.measure(machines, seconds, work, log), as_json)


@bench.command()
@click.option(
    "--only",
    type=click.Choice(["made-up", "real", "secure"]),
    help="Run only the simulated (made-up) clusters, both real ones, or the real secure one.",
)
@click.option(
    "--machines", type=click.IntRange(1), help="Run only one simulated cluster of this size."
)
@click.option(
    "--units",
    default=20_000,
    show_default=True,
    type=click.IntRange(10),
    help="Number of units, with --machines.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def fleet(only: str | None, machines: int | None, units: int, as_json: bool) -> None:
    """Measure unit scheduling on thousands of simulated machines, and unit starts on five.

    \b
    ./strake bench fleet
    ./strake bench fleet --only real
    ./strake bench fleet --only secure
    ./strake bench fleet --machines 1000 --units 10000

    In the simulated clusters, placements are written to a real etcd, whose CPU time is included,
    but no units are started. The real clusters are systemd instances in namespaces on this host,
    which requires root. An open one of five starts units. A secure one of three measures DNS, the
    container network, and the agent's memory with all of its features in use.
    """
    if machines and only in ("real", "secure"):
        raise click.UsageError(
            f"--machines applies to simulated clusters, which --only {only} excludes"
        )
    rows: list[Row] = []
    if only in (None, "made-up"):
        rows += _simulated_fleet_rows(machines, units)
    if only in (None, "real") and not machines:
        rows += _real_fleet_rows()
    if only != "made-up" and not machines:
        rows += _secure_fleet_rows()
    _finish(rows, as_json)


@bench.command("containers")
@click.option(
    "--rounds", default=9, show_default=True, type=click.IntRange(1), help="Installs per method."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def gear(rounds: int, as_json: bool) -> None:
    """Measure gear's installs, its API, and the replacement of a container under load.

    \b
    ./strake bench containers

    The machine is a systemd instance in namespaces on this host, which requires root. Installs by
    gear alternate with a hand-written Quadlet file and `systemctl daemon-reload`.
    """
    with Lab(containers()) as lab:
        rows = list(gear_bench.measure(lab.start("one"), rounds, log))
    _finish(rows, as_json)


@bench.command("container-build")
@click.option(
    "--rounds", default=3, show_default=True, type=click.IntRange(1), help="Builds of each kind."
)
@click.option(
    "--files",
    default=50_000,
    show_default=True,
    type=click.IntRange(1),
    help="Number of files in the large context.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@_record_option
def container_build(rounds: int, files: int, as_json: bool) -> None:
    """Compare `container build` with `docker buildx`: cold, cached, and with a large context.

    The two commands take turns on one private daemon, which needs no root.
    """
    activate(repo_root(), cache_dir())
    with tempfile.TemporaryDirectory(prefix="bench-", dir=cache_dir()) as work:
        rows = build_bench.measure(repo_root(), Path(work), rounds, files, log)
    _finish(rows, as_json)


def _lock_in(commit: str, flavor: str) -> lock.Lock:
    tree = WorkTree(repo_root())
    if not tree.has_path(commit, builds.LOCK):
        raise builds.BenchError(
            f"there is no commit {commit} that contains {builds.LOCK}",
            "list the commits that changed it",
            command=f"git log -- {builds.LOCK}",
        )
    earlier = lock.parse(tree.read(commit, builds.LOCK), f"{commit}:{builds.LOCK}")
    if flavor != flavors.LEAN:
        # A lock from before the metal flavor lacks Debian's kernel package, so that is added.
        earlier = builds.with_debians_kernel(
            earlier, lambda: commands.open_catalogue(repo_root(), store_dir()).candidates
        )
    return earlier


def _of_flavor(row: Row, flavor: str) -> Row:
    """Prefix a row's name with its flavor, as in `metal: NAME`, except for the lean flavor.

    The manual quotes recorded results by their names, so those of the two flavors must differ.
    """
    return row if flavor == flavors.LEAN else replace(row, name=f"{flavor}: {row.name}")


def _finish(rows: list[Row], as_json: bool) -> None:
    """Print the results, and exit with status 1 if one breaks its limit."""
    click.echo(json.dumps([row.as_dict() for row in rows], indent=2) if as_json else table(rows))
    _record(rows)
    sys.exit(1 if any(row.met is False for row in rows) else 0)


def _record(rows: list[Row]) -> None:
    """Store the results if the command was given --record."""
    context = click.get_current_context()
    if not context.meta["record"]:
        return
    command = shlex.join(["./strake", "bench", str(context.info_name), *_given_options(context)])
    source = f"commit {WorkTree(repo_root()).head()[:8]}"
    title = command.removeprefix("./strake ")
    results.record(repo_root() / results.FILE, title, command, source, rows)
    log(f"Recorded in {results.FILE}. To update the manual: ./strake docs generate")


def _given_options(context: click.Context) -> Iterator[str]:
    """Yield the words of the options that the user has typed, except --json and --record.

    A path is shown as DIR, and a switch that was turned off as its negative form, such as --no-tls.
    """
    for option in context.command.params:
        name = str(option.name)
        source = context.get_parameter_source(name)
        if name in ("as_json", "record") or source is not click.core.ParameterSource.COMMANDLINE:
            continue
        value = context.params[name]
        given = value if isinstance(value, tuple) else (value,)
        for item in given:
            yield from _option_words(option, item)


def _option_words(option: click.Parameter, value: object) -> Iterator[str]:
    yield option.secondary_opts[0] if value is False else option.opts[0]
    if not isinstance(value, bool):
        yield "DIR" if isinstance(value, Path) else str(value)


def _simulated_fleet_rows(machines: int | None, units: int) -> list[Row]:
    """Measure the standard cluster sizes and network partitions, or only one size of `machines`.

    A size that the user chooses gets the target of the last standard size.
    """
    activate(repo_root(), cache_dir())
    prepare(repo_root(), cache_dir())
    sizes = (ClusterSize(machines, units, SIZES[-1].target_rate),) if machines else SIZES
    rows = benchmark_placements(sizes, cache_dir() / "bench" / "fleet", log)
    return rows if machines else [*rows, simulate_partitions(log)]


def _real_fleet_rows() -> list[Row]:
    with Lab(containers()) as lab:
        config = cluster.fleet_config(cluster_bench.SYSTEMS)
        systems = cluster.start(lab, cluster_bench.SYSTEMS, config, log).systems
        return list(cluster_bench.measure(systems, log))


def _secure_fleet_rows() -> list[Row]:
    with Lab(containers()) as lab:
        return list(features.measure(lab, log))

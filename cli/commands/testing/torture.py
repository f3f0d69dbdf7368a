"""`./strake torture`: inject faults into a service under load and check its guarantees."""

__lazy_modules__ = [
    "cli.caches.compiled",
    "cli.caches.protos",
    "tests.faults",
    "tests.faults.raft",
    "tests.faults.run",
    "tests.faults.update_server",
    "tests.harness.programs",
]

import secrets
import tempfile
from pathlib import Path

import click

from cli.caches.compiled import prepare
from cli.caches.protos import activate
from cli.commands.testing.try_setup import scenario
from cli.groups import SubcommandGroup
from cli.progress.builds import log
from tests.faults import processes
from tests.faults.raft import run as torture_raft
from tests.faults.run import Plan
from tests.faults.run import torture as torture_etcd
from tests.faults.update_server import torture as torture_update_server
from tests.harness.programs import package_tree
from tests.harness.scenario import expect
from tools.workspace import cache_dir, repo_root


@click.group(cls=SubcommandGroup)
def torture() -> None:
    """Run fault-injection tests against a service.

    Exits with status 1 if a guarantee was violated.
    """


@torture.command()
@click.option(
    "--minutes", default=5.0, show_default=True, type=click.FloatRange(0.1), help="Test duration."
)
@click.option("--seed", type=int, help="Random seed for the faults. By default, a new one.")
@click.option(
    "--clients",
    default=8,
    show_default=True,
    type=click.IntRange(1),
    help="Number of concurrent clients.",
)
@click.option(
    "--attack", "attacks", multiple=True, help="Inject only this kind of fault; may be repeated."
)
@click.option(
    "--directory", type=click.Path(path_type=Path), help="Directory for data, logs and history."
)
@click.option(
    "--members",
    default=3,
    show_default=True,
    type=click.IntRange(3, 9),
    help="Size of the cluster.",
)
@click.option("--tls", is_flag=True, help="Use TLS for clients and between members.")
@click.option("--flag", "flags", multiple=True, help="Pass a flag to etcd; may be repeated.")
@click.option("--upstream", is_flag=True, help="Test Debian's etcd instead, to check the test.")
@click.option(
    "--beside",
    type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path),
    help="Mix in members from this checkout, and switch members between the two.",
)
def etcd(
    minutes: float,
    seed: int | None,
    clients: int,
    attacks: tuple[str, ...],
    directory: Path | None,
    members: int,
    tls: bool,
    flags: tuple[str, ...],
    upstream: bool,
    beside: Path | None,
) -> None:
    """Test an etcd cluster with power cuts, partitions, disk faults and membership changes.

    \b
    ./strake torture etcd --minutes 30 --members 5 --tls
    ./strake torture etcd --minutes 2 --attack kill --attack power-cut

    Clients continuously use keys, transactions, ranges, watches, leases and a lock. Every response
    is checked afterwards. Most disk faults require strace. Network faults, and power cuts that
    lose unsynced data, require root. The seed and the directory with the logs and the history are
    printed at the end.
    """
    if upstream and beside:
        raise click.UsageError(
            "--beside cannot be used with --upstream, whose members do not mix with ours"
        )
    activate(repo_root(), cache_dir())  # This makes the generated protobuf modules importable.
    prepare(repo_root(), cache_dir())  # This compiles etcd's modules, before the members start.
    where = directory or Path(tempfile.mkdtemp(prefix="strake-torture-"))
    plan = Plan(
        seconds=minutes * 60,
        directory=where.absolute(),
        seed=secrets.randbelow(10**6) if seed is None else seed,
        clients=clients,
        faults=frozenset(attacks),
        members=members,
        tls=tls,
        flags=flags,
        other_release=processes.from_checkout(beside) if beside else None,
    )
    with scenario() as context:
        program = processes.from_work_tree()
        if upstream:
            program = processes.upstream(package_tree("peers"))
        report = torture_etcd(program, plan, log)
        context.show("\n".join([*report.lines(), f"logs and history: {where}"]))
        expect(report.passed, "etcd has violated a guarantee")


@torture.command()
@click.option(
    "--seeds",
    default=10_000,
    show_default=True,
    type=click.IntRange(1),
    help="Number of seeds to run.",
)
@click.option(
    "--first", default=0, show_default=True, type=click.IntRange(0), help="The first seed."
)
def raft(seeds: int, first: int) -> None:
    """Test etcd's Raft core in deterministic cluster simulations, using all CPUs.

    \b
    ./strake torture raft --seeds 100000
    ./strake torture raft --seeds 1 --first 581

    The seed determines everything in a run: the members, crashes, partitions, slow disks and
    membership changes.
    """
    with scenario() as context:
        torture_raft(context, range(first, first + seeds))


@torture.command("update-server")
@click.option(
    "--minutes", default=2.0, show_default=True, type=click.FloatRange(0.1), help="Test duration."
)
@click.option("--seed", default=1, show_default=True, help="Random seed for the order of faults.")
@click.option("--sqlite", is_flag=True, help="Test one server on SQLite.")
def update_server(minutes: float, seed: int, sqlite: bool) -> None:
    """Kill two update servers and their PostgreSQL database again and again, under load.

    \b
    ./strake torture update-server
    ./strake torture update-server --sqlite --minutes 1

    Every acknowledged event must be stored exactly once, the servers together must never exceed a
    group's limit, and 10% of 10,000 machines must be the same machines before and after. The
    directory with the logs and the database is printed at the end.
    """
    where = Path(tempfile.mkdtemp(prefix="strake-torture-"))
    with scenario() as context:
        report = torture_update_server(where, minutes * 60, seed, log, sqlite=sqlite)
        context.show("\n".join([*report.lines(), f"logs and database: {where}"]))
        expect(report.passed, "the update server has violated a guarantee")

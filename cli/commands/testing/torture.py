"""`./strake torture`: inject faults into a service under load and check its guarantees."""

from __future__ import annotations

import tempfile
from pathlib import Path

import click

from cli.commands.testing.try_setup import scenario
from cli.groups import SubcommandGroup
from cli.progress.builds import log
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
@click.option("--seed", default=1, show_default=True, help="Random seed for the order of faults.")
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
def etcd(
    minutes: float, seed: int, clients: int, attacks: tuple[str, ...], directory: Path | None
) -> None:
    """Test a three-member etcd cluster with kills, pauses, partitions and disk faults.

    \b
    ./strake torture etcd --minutes 30
    ./strake torture etcd --minutes 2 --attack kill --attack power-cut

    Clients continuously write, read, delete and compare-and-swap, through v3 and v2. Every
    linearizable read and every acknowledged write is checked afterwards. Disks are made to fail,
    are corrupted, and are slowed down if strace is installed. Network partitions require root,
    which gives each member its own network namespace. The directory with the logs and the history
    is printed at the end.
    """
    from cli.caches.compiled import prepare
    from cli.caches.protos import activate

    activate(repo_root(), cache_dir())
    prepare(repo_root(), cache_dir())
    from tests.faults.processes import from_work_tree
    from tests.faults.run import Plan
    from tests.faults.run import torture as run

    where = directory or Path(tempfile.mkdtemp(prefix="strake-torture-"))
    plan = Plan(
        seconds=minutes * 60,
        directory=where.absolute(),
        seed=seed,
        clients=clients,
        faults=frozenset(attacks),
    )
    with scenario() as context:
        report = run(from_work_tree(), plan, log)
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
    from tests.faults.raft import run

    with scenario() as context:
        run(context, range(first, first + seeds))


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
    from tests.faults.update_server import torture as run

    where = Path(tempfile.mkdtemp(prefix="strake-torture-"))
    with scenario() as context:
        report = run(where, minutes * 60, seed, log, sqlite=sqlite)
        context.show("\n".join([*report.lines(), f"logs and database: {where}"]))
        expect(report.passed, "the update server has violated a guarantee")

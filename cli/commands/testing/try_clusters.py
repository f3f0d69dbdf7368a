"""The scenarios of `./strake try` with a cluster of machines."""

import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

import click

from cli.commands.testing.try_setup import scenario
from cli.paths import CallerPath
from services.cluster.flannel.network_config import BACKENDS
from tests.clusters import cluster_update as rolling_update
from tests.clusters import faults as fault_injection
from tests.clusters import interactive
from tests.clusters import single_writer as single_writers
from tests.clusters.faults import MIN_MACHINES
from tests.clusters.life import plan as life_plan
from tests.clusters.life import run as life
from tests.clusters.secure import conversion
from tests.clusters.secure import scenario as secure_cluster


@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("count", type=click.IntRange(1, 250))
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.option(
    "--config",
    type=CallerPath(dir_okay=False, exists=True),
    help="Provision each machine with this config; $private_ipv4 expands to its address.",
)
@click.option(
    "--faults",
    is_flag=True,
    help="Run fleet units while injecting machine, network and etcd failures.",
)
@click.option("--vm", is_flag=True, help="Boot the full image in virtual machines.")
def cluster(
    count: int, command: tuple[str, ...], config: Path | None, faults: bool, vm: bool
) -> None:
    """Start a cluster of COUNT machines on a private network, and control it from a prompt.

    \b
    ./strake try cluster 3 --config user-data
    ./strake try cluster 3 --config user-data -- systemctl --failed
    ./strake try cluster 5 --faults

    With COMMAND, run it on every machine and then stop the cluster. Without --config, the machines
    run etcd and fleet. They run in namespaces on this host if it permits them, and in virtual
    machines if it does not or if you pass --vm.

    With --faults, machines are partitioned and killed, etcd is stopped, and daemons are killed. The
    exit status is 1 if a unit was disrupted when it should not have been.
    """
    if faults and (config or command or count < MIN_MACHINES):
        raise click.UsageError(
            f"--faults needs at least {MIN_MACHINES} machines, and no --config or COMMAND"
        )
    with scenario() as context:
        if faults:
            fault_injection.run(context, count, vm=vm)
            return
        user_data = config.read_bytes() if config else None
        status = interactive.run(context, count, user_data, shlex.join(command), vm=vm)
    sys.exit(status)


@click.command("cluster-update")
@click.option(
    "--reboots-only",
    is_flag=True,
    help="Run in namespaces, and request reboots instead of installing releases. Needs root.",
)
def cluster_update(reboots_only: bool) -> None:
    """Update five machines, which must reboot one at a time while a client writes to etcd.

    Three of them are etcd members. No acknowledged write may be lost. Afterwards, a bad release
    must stop at the first machine, two members must wait while the third is down, and a dead lock
    holder must block all reboots until `locksmithctl unlock`. The exit status is 1 if any of this
    does not hold.
    """
    with scenario() as context:
        rolling_update.run(context, reboots_only=reboots_only)


@click.command("single-writer")
@click.option("--vm", is_flag=True, help="Boot the full image in virtual machines.")
def single_writer(vm: bool) -> None:
    """Cut off a machine that runs SingleWriter units in containers, and check that none runs twice.

    Three machines run etcd and fleet. The containers are started by a plain `docker run`, and
    ignore SIGTERM. Exits with status 1 if a container ran on two machines at the same time.
    """
    with scenario() as context:
        single_writers.run(context, vm=vm)


@click.command()
@click.option("--backend", type=click.Choice(BACKENDS), default="vxlan", show_default=True)
@click.option("--vm", is_flag=True, help="Boot the full image in virtual machines.")
@click.option(
    "--securing",
    "is_open",
    is_flag=True,
    help="Instead, secure an open cluster while it is in use.",
)
def secure(backend: str, vm: bool, is_open: bool) -> None:
    """Check a cluster of three members and two workers from `./strake cluster init`.

    Strangers, local users, revoked tokens and evicted machines must be refused. Certificates that
    last two minutes must renew under load, and a bad config must stop at one machine. Two
    containers must reach each other by name while etcd is down, and after a machine has died.
    Otherwise, the exit status is 1.

    With --securing, a cluster of four starts open: without TLS or access control. `fleetctl secure`
    is run on it, interrupted, and run again. No unit may restart, no write may fail, and the
    cluster must stay secure after reboots.
    """
    with scenario() as context:
        if is_open:
            conversion.run(context, vm=vm)
        else:
            secure_cluster.run(context, backend, vm=vm)


@click.command("cluster-life")
@click.option("--seed", default=1, show_default=True, help="The first seed.")
@click.option("--seeds", type=click.IntRange(1), default=1, show_default=True, help="How many.")
@click.option(
    "--members",
    type=click.IntRange(1, 3),
    default=3,
    show_default=True,
    help="How many etcd members the cluster starts with.",
)
@click.option("--steps", type=click.IntRange(1), default=8, show_default=True, help="Per seed.")
@click.option("--only", metavar="STEP,...", help="Run these steps, in place of random ones.")
@click.option(
    "--mixed-with",
    type=CallerPath(dir_okay=False, exists=True),
    help="Run a member and a worker from this root.tar of an earlier release, with fixed steps.",
)
def cluster_life(
    seed: int, seeds: int, members: int, steps: int, only: str | None, mixed_with: Path | None
) -> None:
    """Take a secure cluster through random changes, faults and restores, while a client writes.

    Machines join, leave, change their role or address and lose their disks. Ports are blocked, the
    CA is rotated, and the quorum or all members are lost. After each step, no acknowledged write
    may be missing unless a restore has undone it, and no unit may have stopped. A failure prints
    the seed and the steps, and the exit status is 1.
    """
    given: Sequence[str] = ()  # If no steps are given, each seed draws its own.
    if only:
        given = only.split(",")
    elif mixed_with:
        given = life.MIXED_STEPS
    if (step := life_plan.impossible(members, given)) is not None:
        known = ", ".join(life_plan.STEPS)
        raise click.UsageError(f"{step!r} is not possible at its place; the steps are {known}")
    with scenario() as context:
        backend = context.namespaces()
        if mixed_with:
            backend = life.mixed(backend, context.namespaces(mixed_with))
        for current_seed in range(seed, seed + seeds):
            names = given or life_plan.draw(current_seed, members, steps)
            with (
                context.step(f"seed {current_seed}: {', '.join(names)}"),
                context.lab(backend) as lab,
            ):
                life.live(lab, current_seed, members, names, context.log)

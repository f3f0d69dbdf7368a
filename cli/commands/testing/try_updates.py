"""The scenarios of `./strake try` that update a machine."""

import sys
from pathlib import Path

import click

from cli.caches.protos import prepare
from cli.commands.testing.try_setup import scenario
from cli.options.image_variant import firmware_option
from cli.options.release_options import (
    brand_dir,
    existing_repository,
    keys_option,
    open_keys,
    pinned_root,
    repository_option,
)
from cli.paths import CallerPath
from release.contents.wheel import contents
from release.workflows.qualify.needs import RELEASED_SAMPLES
from services.lib.release.version import parse_version
from tests.compatibility.released import scenario as released_samples
from tests.harness.releases import next_release
from tests.harness.releases.repository import CHANNEL
from tests.harness.scenario.errors import CannotRun
from tests.harness.under_test import PrebuiltSubject, PublishedSubject
from tests.updates import history as kept_releases
from tests.updates import power_cuts, routes
from tests.updates import previous as from_previous
from tests.updates import upgrade as used_machine
from tests.updates.rollouts import deployed
from tests.updates.rollouts import rollout as rollouts
from tests.updates.update import Fault, run_update
from tools.brand import load_brand
from tools.workspace import cache_dir, repo_root

_MACHINES = 3000


@click.command()
@click.argument("before", required=False, metavar="[CHANNEL:FROM")
@click.argument("after", required=False, metavar="CHANNEL:TO]")
@click.option(
    "--break",
    "fault",
    type=click.Choice([fault.value for fault in Fault]),
    help="Inject a fault: an unhealthy new release, a power cut or a network outage.",
)
@click.option("--power-cuts", "cuts", type=click.IntRange(1), help="Cut the power this many times.")
@click.option(
    "--seed", default=1, show_default=True, help="Random seed for the timing of power cuts."
)
@click.option(
    "--first",
    default=1,
    show_default=True,
    type=click.IntRange(1),
    help="Resume at this power cut.",
)
@click.option(
    "--from-channel",
    is_flag=True,
    help="Start from the channel's current release, if there is one, and also roll back.",
)
@firmware_option
@repository_option
@keys_option
def update(
    before: str | None,
    after: str | None,
    fault: str | None,
    cuts: int | None,
    seed: int,
    first: int,
    from_channel: bool,
    firmware: str,
    repository: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Update one fresh machine and show each step, optionally with a fault.

    \b
    ./strake try update                            update this tree's image to a newer version
    ./strake try update alpha:400.0.0 alpha:401.0.0
    ./strake try update --break health             the new release fails and is rolled back
    ./strake try update --power-cuts 50 --seed 7   cut the power at repeatable random times

    FROM and TO are releases in the repository. Without them, this tree's image is built and other
    versions are derived from it. Power cuts then interrupt an upgrade, a downgrade, and an update
    back to this tree's version. After Ctrl-C, run the same command with --first N to resume at cut
    N.

    `./strake qualify` runs --from-channel, on the published files of both releases.
    """
    if before and not after:
        raise click.UsageError("give two releases, FROM and TO, or none")
    if cuts and fault:
        raise click.UsageError("--break and --power-cuts are separate scenarios: choose one")
    if from_channel and (before or cuts or fault):
        raise click.UsageError("--from-channel takes no releases and no fault")
    if first > (cuts or 1):
        raise click.UsageError(f"--first {first} needs --power-cuts {first} or more")
    if before and after:
        _require_different(before, after)
    bios = firmware == "bios"
    with scenario(brand=brand) as context:
        if from_channel and from_previous.exists(context):
            from_previous.update_and_roll_back(context, bios=bios)
            return
        if before and after:
            source = existing_repository(repository, brand)
            root = pinned_root(None, keys, brand)
            old = _parse_release(before)
            new = _parse_release(after)
            brand_id = load_brand(brand_dir(brand)).id
            route = routes.from_repository(
                context, source, root, old, new, brand_id=brand_id, bios=bios
            )
        else:
            # --keys signs the derived releases, unless the subject is a published release that
            # `./strake qualify` is testing.
            if keys and not isinstance(context.subject, PublishedSubject):
                context.keys = open_keys(keys, brand)
            route = routes.from_subject(context, round_trip=bool(cuts), bios=bios)
        # `route.versions` starts with the version that is installed. The updates follow, in order.
        if cuts:
            planned = power_cuts.plan_cuts(seed, cuts)[first - 1 :]
            power_cuts.run(route.setup, route.versions, planned, context.log)
        else:
            first_update = route.versions[1]
            run_update(route.setup, first_update, context.log, Fault(fault) if fault else None)


def _require_different(before: str, after: str) -> None:
    _, old_version = _parse_release(before)
    _, new_version = _parse_release(after)
    if old_version == new_version:
        raise click.UsageError(f"{before} and {after} are the same release")


def _parse_release(text: str) -> routes.Published:
    """Split CHANNEL:VERSION. The channel may be left out, and is then alpha."""
    channel, _, version = text.rpartition(":")
    return channel or CHANNEL, parse_version(version)


@click.command()
@click.option(
    "--from",
    "earlier",
    type=CallerPath(file_okay=False, exists=True),
    metavar="DIST",
    help="Start from the image and the Docker extension in an earlier release's dist directory.",
)
@click.option(
    "--previous",
    is_flag=True,
    help="Update from a channel's current release to the release under test.",
)
@click.option("--encrypted", is_flag=True, help="With --previous: encrypt STATE with a TPM.")
def upgrade(earlier: Path | None, previous: bool, encrypted: bool) -> None:
    """Update and roll back one well-used machine, which must keep its data and services.

    The machine has a private CA, added users, changed files in /etc, extensions, containers with
    volumes, an etcd member, a fleet unit and a second disk. All of them are checked after an
    update, a reboot, a rollback and the update again. The new release is built from this tree, with
    one more system user and one more CA.

    For --from, build os/image:strake and os/image:docker-sysext in a clone of the earlier release.

    `./strake qualify` runs --previous. The machine is installed from the destination channel's
    current release, updates to the published files under test, and rolls back. Without a previous
    release, as in the work tree, this is not applicable.
    """
    if earlier and previous:
        raise click.UsageError("--from and --previous are separate scenarios: choose one")
    if encrypted and not previous:
        raise click.UsageError("--encrypted needs --previous")
    # With --from, map each target to its output folder in that dist directory. All must exist.
    outputs = next_release.OUTPUTS.items()
    built = {target: earlier / folder for target, folder in outputs} if earlier else {}
    if missing := [folder for target, folder in outputs if built and not built[target].is_dir()]:
        raise click.UsageError(f"{earlier} has no {' and no '.join(missing)}")
    with scenario() as context:
        if previous:
            from_previous.run(context, encrypted=encrypted)
        else:
            used_machine.run(context, PrebuiltSubject(built, context.subject) if built else None)


@click.command()
def history() -> None:
    """Update a virtual machine three times, and take it three releases back without a network.

    The updates come from a stick that is 60 days old, from docker-registry, and from a web server.
    A damaged kept release must be refused, and `rollback --etc` must take /etc back. The exit
    status is 1 if any step fails.
    """
    with scenario() as context:
        kept_releases.run(context)


@click.command()
@click.option(
    "--machines",
    type=click.IntRange(1, 100_000),
    help=f"The number of simulated machines.  [default: {_MACHINES}]",
)
@click.option("--vm", is_flag=True, help="Update a virtual machine instead of simulated ones.")
@click.option(
    "--plain",
    is_flag=True,
    help="Instead, try the manual's unit, proxy and container on plain Debian. This needs root.",
)
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=0,
    help="The server's port on 127.0.0.1.  [default: a free one]",
)
@click.option(
    "--keep/--no-keep",
    default=None,
    help="Keep the server running until Ctrl-C.  [default: in a terminal]",
)
def rollout(machines: int | None, vm: bool, plain: bool, port: int, keep: bool | None) -> None:
    """Start an update server, roll out a good release, and see a bad release stopped.

    The command prints the URL of the web interface and a token. Simulated machines take each
    release in stages of 1 %, 10 % and 100 %. You can pause the rollouts, and start one of your own
    at the end.

    With --vm, this tree's image is built and booted. The machine downloads the good release, obeys
    a pause and reboots. It then rolls back from the bad release, which stops that rollout.

    The exit status is 1 if the good release does not arrive, or the bad one is not stopped.
    """
    if [vm, plain, bool(machines)].count(True) > 1:
        raise click.UsageError("--vm, --plain and --machines are separate scenarios: choose one")
    listen = f"127.0.0.1:{port}"
    if keep is None:
        keep = sys.stdin.isatty()
    with scenario() as context:
        if plain:
            # Build Strake's Python package. It normally contains an archive of the source tree. The
            # update server does not need that, so b"" takes its place.
            wheel = contents.strake(repo_root(), prepare(repo_root(), cache_dir()), b"").pure()
            deployed.run(context, wheel)
        elif vm:
            rollouts.run_in_machine(context, listen, keep=keep)
        else:
            rollouts.run_simulated(context, machines or _MACHINES, listen, keep=keep)


@click.command()
@click.argument(
    "directory",
    required=False,
    envvar=RELEASED_SAMPLES,
    type=CallerPath(file_okay=False, exists=True),
)
@click.option("--no-machines", is_flag=True, help="Skip the disks, which need an image and a VM.")
def released(directory: Path | None, no_machines: bool) -> None:
    """Check that this tree opens the data that released versions stored.

    DIRECTORY contains the samples: etcd data, a client program, a fleet registry, TUF repositories,
    a brand, a product's settings, backups, and machine disks. Each disk is booted and updated to
    this tree's image. The default is $STRAKE_RELEASED_SAMPLES. Exits with status 1 if a check
    fails.
    """
    with scenario() as context:
        released_samples.require_same_brand(context)
        if directory is None:
            raise CannotRun("there are no samples", f"give DIRECTORY, or set {RELEASED_SAMPLES}")
        released_samples.run(context, directory, machines=not no_machines)

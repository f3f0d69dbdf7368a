"""`./strake try encryption`: encrypted disks on virtual machines with a TPM."""

from __future__ import annotations

import tempfile
from contextlib import ExitStack
from pathlib import Path

import click

from cli.commands.boot import image_dir, vm_programs
from cli.commands.build import IMAGE, run_build
from cli.commands.try_setup import timed_log
from cli.paths import CallerPath
from cli.release_options import open_keys, pinned_root
from qa.scenarios import encrypted_disks
from qa.scenarios import encryption as scenarios
from qa.scenarios.release import Release
from qa.scenarios.repository import publish
from qa.scenarios.serving import serve_repository
from qa.scenarios.update import UpdateSetup
from tools.testing.programs import package_tree
from tools.vm import Image, Programs

_PARTS = ("recovery", "power-cuts", "updates", "disks")


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(_PARTS))
@click.option("--seed", default=1, show_default=True, help="Random seed for the power cuts.")
@click.option(
    "--cpus", default=2, show_default=True, type=click.IntRange(1), help="Number of CPUs."
)
@click.option(
    "--image",
    type=CallerPath(file_okay=False, exists=True),
    help="Use the image in this directory instead of building one.",
)
def encryption(parts: tuple[str, ...], seed: int, cpus: int, image: Path | None) -> None:
    """Take a machine with an encrypted STATE through its life. By default, all parts run.

    \b
    recovery     growing, a search of the raw disk, another TPM, a repair and a factory reset
    power-cuts   power cuts at each stage of the first boot
    updates      an update, a rollback, and two releases that cannot unlock STATE
    disks        additional disks that a key file, the TPM or a Tang server unlocks
    """
    log, parts = timed_log(), parts or _PARTS
    directory = image or image_dir(run_build(IMAGE).artifacts)
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strake-try-")))
        repository, root = work / "repository", pinned_root(None, None, "strake")
        server = stack.enter_context(serve_repository(repository, root))
        setup = UpdateSetup(Image.load(directory), vm_programs(), work, server, cpus=cpus)
        if "recovery" in parts:
            scenarios.run_recovery(setup, log)
        if "power-cuts" in parts:
            scenarios.run_power_cuts(setup, seed, log)
        if "updates" in parts:
            releases = scenarios.Releases.derive(Release.load(directory), work)
            publish(releases, open_keys(None, "strake"), work, deltas=False)
            scenarios.run_updates(setup, releases, log)
        if "disks" in parts:
            with encrypted_disks.serve_tang(Programs(package_tree("tang")), work / "tang") as tang:
                encrypted_disks.run_disks(setup, tang, log)

"""The scenarios of `./strake try` that install and administer one machine."""

from pathlib import Path

import click

from cli.commands.testing.try_setup import scenario
from cli.options.image_variant import firmware_option
from cli.paths import CallerPath
from tests.compatibility import manuals as manual_steps
from tests.console import administration
from tests.harness.under_test import IMAGE, TREE
from tests.machine.arm64 import parts as on_arm64
from tests.machine.secure_boot import parts as secure_boot_parts
from tests.storage import encryption as encrypted_state
from tests.storage import metal as metal_flavor
from tests.storage.encryption import PARTS
from tests.storage.metal import Medium
from tests.updates import mirrored_disk
from tools.workspace import repo_root

_BUILT = CallerPath(file_okay=False, exists=True)
"""The output directory of an earlier build. `scenario` uses it in place of building that target."""


@click.command()
@click.option("--vm", is_flag=True, help="Boot the full image in a virtual machine.")
def manuals(vm: bool) -> None:
    """Run the commands from the CoreOS, Flatcar and Fedora CoreOS manuals, and check the results.

    The machine runs in namespaces on this host if it permits them, and in a virtual machine if it
    does not or if you pass --vm. --vm also tests reboots, a missing disk and a factory reset. Exits
    with status 1 if a command does not behave as its manual describes.
    """
    with scenario() as context:
        manual_steps.run(context, vm=vm)


@click.command()
@click.option(
    "--namespaces",
    is_flag=True,
    help="Run in namespaces, without limits, disks, updates and SELinux. Needs root.",
)
@click.option("--image", type=_BUILT, help="Use this build of os/image:strake.")
@click.option("--tree", type=_BUILT, help="With --namespaces: use this build of os/rootfs:tree.")
@click.option("--extension", type=_BUILT, help="Use this build of os/image:cockpit-sysext.")
@click.option(
    "--screenshots",
    type=CallerPath(file_okay=False),
    help="Save the screenshots in this directory.  [default: dist/console]",
)
def console(
    namespaces: bool,
    image: Path | None,
    tree: Path | None,
    extension: Path | None,
    screenshots: Path | None,
) -> None:
    """Administer a machine in the web console, and save screenshots of every page.

    Chromium logs in with a one-time token, restarts a service, finds its log line, lowers a
    container's memory limit, mounts a new disk, installs an update and rolls it back. The exit
    status is 1 if a step fails.
    """
    if (namespaces and image) or (tree and not namespaces):
        raise click.UsageError("--tree needs --namespaces, and --image excludes it")
    run = administration.run_in_namespaces if namespaces else administration.run_in_machine
    with scenario({IMAGE: image, TREE: tree, "os/image:cockpit-sysext": extension}) as context:
        run(context, screenshots or repo_root() / "dist/console")


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(PARTS))
@click.option("--seed", default=1, show_default=True, help="Random seed for the power cuts.")
@click.option(
    "--cpus", default=1, show_default=True, type=click.IntRange(1), help="Number of CPUs."
)
@click.option(
    "--image",
    type=CallerPath(file_okay=False, exists=True),
    help="Use the image in this directory instead of building one.",
)
@click.option(
    "--keep",
    type=CallerPath(file_okay=False),
    help="Keep the disks and console logs in this directory, and continue with those it has.",
)
def encryption(
    parts: tuple[str, ...], seed: int, cpus: int, image: Path | None, keep: Path | None
) -> None:
    """Test a machine whose STATE partition is encrypted. By default, all parts run.

    \b
    power-cuts   power cuts at each stage of the first boot, and a search of the raw disk
    updates      an update, a rollback, and two releases that cannot unlock STATE
    recovery     Secure Boot, another TPM, the recovery key, a repair and a factory reset
    disks        additional disks that a key file, the TPM or a Tang server unlocks
    new-key      an update to a release with another Secure Boot key
    database     a database on a data disk, through a full STATE, an update and another TPM

    The first three parts share a disk. The exit status is 1 if any check fails.
    """
    with scenario({IMAGE: image}) as context:
        encrypted_state.run(context, parts or PARTS, seed, cpus, keep)


@click.command("secure-boot")
@click.argument("parts", nargs=-1, type=click.Choice(secure_boot_parts.PARTS))
@click.option("--image", type=_BUILT, help="Use this build of os/image:strake.")
@click.option("--iso", type=_BUILT, help="Use this build of os/image/formats:iso.")
@click.option(
    "--keep",
    type=CallerPath(file_okay=False),
    help="Keep the disks and console logs in this directory. new-key continues with them.",
)
def secure_boot_life(
    parts: tuple[str, ...], image: Path | None, iso: Path | None, keep: Path | None
) -> None:
    """Turn Secure Boot on, and update an encrypted machine with it. By default, all parts run.

    \b
    shim         with Microsoft's keys: the ISO, MokManager, installation, update and rollback
    new-key      a UKI that another key has signed is refused, until that key is enrolled
    setup-mode   systemd-boot enrolls the key lists, on a machine that is encrypted already
    boot-files   a new loader, a new shim and an add-on, with the key in db

    The first two parts share a disk. The exit status is 1 if any check fails.
    """
    with scenario({IMAGE: image, secure_boot_parts.ISO: iso}) as context:
        secure_boot_parts.run(context, parts or secure_boot_parts.PARTS, keep)


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(on_arm64.PARTS))
@click.option("--image", type=_BUILT, help="Use this build of os/image:arm64.")
def arm64(parts: tuple[str, ...], image: Path | None) -> None:
    """Use the arm64 image on emulated machines. By default, all parts run.

    \b
    provisioning  a Butane config with a user, a unit and an encrypted disk
    container     a container that SELinux confines
    extension     a system extension from the release
    update        an update by a delta, and a rollback
    installer     an installation from the ISO, with Secure Boot on
    cluster       etcd and fleet, together with two x86-64 machines

    The first four parts share a machine. The exit status is 1 if any check fails.
    """
    with scenario({"os/image:arm64": image}) as context:
        on_arm64.run(context, parts or on_arm64.PARTS)


@click.command()
@firmware_option
@click.option(
    "--medium",
    type=click.Choice([medium.value for medium in Medium]),
    default=Medium.USB.value,
    show_default=True,
    help="Boot the installer from a USB stick, or over the network with iPXE.",
)
@click.option("--secure-boot", is_flag=True, help="Run the installed system with Secure Boot.")
def metal(firmware: str, medium: str, secure_boot: bool) -> None:
    """Install the metal flavor on an emulated server, update it, and use its storage.

    The server has a USB keyboard, an NVMe disk, an igb adapter and a MegaRAID controller. It is
    installed with a separate /var, updated by a delta and rolled back, and loses a disk of a
    RAID 1. Containers then write to NFS, iSCSI, multipath, NVMe over TCP and LVM. The exit status
    is 1 on failure.
    """
    if secure_boot and firmware == "bios":
        raise click.UsageError("--secure-boot needs UEFI firmware")
    with scenario() as context:
        metal_flavor.run(context, Medium(medium), bios=firmware == "bios", secure_boot=secure_boot)


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(list(mirrored_disk.PARTS)))
@click.option("--seed", default=1, show_default=True, help="Random seed for the power cuts.")
@click.option(
    "--power-cuts",
    default=4,
    show_default=True,
    type=click.IntRange(1),
    help="Number of power cuts.",
)
@click.option(
    "--keep",
    type=CallerPath(file_okay=False),
    help="Keep the disks and console logs in this directory, and continue with those it has.",
)
def mirror(parts: tuple[str, ...], seed: int, power_cuts: int, keep: Path | None) -> None:
    """Test a server with a mirrored, encrypted system disk. By default, all parts run.

    \b
    used         leave an array and a volume group on two disks
    install      install on them with an unattended ISO, under Secure Boot
    degraded     pull the first disk, boot and update
    stale        put it back, alone and then with the second
    replace      replace it with an empty disk, and rebuild
    rollback     pull the second disk, roll back, and put it back
    power-cuts   cut the power while updates reach the other disk
    config       mirror another machine by its config, and fail a disk while it runs

    All parts but the last share their disks. The exit status is 1 if a confirmed row is lost, or
    any other check fails.
    """
    with scenario() as context:
        mirrored_disk.run(context, parts or mirrored_disk.PARTS, seed, power_cuts, keep)

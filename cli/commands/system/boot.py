"""`./strake boot` and `./strake ssh`: run the image in a virtual machine and log in to it."""

import contextlib
import dataclasses
import os
import sys
from pathlib import Path

import click

from cli import namespace_machine, remote
from cli.machines import find_machine, vm_programs, wait_for_ssh
from cli.options.image_variant import (
    architecture_option,
    brand_option,
    firmware_option,
    flavor_of,
    flavor_option,
    is_given,
    require_flavor_of,
)
from cli.options.quantities import Mebibytes
from cli.paths import CallerPath
from cli.progress.builds import log
from cli.work_tree_images import build_disk
from services.lib.cli.table import table_lines
from services.lib.proc import Output, run
from services.lib.release import architectures, variants
from services.lib.release.architectures import Architecture
from tests.harness.mocks.clouds import Instance
from tests.harness.mocks.clouds.guest import GUESTS, mock_cloud
from tools.buildsystem import head_start
from tools.vm import console
from tools.vm.check import BootReport, boot_check
from tools.vm.image import Image
from tools.vm.launch import Options, check_arm64, launched, vm_dir
from tools.vm.programs import Programs
from tools.vm.spec import Credential
from tools.vm.state import DEFAULT_NAME, claim
from tools.vm.tree import diagnose_corruption

_MEMORY = 1024
_CHECK_MEMORY = 512
"""Default memory in MiB: for interactive use, and for `--check`, as in the published figures."""

_WITH_NAMESPACES = ("namespaces", "name", "brand", "flavor", "config", "keep")
"""The parameters that may be given together with `--namespaces`."""

_TOOLS = ("mkimage", "bios", "vm")
"""The sets of build and VM programs that a first boot needs, in the order in which it needs them.

They are unpacked in the background while the build starts, unless the build is remote.
"""


@click.command()
@click.option("--name", default=DEFAULT_NAME, show_default=True, help="Name of the machine.")
@click.option(
    "--memory",
    type=Mebibytes(64),
    help=f"Memory, such as 2G, or in MiB.  [default: {_MEMORY}, or {_CHECK_MEMORY} with --check]",
)
@click.option(
    "--cpus", default=2, show_default=True, type=click.IntRange(1), help="Number of CPUs."
)
@click.option(
    "--accel",
    default="auto",
    show_default=True,
    type=click.Choice(["auto", "kvm", "tcg"]),
    help="Accelerator: kvm (hardware), tcg (emulation), or auto (KVM if available).",
)
@click.option("--direct", is_flag=True, help="Boot the kernel directly, without UEFI firmware.")
@click.option(
    "--disk-size",
    type=Mebibytes(1),
    help="Size of the disk, such as 8G, or in MiB; the state partition grows to fill it.",
)
@click.option(
    "--image",
    type=CallerPath(file_okay=False, exists=True),
    help="Boot the image in this directory instead of building one.",
)
@brand_option
@flavor_option
@architecture_option
@firmware_option
@click.option(
    "--config",
    type=CallerPath(dir_okay=False, exists=True),
    help="Provision the machine with this cloud-config, Ignition or Butane file, or script.",
)
@click.option(
    "--cloud",
    type=click.Choice(sorted(GUESTS)),
    help="Simulate this cloud. The machine can reach only a mock of its metadata service.",
)
@click.option("--tpm", is_flag=True, help="Attach an emulated TPM 2.0, for disk encryption.")
@click.option("--keep", is_flag=True, help="Keep the data and the TPM of the previous run.")
@click.option(
    "--namespaces",
    is_flag=True,
    help="Start the system in seconds, without its kernel, a disk or a network, and open a shell.",
)
@click.option("--check", is_flag=True, help="Boot headless, print a report, and exit.")
@click.option("--json", "as_json", is_flag=True, help="With --check: print the report as JSON.")
@click.option("--netdev", default="", hidden=True, help="For tests: the value of QEMU's -netdev.")
def boot(
    name: str,
    memory: int | None,
    cpus: int,
    accel: str,
    direct: bool,
    disk_size: int | None,
    image: Path | None,
    brand: str,
    flavor: str | None,
    architecture: Architecture,
    firmware: str,
    config: Path | None,
    cloud: str | None,
    tpm: bool,
    keep: bool,
    namespaces: bool,
    check: bool,
    as_json: bool,
    netdev: str,
) -> None:
    """Build the image, boot it, and log in as core on its serial console.

    \b
    ./strake boot                  exit with Ctrl-], or run poweroff in the machine
    ./strake ssh                   log in from another terminal
    ./strake boot --check          report boot times, memory and failed units
    ./strake boot --namespaces     start in seconds, without a virtual machine
    ./strake boot --accel tcg      boot without hardware virtualisation
    ./strake boot --brand acme     boot the image of os/brands/acme
    ./strake boot --flavor lean    boot the image with Strake's own kernel
    ./strake boot --arch arm64     boot the image for arm64, under emulation
    ./strake boot --firmware bios  boot with a BIOS instead of UEFI
    ./strake boot --config FILE    provision the machine with FILE
    ./strake boot --tpm --config FILE          with a TPM, so that FILE can encrypt STATE
    ./strake boot --cloud ec2 --config FILE    pass FILE as EC2 user data

    The first build takes minutes. That of the lean flavor compiles a kernel, which takes about an
    hour of CPU time.

    With --check, the exit status is 1 if the machine is not healthy. Each run starts from a fresh
    disk, unless you pass --keep, which keeps /etc and /var even if the image has changed. To see a
    change without leaving the machine, use `./strake push`.
    """
    if namespaces:
        _reject_vm_options()
        variant = variants.of(architecture, flavor_of(brand, flavor))
        user_data = config.read_bytes() if config else None
        sys.exit(namespace_machine.run(name, brand, variant, user_data, keep=keep))
    if as_json and not check:
        raise click.UsageError("--json requires --check")
    if direct and firmware == "bios":
        raise click.UsageError("--direct and --firmware exclude each other")
    if netdev and cloud:
        raise click.UsageError("--netdev and --cloud exclude each other")
    if image and flavor:
        raise click.UsageError("--image and --flavor exclude each other")
    if image and is_given("architecture"):
        raise click.UsageError("--image and --arch exclude each other; an image knows its own")
    require_flavor_of(architecture, flavor)
    options = Options(
        name=name,
        memory=memory or (_CHECK_MEMORY if check else _MEMORY),
        cpus=cpus,
        accel=accel,
        direct=direct,
        bios=firmware == "bios",
        disk_size=disk_size,
        keep=keep,
        tpm=tpm,
        outbound=not (check or netdev),
        netdev=netdev,
        # With --cloud, the mock's metadata service delivers the config instead.
        extra=fw_cfg_args(config) if config and not cloud else (),
    )
    if architecture == architectures.ARM64:
        check_arm64(options)
    # Reserve the machine's name during the build. If another machine has it, this fails before the
    # build starts. Meanwhile, `ssh` and `push` see that the machine is coming, and wait for it.
    with claim(vm_dir(), name):
        directory = image or _build_image(brand, architecture, flavor)
        programs = vm_programs(architecture)
    with contextlib.ExitStack() as stack:
        if cloud:
            cloud_data = Instance(user_data=config.read_bytes() if config else b"")
            options = stack.enter_context(mock_cloud(cloud, cloud_data, options))
        stack.enter_context(diagnose_corruption(programs.root))
        if not check:
            _run_interactive(directory, options, programs)
            return
        report = boot_check(directory, options, programs, notify=log)
    click.echo(report.to_json() if as_json else render(report))
    sys.exit(0 if report.ok else 1)


@click.command(context_settings={"ignore_unknown_options": True})
@click.option("--name", default=DEFAULT_NAME, show_default=True, help="Name of the machine.")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def ssh(name: str, command: tuple[str, ...]) -> None:
    """Log in to the machine started by ./strake boot, or run COMMAND on it.

    \b
    ./strake ssh
    ./strake ssh systemctl status
    ./strake ssh -- journalctl -b -p warning

    Waits if the machine is still booting. Exits with the status of COMMAND.
    """
    machine = find_machine(name)
    programs = vm_programs()
    wait_for_ssh(machine)
    terminal = not command and os.isatty(0)
    argv = programs.argv("ssh", *machine.login.arguments(command, terminal=terminal))
    env = {**programs.env, "TERM": os.environ.get("TERM", "dumb")}
    sys.exit(run(argv, env=env, output=Output.TERMINAL, check=False).returncode)


def fw_cfg_args(config: Path) -> tuple[str, ...]:
    """Return the QEMU arguments that pass a config file to the machine through fw_cfg.

    A comma separates QEMU's options, so one in the file's path is escaped by doubling it.
    """
    file = str(config).replace(",", ",,")
    return ("-fw_cfg", f"name=opt/org.strake/config,file={file}")


def render(report: BootReport) -> str:
    """Format a boot report as text."""
    used = report.memory_used
    rows = (
        ("version", report.version),
        ("mode", f"{report.mode}, {report.accel}, {report.cpus} CPUs, {report.memory} MiB"),
        ("kernel", _seconds(report.kernel_start)),
        ("preinit", _seconds(report.preinit)),
        ("systemd", _seconds(report.systemd)),
        ("login", _seconds(report.login)),
        ("running", _seconds(report.running)),
        ("ssh", "unknown" if report.ssh is None else "works"),
        ("memory used", "unknown" if used is None else f"{used:.0f} MiB when idle"),
        ("state", report.state or "unknown"),
        ("failed units", ", ".join(report.failed_units) or "none"),
        ("console", report.log),
    )
    lines = table_lines(rows, min_widths=(13,), gap=1)
    lines += [f"problem       {problem}" for problem in report.problems]
    return "\n".join([*lines, "healthy" if report.ok else "NOT healthy"])


def _reject_vm_options() -> None:
    for parameter in click.get_current_context().command.params:
        if parameter.name not in _WITH_NAMESPACES and is_given(str(parameter.name)):
            raise click.UsageError(f"--namespaces and {parameter.opts[0]} exclude each other")


def _build_image(brand: str, architecture: Architecture, flavor: str | None) -> Path:
    variant = variants.of(architecture, flavor_of(brand, flavor))
    with head_start.unpacking(() if remote.configured() else _TOOLS):
        return build_disk(brand, variant)


def _run_interactive(directory: Path, options: Options, programs: Programs) -> None:
    login = (Credential("agetty.autologin", b"core"), Credential("login.noauth", b"yes"))
    with_login = dataclasses.replace(options, credentials=login)
    image = Image.load(directory)
    click.echo("exit with Ctrl-], or run poweroff in the machine", err=True)
    with (
        console.Screen() as screen,
        launched(image, with_login, programs, tap=screen.show, notify=log) as machine,
    ):
        console.attach(machine, screen)
        if machine.alive:
            click.echo("\r\npowering off the machine", err=True)
            machine.shutdown()


def _seconds(value: float | None) -> str:
    return "unknown" if value is None else f"{value:.1f} s"

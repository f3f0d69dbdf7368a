"""`./strake installer`: make a copy of a released ISO that installs unattended."""

import re
from pathlib import Path

import click

from cli.commands.system import image_inventory
from cli.hints import shell_path
from cli.options.image_variant import brand_option, flavor_of, flavor_option
from cli.paths import CallerPath
from services.config import ctl
from services.config.desired import BOOT_DISK, DesiredState
from services.config.errors import ConfigError
from services.installer import settings
from services.installer.settings import Settings, SettingsError
from services.lib import files
from services.lib.release import flavors

_DEVICE = re.compile(r"/dev/[\w#+.:=@\\/-]+", re.ASCII)
_NO_DISK = re.compile(
    r"/dev/((s|v|xv)d[a-z]+\d+|(nvme\d+n\d+|mmcblk\d+|loop\d+)p\d+|disk/.*-part\d+"
    r"|disk/by-(part)?(label|uuid)/.*|(nvme|ng|sr|sg|dm-)\d+|mmcblk\d+(boot\d|rpmb)"
    r"|(md|mapper/).*|disk/by-id/(md|dm|lvm)-.*|.*/)"
)
"""Partitions, file systems, controllers, drives for CDs, arrays and logical volumes."""


@click.command()
@click.argument("iso", type=CallerPath(dir_okay=False, exists=True))
@click.option(
    "--disk",
    "disks",
    metavar="DEVICE",
    multiple=True,
    help="The disk to install on. Repeat it to take the first one that the machine has."
    "  [default: the first disk of the config's mirror]",
)
@click.option(
    "--mirror",
    "mirrors",
    metavar="DEVICE",
    multiple=True,
    help="A further disk that mirrors the system.  [default: the disks of the config's mirror]",
)
@click.option(
    "--config",
    type=CallerPath(dir_okay=False, exists=True),
    help="The new machine's config.  [default: the brand's default config]",
)
@click.option(
    "--factory",
    type=CallerPath(file_okay=False, exists=True),
    help="A directory with files for /oem, such as a certificate. A factory reset keeps them.",
)
@click.option(
    "--erase", is_flag=True, help="Install even if the disk has data, which is then lost."
)
@click.option(
    "-o", "--output", type=CallerPath(dir_okay=False), required=True, help="Write this file."
)
@brand_option
@flavor_option
def installer(
    *,
    iso: Path,
    disks: tuple[str, ...],
    mirrors: tuple[str, ...],
    config: Path | None,
    factory: Path | None,
    erase: bool,
    output: Path,
    brand: str,
    flavor: str | None,
) -> None:
    """Make a copy of ISO that installs itself, without a question or a network.

    \b
    ./strake installer acme_400.0.0-metal.iso --disk /dev/sda --config config.bu -o install.iso

    A machine that boots the copy installs the system and reboots into it. It does not install again
    when it boots the copy again. Nothing that is signed changes, so Secure Boot accepts the copy.
    Anyone with the copy can read the config and the factory's files. See
    docs/install/bare-metal.md.
    """
    _check_names(disks, "--disk")
    _check_names(mirrors, "--mirror")
    _check_output(output, iso, config)
    flavor = _flavor_of_iso(iso, brand, flavor)
    data, desired = _checked(config, brand, flavor) if config else (b"", DesiredState())
    mirrors = _mirrors(disks, mirrors, desired, flavor)
    disks = disks or desired.mirror[:1]
    if not disks:
        raise click.MissingParameter(param_hint="'--disk'", param_type="option")
    wanted = Settings(
        disks=disks,
        mirrors=mirrors,
        erase=erase,
        config=data,
        factory=_files_in(factory) if factory else (),
    )
    try:
        _write_copy(iso, output, wanted)
    except SettingsError as error:
        raise SettingsError(f"{shell_path(iso)}: {error.message}", error.hint) from error
    system_disk = " or ".join(disks)
    target = " and ".join(dict.fromkeys((system_disk, *mirrors)))
    effect = f"ERASES {target} and installs on it" if erase else f"installs on a blank {target}"
    click.echo(f"wrote {shell_path(output)}: a machine that boots it {effect}")


def _check_output(output: Path, iso: Path, config: Path | None) -> None:
    if output.exists() and output.samefile(iso):
        raise click.UsageError(
            "the output is the ISO itself, which would no longer match its release"
        )
    if config and output.exists() and output.samefile(config):
        raise click.UsageError("the output is the config, which would be lost")
    if output.exists() and not output.is_file():
        raise click.UsageError(f"{output} is not a file; write the finished ISO to a stick with dd")


def _flavor_of_iso(iso: Path, brand: str, flavor: str | None) -> str:
    # The flavor decides what the config is checked against. Without --flavor, the name of the ISO
    # tells it: acme_400.0.0-metal.iso and acme_400.0.0-arm64.iso both have the metal flavor,
    # and acme_400.0.0.iso has the lean one.
    if not flavor and re.search(r"_\d+\.\d+\.\d+$", iso.stem):
        flavor = flavors.LEAN
    is_metal = not flavor and iso.stem.endswith(("-metal", "-arm64"))
    return flavors.METAL if is_metal else flavor_of(brand, flavor)


def _write_copy(iso: Path, output: Path, wanted: Settings) -> None:
    with iso.open("rb") as source:
        # The ISO has a file of fixed size that is reserved for the settings. The copy differs
        # from the ISO only in those bytes.
        offset, size = settings.locate(source)
        if offset + size > iso.stat().st_size:
            raise SettingsError("it is truncated", "download it again")
        source.seek(0)
        with files.atomic_writer(output, mode=0o600) as copy:
            while chunk := source.read(1 << 20):
                copy.write(chunk)
            copy.seek(offset)
            copy.write(wanted.encode(size))


def _files_in(directory: Path) -> tuple[tuple[str, int, bytes], ...]:
    """Return the relative path, the mode and the contents of each file below a directory."""
    paths = sorted(filter(Path.is_file, directory.rglob("*")))
    if not paths:
        raise click.BadParameter(f"{shell_path(directory)} has no files", param_hint="--factory")
    if sum(path.stat().st_size for path in paths) > settings.MAX_BYTES:
        raise click.BadParameter(f"{shell_path(directory)} is too large", param_hint="--factory")
    return tuple(
        (str(path.relative_to(directory)), path.stat().st_mode & 0o777, path.read_bytes())
        for path in paths
    )


def _check_names(disks: tuple[str, ...], option: str) -> None:
    for disk in disks:
        if set(disk) & set(",;*?[{ "):
            raise click.BadParameter(
                f"{disk} is not one name; repeat {option} for each disk", param_hint=option
            )
        if not _DEVICE.fullmatch(disk) or _NO_DISK.fullmatch(disk):
            raise click.BadParameter(
                f"{disk} is not a whole disk, such as /dev/sda or /dev/nvme0n1", param_hint=option
            )


def _mirrors(
    disks: tuple[str, ...], given: tuple[str, ...], desired: DesiredState, flavor: str
) -> tuple[str, ...]:
    """Return the disks of the mirror, from --mirror or from the config."""
    if desired.mirror:
        _check_names(desired.mirror, "--config")
        if other := next((disk for disk in (*disks, *given) if disk not in desired.mirror), None):
            raise click.UsageError(f"{other} is not a disk of the config's mirror; omit it")
        return desired.mirror
    if given and flavor != flavors.METAL:
        raise click.UsageError("--mirror needs an ISO with Debian's kernel")
    if given and any(disk.device == BOOT_DISK for disk in desired.disks):
        raise click.UsageError("the config partitions the system disk, but STATE fills a mirror")
    repeats_a_disk = len(set(given)) < len(given) or not set(disks).isdisjoint(given)
    if repeats_a_disk:
        raise click.UsageError("--disk and --mirror must name different disks")
    return given


def _checked(config: Path, brand: str, flavor: str) -> tuple[bytes, DesiredState]:
    """Return a config's contents and meaning. Raises ConfigError if a machine would reject it."""
    data = ctl.read_file(config)
    result = image_inventory.check(data, brand, flavor)
    for line in result.lines():
        click.echo(line, err=True)
    if result.exit_status:
        raise ConfigError(f"{shell_path(config)} has errors, so no ISO was written")
    return data, result.desired or DesiredState()

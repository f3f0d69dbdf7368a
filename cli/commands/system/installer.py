"""`./strake installer`: make a copy of a released ISO that installs unattended."""

from __future__ import annotations

import re
from pathlib import Path

import click

from cli.commands.system import image_inventory
from cli.hints import shell_path
from cli.options.image_variant import brand_option, flavor_of, flavor_option, is_given
from cli.paths import CallerPath
from services.config import ctl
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
    required=True,
    help="The disk to install on. Repeat it to take the first one that the machine has.",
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
    config: Path | None,
    factory: Path | None,
    erase: bool,
    output: Path,
    brand: str,
    flavor: str,
) -> None:
    """Make a copy of ISO that installs itself, without a question or a network.

    \b
    ./strake installer acme_400.0.0-metal.iso --disk /dev/sda --config config.bu -o install.iso

    A machine that boots the copy installs the system and reboots into it. It does not install again
    when it boots the copy again. Nothing that is signed changes, so Secure Boot accepts the copy.
    Anyone with the copy can read the config and the factory's files. See
    docs/install/bare-metal.md.
    """
    for disk in disks:
        if set(disk) & set(",;*?[{ "):
            raise click.BadParameter(
                f"{disk} is not one name; repeat --disk for each disk", param_hint="--disk"
            )
        if not _DEVICE.fullmatch(disk) or _NO_DISK.fullmatch(disk):
            raise click.BadParameter(
                f"{disk} is not a whole disk, such as /dev/sda or /dev/nvme0n1", param_hint="--disk"
            )
    if output.exists() and output.samefile(iso):
        raise click.UsageError(
            "the output is the ISO itself, which would no longer match its release"
        )
    if config and output.exists() and output.samefile(config):
        raise click.UsageError("the output is the config, which would be lost")
    if output.exists() and not output.is_file():
        raise click.UsageError(f"{output} is not a file; write the finished ISO to a stick with dd")
    # The flavor decides what the config is checked against. Without --flavor, the name of the ISO
    # tells it: acme_400.0.0-metal.iso and acme_400.0.0-arm64.iso both have the metal flavor.
    is_metal = not is_given("flavor") and iso.stem.endswith(("-metal", "-arm64"))
    flavor = flavors.METAL if is_metal else flavor_of(brand, flavor)
    wanted = Settings(
        disks=disks,
        erase=erase,
        config=_checked(config, brand, flavor) if config else b"",
        factory=_files_in(factory) if factory else (),
    )
    try:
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
    except SettingsError as error:
        raise SettingsError(f"{shell_path(iso)}: {error.message}", error.hint) from error
    target = " or ".join(disks)
    effect = f"ERASES {target} and installs on it" if erase else f"installs on a blank {target}"
    click.echo(f"wrote {shell_path(output)}: a machine that boots it {effect}")


def _files_in(directory: Path) -> tuple[tuple[str, int, bytes], ...]:
    paths = sorted(filter(Path.is_file, directory.rglob("*")))
    if not paths:
        raise click.BadParameter(f"{shell_path(directory)} has no files", param_hint="--factory")
    if sum(path.stat().st_size for path in paths) > settings.MAX_BYTES:
        raise click.BadParameter(f"{shell_path(directory)} is too large", param_hint="--factory")
    return tuple(
        (str(path.relative_to(directory)), path.stat().st_mode & 0o777, path.read_bytes())
        for path in paths
    )


def _checked(config: Path, brand: str, flavor: str) -> bytes:
    """Return a config's contents. Raises ConfigError if a machine would not apply it."""
    data = ctl.read_file(config)
    result = image_inventory.check(data, brand, flavor)
    for line in result.lines():
        click.echo(line, err=True)
    if result.exit_status:
        raise ConfigError(f"{shell_path(config)} has errors, so no ISO was written")
    return data

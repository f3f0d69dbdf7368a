"""Selects the flavor of a release, and refuses a release that cannot boot this machine."""

from __future__ import annotations

from pathlib import Path

from services.lib.disk import mirrored_disk, pe
from services.lib.release import architectures, flavors
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.secureboot.boot_files import Places
from services.lib.secureboot.esp import Esp
from services.lib.trust.layout import Offer
from services.update.delta.uki import command_line
from services.update.errors import UnsupportedError
from services.update.install.architecture import require_built
from services.update.install.encryption import require_unlockable
from services.update.install.secure_boot import require_accepted
from services.update.machine.disk import BootDisk


def flavor_of(offer: Offer, flavor: str) -> Offer:
    """Return the offer of a flavor for this machine's architecture. Raises UnsupportedError."""
    architecture = architectures.running()
    require_built(offer, architecture)
    if (found := offer.of_variant(Variant(architecture, flavor))) is None:
        built = (files for files in offer.all_files if files.architecture == architecture)
        published = ", ".join(flavors.label(files.flavor) for files in built)
        raise UnsupportedError(
            f"{offer.version} cannot boot this machine: it needs the flavor"
            f" {flavors.label(flavor)}, and that release has only: {published}",
            "use another release, or set FLAVOR in /etc/coreos/update.conf",
        )
    return found


def require_bootable(machine: BootDisk, uki: Path, version: Version) -> None:
    """Check that the firmware can start the release with this UKI, and that it can unlock STATE.

    Raises:
        UnsupportedError: it cannot. The message gives the cause.
    """
    if machine.has_bios:
        with uki.open("rb") as image:
            if pe.BIOS_SECTION not in pe.sections(image):
                raise UnsupportedError(
                    f"{version} cannot boot this machine: its firmware is a BIOS, and that release"
                    " supports only UEFI",
                    "use a newer release",
                )
    if machine.is_mirrored:
        with uki.open("rb") as image:
            if not mirrored_disk.is_supported_by(command_line(image)):
                raise UnsupportedError(
                    f"{version} cannot boot this machine: its system disk is mirrored, and that"
                    " release does not support a mirror",
                    "use a newer release with Debian's kernel",
                )
    require_unlockable(uki, version)
    if firmware := machine.firmware:
        esp = Esp(machine.esp, Places(architectures.running()))
        require_accepted(firmware, esp, uki, machine.image(machine.running.partition), version)

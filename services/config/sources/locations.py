"""User data that lies somewhere in the machine, or behind an address that somebody handed over.

The kernel's arguments are inside a signed image, so an address can come with them only where no
signature covers them: from a network boot (PXE), from a hypervisor that loads the kernel itself, or
by SMBIOS (`io.systemd.stub.kernel-cmdline-extra`) without Secure Boot. The serial number of the
firmware takes one as well, in cloud-init's words: `ds=nocloud;s=http://…/`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.sources.metadata import Metadata
from services.config.sources.system import Files, System

_FW_CFG = "/sys/firmware/qemu_fw_cfg/by_name/opt"
_CREDENTIAL = "/run/credentials/@system/strake."
FILES = (
    f"{_FW_CFG}/org.strake/config/raw",
    f"{_FW_CFG}/com.coreos/config/raw",
    f"{_FW_CFG}/org.flatcar-linux/config/raw",
)
"""What the hypervisor's owner hands over at each start."""

KEPT = (
    "/var/lib/coreos-vagrant/vagrantfile-user-data",
    "/var/lib/coreos-install/user_data",
)
"""Where Vagrant and CoreOS's installer put it."""

BOOT = "/run/strake/boot"
OEM = "/run/strake/oem"
"""Copies of what preinit found on these partitions, which are mounted only when they are used."""

_ARGUMENTS = ("cloud-config-url", "ignition.config.url", "coreos.config.url", "flatcar.config.url")
_SEED = re.compile(r"ds=nocloud(?:-net)?;(?:\S*;)?(?:s|seedfrom)=([^;\s]+)")


def first(system: System, paths: tuple[str, ...]) -> Metadata | None:
    """The user data in the first of several files that has any."""
    for path in paths:
        if data := system.read(path):
            return Metadata(user_data=data)
    return None


def credentials(system: System) -> Files:
    """Credentials `strake.user-data`, `strake.meta-data` and so on, as the files of a drive."""
    return lambda name: system.read(f"{_CREDENTIAL}{name}")


def oem(system: System) -> Metadata:
    """The partition of whoever sells the machine, as CoreOS and Flatcar have it."""
    return Metadata(
        user_data=system.read(f"{OEM}/config.ign") or None,
        vendor_data=system.read(f"{OEM}/cloud-config.yml") or None,
    )


def boot(system: System) -> Files:
    """The boot partition, which any computer can write to, as a drive."""
    return lambda name: system.read(f"{BOOT}/{name}")


def addresses(system: System) -> Iterator[tuple[str, bool]]:
    """Where user data is, and whether other files of a NoCloud drive lie beside it."""
    arguments = system.arguments
    for name in _ARGUMENTS:
        if address := arguments.get(name):
            yield address, False
    for place in (system.value("/proc/cmdline"), system.dmi("product_serial")):
        if seed := _SEED.search(place):
            yield seed[1], True

"""Find the system disk, which is the disk under the running root file system.

Labels and UUIDs cannot identify it: a snapshot, and any other disk written from the same image, has
the same ones. The kernel's device tree in sysfs is unambiguous.
Of a mirror, the system disk is the primary disk, which preinit has chosen.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

from services.lib.disk import mirrored_disk
from services.update.errors import UnsupportedError

SYSFS = Path("/sys")

_ROOT_DEVICE = "dm-0"
"""The dm-verity device that the kernel command line creates."""
_OWN_LABELS = frozenset({"ROOT-A", "ROOT-B", "STATE"})


class SystemDisk(NamedTuple):
    """The system disk. `directory` is its place in `sysfs`."""

    directory: Path
    sysfs: Path = SYSFS

    @property
    def device(self) -> Path:
        """The block device of the whole disk."""
        return Path("/dev", self.directory.name)

    def partition(self, number: int) -> Path:
        """Return the block device of a partition. Raises UnsupportedError."""
        for file in self.directory.glob("*/partition"):
            if int(file.read_text()) == number:
                return Path("/dev", file.parent.name)
        raise UnsupportedError(f"{self.device} has no partition {number}")

    def require_mounted(self, mount_point: Path) -> None:
        """Raise UnsupportedError unless `mount_point` shows a partition of this disk."""
        # The final "/." makes an automount mount its partition.
        device_number = os.stat(f"{mount_point}/.").st_dev
        partition = (
            self.sysfs / f"dev/block/{os.major(device_number)}:{os.minor(device_number)}"
        ).resolve()
        if partition.parent != self.directory:
            source = f"/dev/{partition.name}" if partition.exists() else "no partition"
            raise UnsupportedError(
                f"{mount_point} shows {source}, but the machine runs from {self.device}",
                f"unmount it, and remove any entry for it from /etc/fstab; {mount_point} is then"
                " mounted automatically",
                command=f"sudo systemctl stop {mount_point}",
            )

    def lookalikes(self) -> list[Path]:
        """Return the other disks that have this operating system's partitions.

        Loop and network block devices are left out, because the machine cannot boot from them.
        """
        return [
            Path("/dev", disk.name)
            for disk in sorted((self.sysfs / "block").iterdir())
            if disk.resolve() != self.directory
            and not disk.name.startswith(("loop", "nbd"))
            and _labels(disk) >= _OWN_LABELS
        ]


def find(sysfs: Path = SYSFS) -> SystemDisk | None:
    """Return the system disk, or None if the machine does not run from a partition."""
    if primary := mirrored_disk.primary(sysfs.parent):
        return SystemDisk((sysfs / "block" / primary).resolve(), sysfs)
    for partition in (sysfs / "block" / _ROOT_DEVICE / "slaves").glob("*"):
        if (partition / "partition").exists():
            return SystemDisk(partition.resolve().parent, sysfs)
    return None


def notes(sysfs: Path = SYSFS) -> list[str]:
    """Return a warning for each other disk that the next boot could use by mistake."""
    disk = find(sysfs)
    if disk is None:
        return []
    return [
        f"{other} also holds this operating system, and the firmware or the kernel may pick it at"
        f" the next boot; the machine runs from {disk.device}, and updates only that disk;"
        f" detach or wipe {other} before a reboot"
        for other in disk.lookalikes()
    ]


def _labels(disk: Path) -> set[str]:
    """Return the labels of the partitions of a disk, which is given by its directory in sysfs."""
    try:
        lines = [line for file in disk.glob("*/uevent") for line in file.read_text().splitlines()]
    except (OSError, UnicodeError):  # the disk is being detached, or is not one of ours
        return set()
    return {line.removeprefix("PARTNAME=") for line in lines if line.startswith("PARTNAME=")}

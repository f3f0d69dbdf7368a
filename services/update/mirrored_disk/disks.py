"""Find the disks that may belong to a mirror, and mount their ESPs."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from services.lib import proc
from services.lib.disk import mirrored_disk
from services.update.delta.hashtree import VerityParams
from services.update.machine.disk import DiskPaths
from services.update.machine.system_disk import SYSFS, SystemDisk

ESP, OEM, MEMBER = 1, 4, 5
"""The numbers of partitions."""
_NEVER_BOOTED = ("dm-", "loop", "md", "nbd", "ram", "zram")


def named(name: str) -> SystemDisk:
    """Return the disk with a kernel name, such as sda."""
    return SystemDisk((SYSFS / "block" / name).resolve())


def candidates() -> list[str]:
    """Return the kernel names of the disks that have a partition in the place of a member."""
    return sorted(
        member.parent.parent.name
        for member in (SYSFS / "block").glob(f"*/*{MEMBER}/partition")
        if not member.parent.name.startswith(_NEVER_BOOTED) and int(member.read_text()) == MEMBER
    )


def describe(name: str) -> str:
    """Return what identifies a disk in later boots, when another may have its kernel name."""
    listed = proc.run(["lsblk", "-dno", "MODEL,SERIAL", f"/dev/{name}"], check=False).text
    return " ".join(listed.split()) or f"the disk at {named(name).directory.parents[1]}"


def check_esp(name: str) -> None:
    """Repair the unmounted ESP of a disk after a power cut. Mounting it reports what remains."""
    proc.run(["/usr/lib/strake/check-esp", named(name).partition(ESP)], check=False)


def running_root() -> VerityParams:
    """Return the dm-verity parameters of the running slot."""
    return VerityParams.from_command_line(Path("/proc/cmdline").read_text())


@contextmanager
def mounted(name: str) -> Iterator[DiskPaths]:
    """Mount the ESP of a disk. A mount on /boot shares the file system, and so its options."""
    disk = named(name)
    place = Path(tempfile.mkdtemp(prefix="esp-", dir=mirrored_disk.DIRECTORY.parent))
    try:
        options = "umask=0077,noexec,nosuid,nodev"
        proc.run(["mount", "-t", "vfat", "-o", options, disk.partition(ESP), place])
        try:
            yield DiskPaths(disk.device, disk.partition, place)
        finally:
            proc.run(["umount", place], check=False)
    finally:
        with suppress(OSError):
            place.rmdir()


def alert(text: str) -> None:
    """Show a line on all consoles, and in the journal."""
    # <0> is the priority "emergency", which the kernel prints even on a quiet console.
    Path("/dev/kmsg").write_text(f"<0>mirror: {' '.join(text.split())[:800]}\n")

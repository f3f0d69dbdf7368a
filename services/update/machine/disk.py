"""Read the state of the A/B slots and the ESP, and apply update steps to them.

The *slots* are the partitions ROOT-A and ROOT-B. One holds the running release, and an update goes
to the other. A release boots from its unified kernel image (UKI) on the EFI system partition (ESP).
An *entry* describes one such UKI, whose command line names the version and the slot's UUID.

The module `slots` computes the steps of an update from the state that `BootDisk` reads, and does no
I/O itself. `BootDisk.apply` carries the steps out.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO
from uuid import UUID

from services.lib import files
from services.lib.disk import mirrored_disk
from services.lib.disk.live_gpt import PartitionTable
from services.lib.release import development, flavors
from services.lib.release.running_version import booted_version
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.secureboot.firmware import Firmware
from services.lib.systemd import systemctl
from services.update import delta
from services.update.delta import uki
from services.update.delta.hashtree import VerityParams
from services.update.errors import IntegrityError, UnsupportedError, UpdateError
from services.update.machine import slots, system_disk
from services.update.machine.cmdline import is_bios_boot
from services.update.machine.status import Result
from services.update.machine.write_behind import open_slot

ESP = Path("/boot")
UKI_DIR = Path("EFI/Linux")
ROOT = Path("/run/strake/root")
"""Where update-engine.service bind-mounts the root file system, without its submounts."""
_SLOT = "ROOT-"
_PART = "next.part"
"""Temporary name of a UKI. It is fixed, so leftovers of power failures cannot fill the ESP."""
_CHUNK = 1 << 20
_MIRROR_UNIT = "strake-mirror@update.service"

Write = Callable[[BinaryIO], None]
"""A callback that writes a complete slot, and raises if the result fails verification."""


@dataclass(frozen=True, slots=True)
class DiskPaths:
    """The paths through which the agent accesses the boot disk.

    Attributes:
        disk: the block device of the whole disk.
        partition: maps a partition number to its block device.
        esp: the mount point of the EFI system partition.
        root: a mount of the running root file system without the mounts that cover parts of `/`.
        firmware: this machine's UEFI variables, or None if the machine does not boot from `disk`.
        update_mirror: copies the slots and the ESP to the other disks, if `disk` is mirrored.
    """

    disk: Path
    partition: Callable[[int], Path]
    esp: Path
    root: Path = ROOT
    firmware: Firmware | None = None
    update_mirror: Callable[[], object] | None = None


class BootDisk:
    """A machine's A/B slots and UKIs. This is the only class that modifies them.

    `running` has the dm-verity parameters of the running slot, from the kernel command line. Its
    `partition` is the slot's partition UUID, which is derived from the root hash.

    Raises:
        UnsupportedError: the machine was not booted from a disk with A/B slots.
    """

    def __init__(self, paths: DiskPaths, command_line: str) -> None:
        self._paths = paths
        self.running = VerityParams.from_command_line(command_line)
        self.version = version_of(command_line)
        self.flavor = flavors.of_command_line(command_line)
        self.is_development = development.is_image(command_line)
        self.has_bios = is_bios_boot(command_line)
        self.esp = paths.esp
        self.firmware = paths.firmware
        self.is_mirrored = paths.update_mirror is not None
        self.read_disk_state()  # This raises if the disk has no A/B slots.

    @property
    def boot_unconfirmed(self) -> bool:
        """Whether the running release has not been marked good yet."""
        entry = self.read_disk_state().entry(self.running.partition)
        return entry is not None and entry.boot_unconfirmed

    @property
    def previous(self) -> Version | None:
        """The version in the inactive slot, if that slot is bootable."""
        disk = self.read_disk_state()
        entry = disk.entry(disk.inactive.partition)
        return entry.version if entry else None

    @property
    def next_boot_version(self) -> Version | None:
        """The version in the inactive slot, if it boots next."""
        disk = self.read_disk_state()
        order = slots.boot_order(disk.entries)
        if order and order[0].partition == disk.inactive.partition:
            return order[0].version
        return None

    def read_disk_state(self) -> slots.Disk:
        """Read the current state of the partition table and the ESP."""
        root_slots = read_slots(self._paths.disk)
        if len(root_slots) != 2 or all(
            slot.partition != self.running.partition for slot in root_slots
        ):
            raise _no_slots()
        stats = os.statvfs(self._paths.esp)
        free = stats.f_bavail * stats.f_frsize
        entries = tuple(read_entries(self._paths.esp))
        return slots.Disk(self.running.partition, root_slots, entries, free)

    def apply(self, step: slots.Step, kernel: Path, write: Write) -> None:
        """Apply one step and sync it to disk.

        Args:
            kernel: the path of the new release's UKI.
            write: writes the contents of the inactive slot, for `WriteSlot`.
        """
        match step:
            case slots.Remove(file):
                (self._uki_dir / file).unlink()
            case slots.Rename(file, new):
                rename_uki(self._uki_dir / file, self._uki_dir / new)
            case slots.InstallUki(file):
                self._install_uki(kernel, file)
            case slots.InvalidateSlot(slot):
                self._set_uuid(slot, slots.UNFINISHED)
            case slots.WriteSlot(slot):
                with open_slot(self.device(slot.label)) as device:
                    write(device)
                with kernel.open("rb") as image:
                    verity = VerityParams.from_command_line(uki.command_line(image))
                # The UKI finds its slot by this UUID, so it is set only once the slot is verified.
                self._set_uuid(slot, verity.partition)
        files.sync_directory(self._uki_dir)
        if self._paths.update_mirror and not isinstance(step, slots.DestructiveStep):
            self._paths.update_mirror()

    def slot(self, label: str) -> BinaryIO:
        """Open a slot's partition for reading."""
        return self.device(label).open("rb", buffering=_CHUNK)

    @property
    def running_slot(self) -> str:
        """The partition label of the active slot."""
        return next(
            slot.label
            for slot in self.read_disk_state().slots
            if slot.partition == self.running.partition
        )

    @property
    def active_release(self) -> delta.ReleaseFiles | None:
        """The running release as the source for a delta, or None if its UKI or mount is missing."""
        image = self.image(self.running.partition)
        if image is None or not (self._paths.root / "usr").is_dir():
            return None
        return delta.ReleaseFiles(self.device(self.running_slot), self._paths.root, image)

    def image(self, partition: UUID) -> Path | None:
        """Return the path of the UKI that boots a partition, if there is one."""
        entry = self.read_disk_state().entry(partition)
        return self._uki_dir / entry.file if entry else None

    def device(self, label: str) -> Path:
        """Return the block device of a partition."""
        return self._paths.partition(self._number(label))

    def _number(self, label: str) -> int:
        table = PartitionTable(self._paths.disk)
        return next(number for number, part in table.partitions.items() if part.label == label)

    @property
    def _uki_dir(self) -> Path:
        return self._paths.esp / UKI_DIR

    def _install_uki(self, kernel: Path, file: str) -> None:
        part = self._uki_dir / _PART
        try:
            with kernel.open("rb") as source, part.open("wb") as target:
                while chunk := source.read(_CHUNK):
                    target.write(chunk)
                target.flush()
                os.fsync(target.fileno())
            rename_uki(part, self._uki_dir / file)
        finally:
            part.unlink(missing_ok=True)

    def _set_uuid(self, slot: slots.Slot, partition: UUID) -> None:
        PartitionTable(self._paths.disk).set_uuid(self._number(slot.label), partition)


def rename_uki(old: Path, new: Path) -> None:
    """Rename a file on the ESP, and sync the file before its directory is synced.

    On FAT, the new directory entry gets its size and first cluster only when the inode is written.
    If the directory reached the disk first, a power failure would leave an empty UKI.
    """
    with old.open("rb") as file:
        old.rename(new)
        os.fsync(file.fileno())


def version_of(command_line: str) -> Version:
    """Parse the release version from a kernel command line. Raises VersionError."""
    return parse_version(booted_version(command_line))


def read_slots(disk: Path) -> tuple[slots.Slot, ...]:
    """Return the root slots in a disk's partition table."""
    parts = PartitionTable(disk).partitions.values()
    return tuple(
        slots.Slot(part.label, part.uuid, part.bytes)
        for part in parts
        if part.label.startswith(_SLOT)
    )


def read_entries(esp: Path) -> Iterator[slots.Entry]:
    """Yield the UKIs that boot a root slot. Other files on the ESP are ignored."""
    for path in sorted((esp / UKI_DIR).iterdir()):
        if path.suffix.lower() != ".efi":
            continue
        with suppress(IntegrityError, VersionError, OSError), path.open("rb") as image:
            line = uki.command_line(image)
            partition = VerityParams.from_command_line(line).partition
            size = path.stat().st_size
            is_development = development.is_image(line)
            yield slots.Entry(path.name, version_of(line), partition, size, is_development)


def this_machine(command_line: Path = Path("/proc/cmdline"), esp: Path = ESP) -> BootDisk:
    """Return the local machine, with the slots and the ESP of the disk that it runs from.

    Raises:
        UnsupportedError: the machine was not booted from a disk with A/B slots, or `esp` belongs to
            another disk.
    """
    arguments = command_line.read_text()
    disk = system_disk.find()
    # A kernel that boots from a slot gets the slot's dm-verity table in `dm-mod.create=`.
    if disk is None or "dm-mod.create=" not in arguments:
        raise _no_slots()
    disk.require_mounted(esp)
    update_mirror = _update_mirror if mirrored_disk.array() else None
    paths = DiskPaths(disk.device, disk.partition, esp, ROOT, Firmware(), update_mirror)
    return BootDisk(paths, arguments)


def _update_mirror() -> None:
    """Update the other disks through a unit, as the agent's sandbox cannot mount their ESPs."""
    if systemctl.run("start", _MIRROR_UNIT, check=False).returncode:
        raise UpdateError(
            "the change has not reached the other disks of the mirror",
            "check the log",
            command=f"journalctl -u {_MIRROR_UNIT}",
        )


def _no_slots() -> UnsupportedError:
    return UnsupportedError(
        "this machine cannot be updated: it was not booted from a disk with A/B slots",
        "if it boots from the network or an ISO, replace the boot image instead",
    )


def boot_result(version: Version) -> Result:
    """Read from the ESP what became of a version that was staged, and is not running.

    Raises:
        StrakeError: the ESP cannot be read. That needs root.
    """
    try:
        return slots.boot_result(read_entries(ESP), version)
    except OSError as error:
        raise UpdateError(f"{ESP} cannot be read: {error.strerror}") from error

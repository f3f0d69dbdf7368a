"""The RAID 1 that holds STATE, through mdadm(8) and the files of the kernel's md.rst."""

from __future__ import annotations

import re
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

from services.lib import proc
from services.lib.disk import mirrored_disk
from services.lib.secureboot.firmware import Firmware
from services.update.errors import UpdateError
from services.update.machine.system_disk import SYSFS
from services.update.mirrored_disk import disks
from services.update.mirrored_disk.members import Member, Survivor

_NAME = "STATE"
_BITMAP_CHUNK = "--bitmap-chunk=1G"
"""A small array gets 4 KiB for its bitmap. With such chunks, that is enough to grow to 30 TiB."""
_KIB = 1 << 10
_MIB = 1 << 20
_MAX_MARGIN = 2 << 30
_VARIABLE = ("MirrorSurvivor", "6b1f4a52-93c7-4d0e-8a35-2f7c9e60d4b8")
"""The name and the vendor GUID of the UEFI variable that holds the `Survivor`."""
_SURVIVOR = struct.Struct("<16s16sQ")
"""Its value: the UUIDs of the array and of the member, and the event count."""


@dataclass(frozen=True, slots=True)
class Array:
    """A running array. `name` is the kernel's, such as md127. Its disks are named like sda."""

    name: str

    @classmethod
    def of_this_machine(cls) -> Array:
        """Return the array that preinit has started. Raises UpdateError."""
        if (name := mirrored_disk.array()) is None:
            raise UpdateError(
                "the system disk of this machine is not mirrored",
                "install the machine with `boot_device.mirror`, or with `coreos-install -m`",
            )
        return cls(name)

    @classmethod
    def create(cls, disk: str, size_kib: int) -> Array:
        """Start an array with one member. Its superblock is at the end, so its data stays."""
        proc.run(["modprobe", "raid1"])
        _mdadm(
            *("--create", f"/dev/md/new-{_NAME}", "--run", "--force", "--level=1"),
            *("--raid-devices=1", "--metadata=1.0", f"--size={size_kib}K"),
            *("--bitmap=internal", _BITMAP_CHUNK, "--homehost=any", f"--name={_NAME}"),
            _member(disk),
        )
        return cls._holding(disk)

    @classmethod
    def assemble(cls, current: Sequence[Member]) -> Array:
        """Start the array with exactly these members."""
        proc.run(["modprobe", "raid1"])
        devices = (_member(member.disk) for member in current)
        _mdadm("--assemble", f"/dev/md/{_NAME}", "--run", *devices)
        return cls._holding(current[0].disk)

    @classmethod
    def _holding(cls, disk: str) -> Array:
        """Return the running array that has a disk's member."""
        (holder,) = (SYSFS / "class/block" / _member(disk).name / "holders").iterdir()
        return cls(holder.name)

    @property
    def device(self) -> Path:
        """The block device."""
        return Path("/dev", self.name)

    @property
    def size(self) -> int:
        """The size in bytes."""
        return int(self._read("component_size")) * _KIB

    @property
    def width(self) -> int:
        """The number of disks that it should have."""
        return int(self._read("raid_disks").split()[0])

    @property
    def is_degraded(self) -> bool:
        """Whether fewer than `width` disks have all the data."""
        return self._read("degraded") != "0"

    @property
    def is_idle(self) -> bool:
        """Whether no disk is being rebuilt or checked."""
        return self._read("sync_action") == "idle"

    @property
    def can_grow(self) -> bool:
        """Whether every member has room for a larger array."""
        return self._full_size > self.size

    @property
    def _full_size(self) -> int:
        """The size in bytes that the array can grow to, rounded down to whole MiB.

        Disks that are sold as one size differ a little, so a margin is left for a replacement.
        """
        room = min(int(path.read_text()) * _KIB for path in self._directory.glob("dev-*/size"))
        margin = min(room // 100, _MAX_MARGIN)
        return (room - margin) // _MIB * _MIB

    @property
    def members(self) -> list[mirrored_disk.MemberState]:
        """The members, including those that have failed."""
        return mirrored_disk.member_states(self.name)

    def add(self, disk: str) -> None:
        """Add a member. md copies only what a former member has missed."""
        _mdadm(self.device, "--add", _member(disk))

    def fail(self, disk: str) -> None:
        """Stop using a member. md refuses that for the last one."""
        _mdadm(self.device, "--fail", _member(disk))

    def remove(self, member: mirrored_disk.MemberState) -> None:
        """Forget a member that has failed, or whose disk is gone."""
        state = self._directory / f"dev-{member.partition}/state"
        if member.is_gone:
            state.write_text("faulty")
        _mdadm(self.device, "--remove", member.partition)

    def widen(self, width: int) -> None:
        """Set the number of disks that it should have."""
        _mdadm("--grow", self.device, f"--raid-devices={width}")

    def grow(self) -> None:
        """Make it almost as large as its smallest member."""
        _mdadm("--grow", self.device, f"--size={self._full_size // _KIB}K")

    def wait(self) -> None:
        """Wait for the end of a rebuild. mdadm's status tells only whether it had to wait."""
        proc.run(["mdadm", "--wait", self.device], check=False)

    def stop(self) -> None:
        """Stop it. udev may still have it open."""
        proc.run(["udevadm", "settle"], check=False)
        _mdadm("--stop", self.device)

    @property
    def _directory(self) -> Path:
        return SYSFS / "block" / self.name / "md"

    def _read(self, name: str) -> str:
        return (self._directory / name).read_text().strip()


def examine(disk: str) -> Member | None:
    """Read the superblock of a disk's member, if it has an intact one."""
    return parse(disk, proc.run(["mdadm", "--examine", _member(disk)], check=False).text)


def parse(disk: str, examined: str) -> Member | None:
    """Parse the output of `mdadm --examine`, whose lines are like `Array State : A. (...)`.

    That state has a character for each role: A if it is active, R if it is being replaced.
    """
    fields = dict(re.findall(r"(?m)^ *(\w[\w ]*?) : (.*)$", examined))
    if not fields.get("Checksum", "").endswith("- correct") or fields.get("Version") != "1.0":
        return None
    role = re.fullmatch(r"Active device (\d+)", fields["Device Role"])
    states = fields["Array State"].split()[0]
    return Member(
        disk=disk,
        array=UUID(fields["Array UUID"].replace(":", "")),
        uuid=UUID(fields["Device UUID"].replace(":", "")),
        events=int(fields["Events"]),
        role=int(role[1]) if role and "Recovery Offset" not in fields else None,
        active=frozenset(number for number, state in enumerate(states) if state in "AR"),
    )


def read_survivor(firmware: Firmware) -> Survivor | None:
    """Return what the firmware knows about the newest member. A BIOS knows nothing."""
    value = firmware.read(*_VARIABLE)
    if len(value) != _SURVIVOR.size:
        return None
    array, member, events = _SURVIVOR.unpack(value)
    return Survivor(UUID(bytes=array), UUID(bytes=member), events)


def write_survivor(firmware: Firmware, survivor: Survivor | None) -> None:
    """Store a survivor. The machine must run even if its firmware refuses."""
    if not (firmware.root / "sys/firmware/efi").exists() or survivor == read_survivor(firmware):
        return
    value = b""
    if survivor:
        value = _SURVIVOR.pack(survivor.array.bytes, survivor.uuid.bytes, survivor.events)
    try:
        firmware.write(*_VARIABLE, value)
    except OSError as error:
        disks.alert(f"the firmware cannot note which disk is the newest: {error.strerror}")


def _member(disk: str) -> Path:
    return disks.named(disk).partition(disks.MEMBER)


def _mdadm(*arguments: str | Path) -> None:
    proc.run(["mdadm", *arguments])

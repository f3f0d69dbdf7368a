"""Turn a system disk into a mirror, and take further disks in.

An array starts with one member, around the data that the partition STATE has. The partition's new
label then commits the change. A release that cannot start the array finds no STATE under that
label, so it cannot write to one member alone.

Disks go by their kernel names, such as `sda`. An array's *width* is the number of disks that it
should have.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from pathlib import Path

from services.lib import files, proc
from services.lib.disk import mirrored_disk
from services.lib.disk.gpt import Partition
from services.lib.disk.live_gpt import PartitionTable, sector_size
from services.lib.text.sizes import mebibytes
from services.update.delta import uki
from services.update.errors import UpdateError
from services.update.machine import system_disk
from services.update.machine.disk import UKI_DIR, read_entries
from services.update.mirrored_disk import array, copying, disks, upkeep
from services.update.mirrored_disk.array import Array

_RAID_TYPE = "a19d880f-05fc-4d3b-a006-743f0f84911e"
_KIB = 1 << 10
_MIB = 1 << 20
_SUPERBLOCK_BYTES = 8 * _KIB
_BACKUP_TABLE_BYTES = 64 * _KIB
_SYSFS_SECTOR_BYTES = 512
_TYPE_SPECIFIC_BITS = range(48, 64)
"""The attribute bits of a GPT partition whose meaning depends on its type."""
_SCRIPTS = Path("/usr/lib/strake")


def request(devices: Sequence[Path]) -> None:
    """Mirror the running machine onto the disks of a config, or ask preinit to prepare that.

    This takes two calls. Without an array, the size of STATE is written to a request file, for
    `convert` in the next boot. With an array, the other disks are taken in.

    A mirror that has had that many disks is left alone, even if it lacks one now.
    """
    if mirrored_disk.array():
        mirrored_disk.REQUEST.unlink(missing_ok=True)
        running = Array.of_this_machine()
        if running.width < len(devices):
            _complete(running, [_name(device) for device in devices])
        return
    if (system := system_disk.find()) is None:
        raise UpdateError("the machine has not booted from a disk")
    own = system.directory.name
    names = [_name(device) for device in devices]
    if own not in names or len(set(names)) < len(names):
        raise UpdateError(f"the devices must be different disks, and {system.device} one of them")
    size = PartitionTable(system.device).partitions[disks.MEMBER].bytes
    has_later_partitions = len(PartitionTable(system.device).partitions) > disks.MEMBER
    if has_later_partitions or _lacks_room(own, own, size):
        raise UpdateError(f"STATE cannot grow on {system.device}: mirror a new installation")
    for name in names:
        if name != own:
            _check(name, own, size)
    files.write(mirrored_disk.REQUEST, f"{size}\n".encode())


def convert(size: int) -> None:
    """Carry out the request in preinit, with STATE unmounted. It is safe to repeat.

    `size` is the number of bytes that STATE had when the request was made.
    """
    system = system_disk.find()
    assert system is not None
    name = system.directory.name
    with disks.mounted(name) as disk:
        for entry in read_entries(disk.esp):
            path = disk.esp / UKI_DIR / entry.file
            with path.open("rb") as image:
                is_supported = mirrored_disk.is_supported_by(uki.command_line(image))
            if not is_supported:
                disks.alert(f"removing {entry.file}: that release cannot boot from a mirror")
                path.unlink()
    try:
        _create(name, size).stop()
    except copying.DISK_ERRORS:
        proc.run(["mdadm", "--zero-superblock", system.partition(disks.MEMBER)], check=False)
        raise
    _label(name)


def install(first: Path, others: Sequence[Path]) -> None:
    """Mirror a disk that `coreos-install` has just written. It has checked and wiped the others."""
    own = _name(first)
    size = PartitionTable(first).partitions[disks.MEMBER].bytes
    _label(own)
    new = _create(own, size)
    try:
        for name in map(_name, others):
            _prepare(name, own)
            new.add(name)
            with disks.mounted(own) as source, disks.mounted(name) as copy:
                copying.follow(source, copy, running=None)
        new.widen(1 + len(others))
        _wait_until_whole(new)
    finally:
        new.stop()


def check_take_in(device: Path) -> None:
    """Raise UpdateError if `take_in` would refuse a disk."""
    running = Array.of_this_machine()
    name = _name(device)
    working = [member.disk for member in running.members if member.is_working]
    if name in working:
        raise UpdateError(f"/dev/{name} is in the mirror already", command="strakectl health")
    # An array of one disk can always take a second one.
    if len(working) >= running.width > 1:
        raise UpdateError(
            "the mirror lacks no disk",
            f"to replace one that works, first run: sudo mdadm {running.device} --fail PARTITION",
        )
    if not _keeps_partitions(running, name):
        _check(name, working[0], running.size)


def take_in(device: Path) -> None:
    """Erase a disk, and give it the place of one that the mirror has lost."""
    check_take_in(device)
    running = Array.of_this_machine()
    name = _name(device)
    upkeep.note_members(running)
    upkeep.replace_lost_primary(running)
    _join(running, name)
    if running.width == 1:
        running.widen(2)
    upkeep.tend(running)


def _complete(running: Array, names: Sequence[str]) -> None:
    """Take in the disks of a config, and wait until STATE has its full size for that config."""
    joined = {member.disk for member in running.members}
    if not joined <= set(names):
        raise UpdateError("the devices must include the disks that the machine runs from")
    for name in names:
        if name not in joined:
            _join(running, name)
    running.widen(len(names))
    _wait_until_whole(running)
    upkeep.grow(running)


def _keeps_partitions(running: Array, name: str) -> bool:
    """Return whether a disk must join without being erased, because the machine is using it.

    That is so for the primary, and for a former member of this array that has something mounted.
    """
    member = array.examine(name) if name in disks.candidates() else None
    in_sync = (array.examine(state.disk) for state in running.members if state.is_in_sync)
    is_former = member is not None and any(
        own is not None and own.array == member.array for own in in_sync
    )
    return name == mirrored_disk.primary() or (is_former and bool(_uses(name)))


def _join(running: Array, name: str) -> None:
    """Add a disk to the array.

    The boot files come first, so that a member with all the data can boot the machine.
    """
    primary = mirrored_disk.primary() or ""
    keeps_partitions = _keeps_partitions(running, name)
    if not keeps_partitions:
        _check(name, primary, running.size)
    for state in running.members:
        if not state.is_working:
            running.remove(state)
    if not keeps_partitions:
        _erase(name)
        _prepare(name, primary)
    if name != primary:
        upkeep.follow_primary(name)
    if array.examine(name):  # Without its superblock, the member is copied in full.
        proc.run(["mdadm", "--zero-superblock", disks.named(name).partition(disks.MEMBER)])
    running.add(name)


def _check(name: str, primary: str, size: int) -> None:
    """Raise UpdateError unless a disk can hold a copy of the primary, with `size` for STATE."""
    device = disks.named(name).device
    model = disks.named(primary).device
    if uses := _uses(name):
        hint = "run umount or swapoff, or choose another disk"
        raise UpdateError(f"{device} is in use as {uses}", hint)
    if (disks.named(name).directory / "ro").read_text().strip() == "1":
        raise UpdateError(f"{device} is read-only")
    if sector_size(device) != sector_size(model):
        raise UpdateError(
            f"{device} has sectors of {sector_size(device)} bytes, and {model} of"
            f" {sector_size(model)}",
            "the disks of a mirror need the same sector size",
        )
    if _lacks_room(name, primary, size):
        needed = PartitionTable(model).partitions[disks.MEMBER].offset + size
        raise UpdateError(f"{device} is too small: the mirror needs more than {mebibytes(needed)}")
    checked = proc.run([_SCRIPTS / "check-boot-disk", device], check=False)
    if checked.returncode:
        raise UpdateError(
            f"the system could not boot from {device}, because {checked.text.strip()}"
        )


def _lacks_room(name: str, primary: str, size: int) -> bool:
    member = PartitionTable(disks.named(primary).device).partitions[disks.MEMBER]
    return _member_bytes(_capacity(name), member) < size + _SUPERBLOCK_BYTES


def _member_bytes(capacity: int, model: Partition) -> int:
    """Return the size of the member on a disk: whole MiB, before the backup of the table."""
    end = (capacity - _BACKUP_TABLE_BYTES) // _MIB * _MIB
    return end - model.offset


def _capacity(name: str) -> int:
    return int((disks.named(name).directory / "size").read_text()) * _SYSFS_SECTOR_BYTES


def _uses(name: str) -> str:
    """Return the mount points on a disk, with [SWAP] for swap space."""
    return " ".join(proc.run(["lsblk", "-nlo", "MOUNTPOINTS", f"/dev/{name}"]).text.split())


def _create(name: str, size: int) -> Array:
    """Let the partition STATE fill its disk, and start an array on its first `size` bytes."""
    device = disks.named(name).device
    member = PartitionTable(device).partitions[disks.MEMBER]
    _change_member(device, f"size={_member_bytes(_capacity(name), member) // _MIB}MiB")
    return Array.create(name, size // _KIB)


def _label(name: str) -> None:
    _change_member(disks.named(name).device, f"type={_RAID_TYPE}, name={mirrored_disk.LABEL}")


def _change_member(device: Path, fields: str) -> None:
    """Change the member's partition entry. The disk may be in use, so partx tells the kernel."""
    options = ("--quiet", "--lock", "--no-reread", "--no-tell-kernel", "--wipe-partitions=never")
    proc.run(["sfdisk", *options, "-N", str(disks.MEMBER), device], stdin=f"{fields}\n".encode())
    proc.run(["partx", "--update", "--nr", str(disks.MEMBER), device])
    proc.run(["udevadm", "settle"], check=False)


def _erase(name: str) -> None:
    proc.run([_SCRIPTS / "release-disk", "--wipe", f"/dev/{name}"])


def _prepare(name: str, primary: str) -> None:
    """Give an erased disk the primary's partitions, an empty ESP, and a copy of OEM."""
    disk = disks.named(name)
    model = disks.named(primary)
    lines = ["label: gpt"]
    for number, part in PartitionTable(model.device).partitions.items():
        size = _member_bytes(_capacity(name), part) if number == disks.MEMBER else part.bytes
        bits = ",".join(str(bit) for bit in _TYPE_SPECIFIC_BITS if part.attributes & (1 << bit))
        lines.append(
            f"start={part.first}, size={size // part.sector_size}, type={part.type},"
            f" name={part.label}" + (f', attrs="GUID:{bits}"' if bits else "")
        )
    options = ("--quiet", "--lock", "--wipe=always", "--wipe-partitions=always")
    proc.run(["sfdisk", *options, disk.device], stdin="\n".join((*lines, "")).encode())
    proc.run(["udevadm", "settle"], check=False)
    # udev starts the array of an old signature that the new partitions have brought to light.
    proc.run([_SCRIPTS / "release-disk", disk.device])
    proc.run(["mkfs.vfat", "-F", "32", "-n", "ESP", disk.partition(disks.ESP)])
    with (
        model.partition(disks.OEM).open("rb") as source,
        disk.partition(disks.OEM).open("r+b") as copy,
    ):
        shutil.copyfileobj(source, copy, _MIB)
        copy.flush()
        os.fsync(copy.fileno())


def _wait_until_whole(new: Array) -> None:
    for _ in range(3):  # md starts to rebuild a moment after it has got the disks.
        new.wait()
        if not new.is_degraded:
            return
    raise UpdateError(f"a disk has failed while {new.device} was built", command="journalctl -k")


def _name(device: Path) -> str:
    """Return the kernel name of a whole disk. Raises UpdateError."""
    proc.run(["udevadm", "wait", "--timeout=30", device], check=False)
    name = device.resolve().name
    if not device.is_block_device() or not disks.named(name).directory.exists():
        raise UpdateError(f"{device} is not a whole disk of this machine", command="lsblk")
    return name

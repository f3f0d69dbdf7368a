"""Follow the changes of the primary, and the disks that fail or return, on a running machine."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from services.lib import files, proc
from services.lib.disk import mirrored_disk
from services.lib.disk.live_gpt import PartitionTable
from services.lib.release import architectures
from services.lib.secureboot import boot_entry
from services.lib.secureboot.firmware import Firmware
from services.lib.systemd import systemctl
from services.update.errors import UpdateError
from services.update.machine.disk import DiskPaths
from services.update.mirrored_disk import array, copying, disks, members, root
from services.update.mirrored_disk.array import Array
from services.update.mirrored_disk.copying import DISK_ERRORS, SourceError
from services.update.mirrored_disk.disks import alert
from services.update.mirrored_disk.members import Member

_NOTED = mirrored_disk.DIRECTORY / "noted"
"""Names the members for which `note_members` has run in this boot."""
_NEW_ARRAY_BYTES = 1 << 30
"""An array of up to this size counts as new, and grows even while it lacks a disk."""
_ESP_WRITERS = ("systemd-bless-boot.service", "strake-boot-chain.service")
"""They run once in a boot, and fail if the primary has died before."""


def tend(running: Array) -> None:
    """Do all that is due. Raises StrakeError or OSError."""
    for member in running.members:
        if member.is_gone:
            running.remove(member)
    note_members(running)  # A loss is noted before anything that may fail or take long.
    replace_lost_primary(running)
    copy_boot_files(running)
    _take_back(running)
    note_members(running)
    grow(running)
    _spread_root(running)


def copy_boot_files(running: Array) -> None:
    """Copy the primary's boot files to the other members, and fail those that cannot take them."""
    for member in running.members:
        if member.is_working and member.disk != mirrored_disk.primary():
            try:
                follow_primary(member.disk)
            except SourceError:
                raise
            except DISK_ERRORS as error:
                alert(f"/dev/{member.disk} cannot take the boot files: {error}")
                running.fail(member.disk)


def follow_primary(name: str) -> None:
    """Make the boot files of a disk a copy of the primary's."""
    primary = mirrored_disk.primary() or ""
    with ExitStack() as stack:
        try:
            source = stack.enter_context(disks.mounted(primary))
        except DISK_ERRORS as error:
            raise SourceError(f"cannot mount the ESP of /dev/{primary}: {error}") from error
        copy = stack.enter_context(disks.mounted(name))
        copying.follow(source, copy, disks.running_root().partition)


def replace_lost_primary(running: Array) -> None:
    """Move /boot and the updates to another disk, if the primary has failed."""
    primary = mirrored_disk.primary() or ""
    has_failed = any(member.disk == primary and not member.is_working for member in running.members)
    if not has_failed and primary in disks.candidates():
        return
    successor = next((member.disk for member in running.members if member.is_in_sync), None)
    if successor is None:
        raise UpdateError("every disk of the mirror has failed")
    alert(f"/dev/{primary} has failed: /boot and updates now use /dev/{successor}")
    mirrored_disk.set_primary(successor)
    proc.run(["udevadm", "trigger", "--settle", "--subsystem-match=block"], check=False)
    # The automounts take the new disk at the next access. A dead file system may fail to unmount.
    if systemctl.run("stop", "boot.mount", "oem.mount", check=False).returncode:
        systemctl.run("restart", "boot.automount", "oem.automount", check=False)
    states = systemctl.show(_ESP_WRITERS, ["ActiveState"])
    if failed := [unit for unit, state in states.items() if state["ActiveState"] == "failed"]:
        proc.run(systemctl.unit_command("start", *failed, wait=False))


def _take_back(running: Array) -> None:
    """Let stale disks rejoin, as far as there are places. One that has failed stays out."""
    states = running.members
    vacancies = running.width - sum(member.is_working for member in states)
    if vacancies <= 0:
        return
    in_array = _superblocks([member.disk for member in states if member.is_working])
    listed = {member.disk for member in states}
    outside = _superblocks([name for name in disks.candidates() if name not in listed])
    for member in sorted(outside, key=lambda member: -member.events):
        is_own = any(member.array == other.array for other in in_array)
        can_rejoin = vacancies > 0 and is_own and members.may_rejoin(member, in_array)
        if can_rejoin and _rejoin(running, member.disk):
            in_array.append(member)
            vacancies -= 1


def _rejoin(running: Array, name: str) -> bool:
    """Give a disk the primary's boot files, and add it to the array. Return whether that worked."""
    try:
        if name != mirrored_disk.primary():
            disks.check_esp(name)
            follow_primary(name)
        running.add(name)
    except SourceError:
        raise
    except DISK_ERRORS as error:
        alert(f"/dev/{name} cannot rejoin the mirror: {error}")
        return False
    print(f"/dev/{name} has rejoined the mirror, and is being rebuilt")
    return True


def note_members(running: Array) -> None:
    """Tell the firmware and `strakectl health` about the members, when those have changed."""
    working = [member for member in running.members if member.is_working]
    summary = " ".join(f"{member.disk}:{member.role}:{member.is_in_sync}" for member in working)
    if _NOTED.exists() and _NOTED.read_text() == summary:
        return
    firmware = Firmware()
    if current := _superblocks([member.disk for member in working if member.is_in_sync]):
        old_survivor = array.read_survivor(firmware)
        survivor = members.survivor_after(current, old_survivor, is_degraded=running.is_degraded)
        array.write_survivor(firmware, survivor)
    for member in working:
        _offer_to_firmware(firmware, member.disk)
    names = mirrored_disk.disk_names()
    names |= {
        member.role: disks.describe(member.disk) for member in working if member.role is not None
    }
    with suppress(OSError):  # STATE may be full.
        files.write(mirrored_disk.DISK_NAMES, json.dumps({"format": 1, "disks": names}).encode())
    _NOTED.write_text(summary)


def _offer_to_firmware(firmware: Firmware, name: str) -> None:
    """Add a boot entry for a disk, because some firmware boots only the disks that have one."""
    if not Path("/sys/firmware/efi").exists():
        return
    try:
        part = PartitionTable(disks.named(name).device).partitions[disks.ESP]
        esp = boot_entry.Esp(uuid=part.uuid, start=part.first, size=part.last - part.first + 1)
        program = architectures.running().boot_file
        boot_entry.add(firmware, esp, boot_entry.load_option("System mirror", esp, program))
    except DISK_ERRORS as error:
        # The prefix makes the line a warning in the journal.
        print(f"<4>the firmware has no boot entry for /dev/{name}: {error}")


def grow(running: Array) -> None:
    """Let STATE fill the disks. An array starts small, so that it is quick to encrypt."""
    # An absent disk may be the smallest, and should still fit when it returns.
    may_grow = not running.is_degraded or running.size <= _NEW_ARRAY_BYTES
    if running.width > 1 and may_grow and running.is_idle and running.can_grow:
        running.grow()
    proc.run(["/usr/lib/systemd/systemd-growfs", "/state"])


def _spread_root(running: Array) -> None:
    """Let the running root be read from each working disk that has a copy of its slot."""
    slot = disks.running_root()
    copies: list[Path] = []
    for member in running.members:
        if member.is_working:
            disk = disks.named(member.disk)
            paths = DiskPaths(disk.device, disk.partition, Path())
            if device := copying.slot_device(paths, slot.partition):
                copies.append(device)
    root.read_from(copies, slot.end)


def _superblocks(names: Sequence[str]) -> list[Member]:
    return [member for name in names if (member := array.examine(name))]

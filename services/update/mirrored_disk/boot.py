"""Start the array in preinit, before udev runs and before anything on STATE is trusted."""

from __future__ import annotations

import os
import re
import select
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from uuid import UUID

from services.lib import proc
from services.lib.disk import mirrored_disk
from services.lib.errors import StrakeError
from services.lib.secureboot.firmware import LOADER, Firmware
from services.lib.systemd import systemctl
from services.update.errors import UpdateError
from services.update.machine import system_disk
from services.update.machine.disk import DiskPaths
from services.update.mirrored_disk import array, copying, disks, members, steps
from services.update.mirrored_disk.array import Array
from services.update.mirrored_disk.copying import DISK_ERRORS
from services.update.mirrored_disk.disks import alert
from services.update.mirrored_disk.members import Member, Selection

_DISK_TIMEOUT_S = 30
"""How long to wait for a disk that was in the array when it last ran."""
_POLL_S = 1.0
_CONSENT = "use old data"
_VARIABLES = Path("/sys/firmware/efi/efivars")


def start() -> None:
    """Start the array, and name it and the primary in /run. It may reboot instead."""
    proc.run(["mount", "-t", "efivarfs", "efivarfs", _VARIABLES], check=False)  # A BIOS has none.
    firmware = Firmware()
    present, selection = _wait_for_members(firmware)
    for member in present:
        disks.check_esp(member.disk)
    current = [member.disk for member in selection.current]
    running = disks.running_root()
    stale = [member.disk for member in present if member.disk not in current]
    booted = _booted_disk(firmware, [*current, *stale], running.partition)
    primary = _bring_up_to_date(booted or current[0], current, running.partition)
    started = Array.assemble(selection.current)
    old_survivor = array.read_survivor(firmware)
    survivor = members.survivor_after(
        selection.current, old_survivor, is_degraded=started.is_degraded
    )
    array.write_survivor(firmware, survivor)
    mirrored_disk.set_primary(primary)
    mirrored_disk.set_array(started.name)
    if started.is_degraded:
        alert("the mirrored system disk lacks a disk, or one is stale: see `strakectl health`")


def _wait_for_members(firmware: Firmware) -> tuple[list[Member], Selection]:
    """Return the members, once all are there or it is safe to go on without the others."""
    survivor = array.read_survivor(firmware)
    deadline = time.monotonic() + _DISK_TIMEOUT_S
    with ExitStack() as stack:
        consoles: list[int] | None = None
        is_first_look = True
        while True:
            present = _own_members(firmware)
            selection = members.select(present, survivor)
            is_late = time.monotonic() > deadline
            is_usable = selection.current and not selection.is_outdated
            if is_usable and (selection.is_complete or is_late):
                return present, selection
            if is_late and not selection.current:
                raise UpdateError("no disk of the mirror has a complete copy of STATE")
            if is_late and consoles is None:
                consoles = stack.enter_context(_consoles())
                alert(
                    f"/dev/{selection.current[0].disk} has old data: the machine has run without"
                    " it. Attach the disk with the newer data. If that is lost for good, type"
                    f" `{_CONSENT}`."
                )
            if is_first_look:
                alert("waiting for the other disks of the mirror")
                # The initrd has stopped loading drivers when it found one disk.
                proc.run(["modprobe", "-qa", "sd_mod", "virtio_blk", "nvme"], check=False)
                is_first_look = False
            # This also pauses before the next look, even without consoles.
            if _has_consent(consoles or []) and selection.current:
                return present, selection


def _own_members(firmware: Firmware) -> list[Member]:
    """Return the members of this machine's array.

    The disks of the boot loader and of the running root come first. The first member decides which
    array is this machine's, in case disks of another machine are attached.
    """
    names = disks.candidates()
    starters = (_loader_disk(firmware, names), _root_disk())
    names.sort(key=lambda name: starters.index(name) if name in starters else len(starters))
    examined = [member for name in names if (member := array.examine(name))]
    return [member for member in examined if member.array == examined[0].array]


def _root_disk() -> str | None:
    disk = system_disk.find()
    return disk.directory.name if disk else None


def _loader_disk(firmware: Firmware, names: Sequence[str]) -> str | None:
    """Return the disk from which systemd-boot was started."""
    if wanted := firmware.read_text("LoaderDevicePartUUID", LOADER).lower():
        for name in names:
            if _entry(name, disks.ESP, "UUID") == wanted:
                return name
    return None


def _booted_disk(firmware: Firmware, names: Sequence[str], running: UUID) -> str | None:
    """Return the disk that has started the running release, or the first that would have."""
    # A disk that has lost its superblock is still a stale disk of a mirror.
    loader_disk = _loader_disk(firmware, disks.candidates())
    if loader_disk and _entry(loader_disk, disks.MEMBER, "NAME") == mirrored_disk.LABEL:
        return loader_disk
    # GRUB names no disk. But if the release is not marked good yet, GRUB has added the name of its
    # UKI to the list of attempts on its own disk.
    grub_entry = re.search(r"strake\.entry=(\S+)", Path("/proc/cmdline").read_text())
    starters = []
    for name in names:
        with suppress(*DISK_ERRORS), disks.mounted(name) as disk:
            if copying.read(disk).first == running:
                starters.append(name)
            if grub_entry:
                note = f" {grub_entry[1]}\n".encode()
                if note in (disk.esp / copying.BIOS_ATTEMPTS).read_bytes():
                    return name
    return next(iter(starters), None)


def _bring_up_to_date(booted: str, current: Sequence[str], running: UUID) -> str:
    """Give the booted disk the boot files of a current disk, and return the primary.

    The machine reboots if the right files might have started something else. If the booted disk
    cannot take them, a current disk becomes the primary. But if the booted disk is also stale, and
    has started a release that the current one would not have, the machine halts.
    """
    with ExitStack() as stack:
        readable = _read_boot_files(stack, (booted, *current))
        sources = [
            name
            for name, (_, boot_files) in readable.items()
            if name in current and boot_files.entries
        ]
        if not sources:
            return booted
        source, contents = readable[sources[0]]
        wanted = steps.with_tries_counted(
            contents, [boot_files for _, boot_files in readable.values()]
        )
        try:
            if booted not in readable:
                raise UpdateError("its ESP is damaged")
            if booted not in current:
                alert(f"/dev/{booted} has missed writes, so STATE comes from /dev/{sources[0]}")
            booted_disk, _ = readable[booted]
            steps_taken = copying.reach(wanted, source, booted_disk, running)
        except DISK_ERRORS as error:
            alert(f"cannot bring /dev/{booted} up to date: {error}")
            if booted in current or contents.first == running:
                return sources[0]
            alert(f"stopping, because /dev/{booted} boots an old release: remove that disk")
            stack.close()
            systemctl.run("halt", "--force", "--force")
            raise
    is_unwanted = booted not in current and steps.is_unwanted(running, contents, wanted)
    if is_unwanted or any(map(steps.affects_boot, steps_taken)):
        alert(f"/dev/{booted} has the current boot files again: rebooting")
        systemctl.run("reboot", "--force", "--force")
    return booted


def _read_boot_files(
    stack: ExitStack, names: Sequence[str]
) -> dict[str, tuple[DiskPaths, steps.Contents]]:
    """Mount the disks until `stack` closes, and return those that can be read, by name."""
    readable: dict[str, tuple[DiskPaths, steps.Contents]] = {}
    for name in dict.fromkeys(names):
        try:
            disk = stack.enter_context(disks.mounted(name))
            readable[name] = disk, copying.read(disk)
        except DISK_ERRORS as error:
            alert(f"cannot read the boot files on /dev/{name}: {error}")
    return readable


def _entry(name: str, number: int, field: str) -> str:
    """Read a field of a partition's entry with blkid, or return "" if that fails.

    `PartitionTable` is not used, because it might repair somebody else's disk.
    """
    with suppress(StrakeError):
        partition = disks.named(name).partition(number)
        return proc.run(["blkid", "-p", "-ovalue", f"-sPART_ENTRY_{field}", partition]).text.strip()
    return ""


@contextmanager
def _consoles() -> Iterator[list[int]]:
    names = {*Path("/sys/class/tty/console/active").read_text().split(), "console"}
    with ExitStack() as stack:
        opened = []
        for name in sorted(names):
            with suppress(OSError):
                opened.append(os.open(f"/dev/{name}", os.O_RDWR | os.O_NOCTTY | os.O_NONBLOCK))
                stack.callback(os.close, opened[-1])
        yield opened


def _has_consent(consoles: Sequence[int]) -> bool:
    """Wait a moment, and return whether the owner has agreed to use a stale disk."""
    time.sleep(_POLL_S)
    with_input, _, _ = select.select(consoles, (), (), 0)
    for console in with_input:
        with suppress(OSError):
            if os.read(console, 4096).strip() == _CONSENT.encode():
                return True
    return False

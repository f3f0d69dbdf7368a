"""Read the boot files of a disk, and make them a copy of another disk's.

The *boot files* are the root slots, the UKIs (unified kernel images) that boot them, and the other
files on the ESP (EFI system partition). A copy is made in steps, which `steps.next_step` chooses.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import UUID

from services.lib import files
from services.lib.disk.live_gpt import PartitionTable
from services.lib.errors import StrakeError
from services.lib.secureboot.esp import replace_file
from services.update.delta import hashtree, uki
from services.update.delta.hashtree import VerityParams
from services.update.errors import IntegrityError, UpdateError
from services.update.machine import slots
from services.update.machine.disk import UKI_DIR, DiskPaths, read_entries, read_slots, rename_uki
from services.update.machine.write_behind import open_slot
from services.update.mirrored_disk import steps
from services.update.mirrored_disk.steps import Contents, Step

BIOS_ATTEMPTS = "loader/bios.env"
"""GRUB notes in this file what it has tried on its own disk."""
_NO_ATTEMPTS = b"# GRUB Environment Block\n".ljust(4096, b"#")
_UNSHARED = frozenset({"loader/random-seed", "NvVars"})
"""Files that the boot loader or the firmware keeps for each disk. They are not copied."""
_DRAFTS = (".new", ".part")
"""The suffixes of files that are still being written."""
_BIOS_LOADER = ((32 << 10, (1 << 20) - (32 << 10)), (0, 440))
"""The offsets and sizes of GRUB's two parts outside the partitions, in the order of copying.

The boot code in the first sector comes last, because the BIOS starts it.
"""
_MAX_STEPS = 10_000

DISK_ERRORS = (OSError, StrakeError)


class SourceError(UpdateError):
    """The disk that is copied has failed, and not its copy."""


def read(disk: DiskPaths) -> Contents:
    """Return the boot files of a disk. Raises one of DISK_ERRORS."""
    entries = tuple(read_entries(disk.esp)) if (disk.esp / UKI_DIR).is_dir() else ()
    left_out = _UNSHARED | {str(UKI_DIR / entry.file) for entry in entries}
    digests = {}
    for path in _finished_files(disk.esp):
        name = str(path.relative_to(disk.esp))
        if name not in left_out:
            # Each disk has its own attempts, so only the presence of that file counts.
            digests[name] = "" if name == BIOS_ATTEMPTS else files.sha256(path)
    return Contents(read_slots(disk.disk), entries, digests)


def _finished_files(esp: Path) -> Iterator[Path]:
    for directory, _, names in os.walk(esp, onerror=_raise):
        yield from (Path(directory, name) for name in names if not name.endswith(_DRAFTS))


def follow(source: DiskPaths, copy: DiskPaths, running: UUID | None) -> None:
    """Make `copy` a copy of `source`, which an update may be changing.

    Raises:
        SourceError: the source cannot be read. Other DISK_ERRORS are those of the copy.
    """
    for _ in range(_MAX_STEPS):
        with _reading(source):
            wanted = read(source)
        try:
            reach(wanted, source, copy, running)
        except SourceError:
            with _reading(source):
                if read(source) == wanted:  # otherwise it was changed meanwhile: start again
                    raise
        else:
            _copy_bios_loader(source, copy)
            return
    raise SourceError(f"the boot files on {source.disk} keep changing")


def reach(wanted: Contents, source: DiskPaths, copy: DiskPaths, running: UUID | None) -> list[Step]:
    """Give `copy` the `wanted` contents, with the data of `source`. Return the steps taken."""
    taken: list[Step] = []
    while (step := steps.next_step(wanted, read(copy), running)) is not None:
        is_repeated = bool(taken) and step == taken[-1]
        if is_repeated or len(taken) > _MAX_STEPS:
            raise UpdateError(f"{copy.disk} does not keep what is written to it")
        apply(step, wanted, source, copy)
        taken.append(step)
    return taken


def apply(step: Step, wanted: Contents, source: DiskPaths, copy: DiskPaths) -> None:
    """Apply one step to `copy`, and sync it to disk."""
    ukis = copy.esp / UKI_DIR
    match step:
        case slots.Rename(file, new):
            rename_uki(ukis / file, ukis / new)
            files.sync_directory(ukis)
        case slots.Remove(file):
            (ukis / file).unlink()
            files.sync_directory(ukis)
        case slots.InvalidateSlot(slot):
            PartitionTable(copy.disk).set_uuid(_number(copy, slot.label), slots.UNFINISHED)
        case steps.CopySlot(entry, slot):
            _copy_slot(entry, source, copy, _number(copy, slot.label))
        case steps.CopyUki(entry):
            with _reading(source):
                data = _uki_path(source, entry).read_bytes()
            replace_file(ukis / entry.file, data)
        case steps.CopyFile(path):
            with _reading(source):
                data = _NO_ATTEMPTS if path == BIOS_ATTEMPTS else (source.esp / path).read_bytes()
                if wanted.files[path] not in ("", files.sha256(source.esp / path)):
                    raise UpdateError(f"{path} has changed")
            replace_file(copy.esp / path, data)
        case steps.EraseFile(path):
            _erase(copy.esp / path)


def _copy_slot(entry: slots.Entry, source: DiskPaths, copy: DiskPaths, number: int) -> None:
    with _reading(source), _uki_path(source, entry).open("rb") as image:
        verity = VerityParams.from_command_line(uki.command_line(image))
    with open_slot(copy.partition(number)) as device:
        for data in _verified_slot(source, verity):
            device.write(data)
        device.flush()
        os.fsync(device.fileno())
        os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        # Read the slot back from the disk. That raises if it is damaged.
        for _ in hashtree.verified(device, verity):
            pass
    PartitionTable(copy.disk).set_uuid(number, verity.partition)


def _verified_slot(source: DiskPaths, verity: VerityParams) -> Iterator[bytes]:
    with _reading(source):
        if (device := slot_device(source, verity.partition)) is None:
            raise IntegrityError("a root slot has been overwritten")
        with device.open("rb") as slot:
            yield from hashtree.verified(slot, verity)


def slot_device(disk: DiskPaths, partition: UUID) -> Path | None:
    """Return the block device of the slot with a UUID, if the disk has it."""
    table = PartitionTable(disk.disk).partitions
    for number, part in table.items():
        if part.uuid == partition:
            return disk.partition(number)
    return None


def _copy_bios_loader(source: DiskPaths, copy: DiskPaths) -> None:
    for offset, size in _BIOS_LOADER:
        with _reading(source), source.disk.open("rb") as disk:
            data = os.pread(disk.fileno(), size, offset)
        with copy.disk.open("rb") as disk:
            is_same = os.pread(disk.fileno(), size, offset) == data
        if not is_same:
            with copy.disk.open("r+b") as disk:
                os.pwrite(disk.fileno(), data, offset)
                os.fsync(disk.fileno())


def _erase(path: Path) -> None:
    with path.open("r+b") as file:
        file.write(bytes(path.stat().st_size))
        file.flush()
        os.fsync(file.fileno())
    path.unlink()
    files.sync_directory(path.parent)


def _uki_path(source: DiskPaths, entry: slots.Entry) -> Path:
    """Return the path of a UKI on the source, where its boot counter may be different."""
    twin = Contents((), tuple(read_entries(source.esp)), {}).twin(entry)
    return source.esp / UKI_DIR / (twin or entry).file


def _number(disk: DiskPaths, label: str) -> int:
    table = PartitionTable(disk.disk).partitions
    return next(number for number, part in table.items() if part.label == label)


@contextmanager
def _reading(source: DiskPaths) -> Iterator[None]:
    try:
        yield
    except DISK_ERRORS as error:
        raise SourceError(f"cannot read the boot files on {source.disk}: {error}") from error


def _raise(error: OSError) -> None:
    raise error

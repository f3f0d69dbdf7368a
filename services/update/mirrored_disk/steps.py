"""Compute the next step that makes one disk's boot files a copy of another's. It does no I/O.

As in `machine.slots`, the disk itself records the progress, and a UKI exists only while its slot is
complete. A disk that could boot before a step can boot after it. A blank disk gets its boot loader
last, so the firmware passes over it until then.

A *slot* is a root partition with one release. A *UKI* (unified kernel image) is the file on the
ESP, the EFI system partition, that boots one slot.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from uuid import UUID

from services.update.machine.slots import (
    UNFINISHED,
    Entry,
    InvalidateSlot,
    Remove,
    Rename,
    Slot,
    boot_order,
)

_FIRMWARE_STARTS = "efi/boot/boot"
_LOADED = ("efi/boot/", "loader/addons/", "loader/bios-arguments.env")
"""The beginnings of the paths of the files that affect a boot, besides the UKIs."""


@dataclass(frozen=True, slots=True)
class Contents:
    """The boot files of a disk. `files` has the digest of each file on the ESP that is no UKI."""

    slots: tuple[Slot, ...]
    entries: tuple[Entry, ...]
    files: Mapping[str, str]

    @property
    def first(self) -> UUID | None:
        """The slot that the boot loader of this disk chooses."""
        return next((entry.partition for entry in boot_order(self.entries)), None)

    def slot(self, partition: UUID) -> Slot | None:
        """Return the slot with a UUID, if the disk has it."""
        return next((slot for slot in self.slots if slot.partition == partition), None)

    def twin(self, entry: Entry) -> Entry | None:
        """Return this disk's copy of a UKI, whatever its boot counter is."""
        twins = [own for own in self.entries if _identity(own) == _identity(entry)]
        twins.sort(key=lambda own: own.file != entry.file)  # the same name first
        return twins[0] if twins else None


@dataclass(frozen=True, slots=True)
class CopySlot:
    """Step: copy the slot that `entry` boots into `slot`, verify it, and then set its UUID."""

    entry: Entry
    slot: Slot


@dataclass(frozen=True, slots=True)
class CopyUki:
    """Step: atomically copy a UKI, under the name that `entry` has."""

    entry: Entry


@dataclass(frozen=True, slots=True)
class CopyFile:
    """Step: atomically copy a file of the ESP."""

    path: str


@dataclass(frozen=True, slots=True)
class EraseFile:
    """Step: overwrite a file of the ESP, which may hold secrets, and delete it."""

    path: str


Step = Rename | Remove | InvalidateSlot | CopySlot | CopyUki | CopyFile | EraseFile


def next_step(wanted: Contents, copy: Contents, running: UUID | None) -> Step | None:
    """Return the next step, or None if nothing is left to do while the slot `running` is in use."""
    # If only one release fits beside the running one, it must not be one that may yet fail.
    entries = sorted(_bootable(wanted), key=lambda entry: (entry.failed, entry.boot_unconfirmed))
    if step := _uki_step(entries, copy):  # This comes first, because filling a slot removes a UKI.
        return step
    kept = {running, *(entry.partition for entry in entries)}
    for entry in entries:
        if copy.slot(entry.partition) is None and (step := _fill_slot(entry, copy, kept)):
            return step
    obsolete = [entry for entry in copy.entries if wanted.twin(entry) is None]
    if obsolete and len(obsolete) < len(copy.entries):  # the disk must keep some UKI
        return Remove(obsolete[0].file)
    return _file_step(wanted.files, copy.files)


def affects_boot(step: Step) -> bool:
    """Return whether a step can change what a disk boots.

    Of the files besides the UKIs, only those in `_LOADED` count. Firmware writes files of its own
    to the ESP, and a difference in those must not cause a reboot.
    """
    return not isinstance(step, CopyFile | EraseFile) or step.path.lower().startswith(_LOADED)


def is_unwanted(running: UUID, source: Contents, wanted: Contents) -> bool:
    """Return whether a stale disk has started a release that the source would not have started.

    That can happen even if the disk needs no step: it may have used the last try of a release that
    the source has left.
    """
    return running not in (source.first, wanted.first)


def with_tries_counted(source: Contents, disks: Iterable[Contents]) -> Contents:
    """Give each release that is not yet marked good the most tries it has used on any disk.

    A boot loader counts only on its own disk. In a tie, the name on the earliest disk is taken.
    """
    everywhere = tuple(disks)

    def counted(entry: Entry) -> Entry:
        if entry.tries_left is None:
            return entry
        twins = (twin for disk in everywhere if (twin := disk.twin(entry)))
        on_trial = (twin for twin in twins if twin.boot_unconfirmed)
        return min((*on_trial, entry), key=lambda twin: twin.tries_left or 0)

    return replace(source, entries=tuple(map(counted, source.entries)))


def _bootable(disk: Contents) -> list[Entry]:
    """Return the UKIs that have their slot, each only once.

    A power cut can leave two names for a file on FAT.
    """
    by_identity: dict[tuple[str, UUID, int], Entry] = {}
    for entry in boot_order(disk.entries):
        if disk.slot(entry.partition):
            by_identity.setdefault(_identity(entry), entry)
    return list(by_identity.values())


def _uki_step(entries: list[Entry], copy: Contents) -> Step | None:
    """Return the next step that renames a UKI, or copies one whose slot the disk has."""
    for entry in entries:
        if (twin := copy.twin(entry)) and twin.file != entry.file:
            return Rename(twin.file, entry.file)
    for entry in entries:
        if copy.slot(entry.partition) and copy.twin(entry) is None:
            return CopyUki(entry)
    return None


def _fill_slot(entry: Entry, copy: Contents, kept: set[UUID | None]) -> Step | None:
    """Return the next step towards having the slot of `entry`, or None if no slot is free."""
    order = [own.partition for own in boot_order(copy.entries)]

    def dispensability(slot: Slot) -> tuple[bool, int]:
        """Rank an unfinished slot highest, and then the one that is last in the boot order."""
        rank = order.index(slot.partition) if slot.partition in order else len(order)
        return slot.partition == UNFINISHED, rank

    free = (slot for slot in copy.slots if slot.partition not in kept)
    if (slot := max(free, key=dispensability, default=None)) is None:
        return None
    if old := next((own for own in copy.entries if own.partition == slot.partition), None):
        return Remove(old.file)
    return CopySlot(entry, slot) if slot.partition == UNFINISHED else InvalidateSlot(slot)


def _file_step(wanted: Mapping[str, str], present: Mapping[str, str]) -> Step | None:
    # FAT ignores the case of names.
    digests = {path.lower(): digest for path, digest in present.items()}
    # The boot loader that the firmware starts comes last.
    for path in sorted(wanted, key=lambda path: (path.lower().startswith(_FIRMWARE_STARTS), path)):
        if digests.get(path.lower()) != wanted[path]:
            return CopyFile(path)
    names = {path.lower() for path in wanted}
    return next((EraseFile(path) for path in sorted(present) if path.lower() not in names), None)


def _identity(entry: Entry) -> tuple[str, UUID, int]:
    return entry.stem, entry.partition, entry.size

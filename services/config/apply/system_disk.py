"""Decides how a config may partition the system disk: it can grow STATE, and add behind it.

STATE is the image's last partition, which holds /etc, /var and /home.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from services.config.desired import Disk, Partition
from services.config.machine import STATE_NUMBER, Volume
from services.lib.text.sizes import mebibytes

STATE_LABELS = ("STATE", "root", "ROOT")
"""The root partition of Fedora CoreOS or Flatcar stands for STATE."""

_FIXED_LABELS = (
    *("ESP", "OEM", "ROOT-A", "ROOT-B"),
    *("BIOS-BOOT", "EFI-SYSTEM", "OEM-CONFIG", "USR-A", "USR-B", "boot"),
)
"""The other system partitions: first this image's, then those of Flatcar and Fedora CoreOS."""
_MIB = 1 << 20
_MARGIN_MIB = 1
"""The backup of the partition table, and the alignment of a partition."""


def problems(disk: Disk) -> Iterator[str]:
    """Yield the reasons why no machine can do this with its system disk."""
    state, added = _split(disk)
    if disk.wipe:
        yield "its partition table cannot be wiped"
    if state and (state.start or state.guid or state.type_guid or not state.exists):
        yield f"only the size of {state.label} can be set"
    for part in added:
        if part.label in _FIXED_LABELS or (not part.label and 0 < part.number <= STATE_NUMBER):
            yield f"its partition {part.label or part.number} cannot be changed"
    created = [part for part in added if part.exists]
    has_state_size = state and state.size
    if created and not has_state_size and not created[0].start:
        yield "set the size of STATE first, as in {label: root, size_mib: 8192, resize: true}"


def may_be_meant(disk: Disk) -> bool:
    """Return whether a machine would partition this disk if it is the system disk."""
    return bool(disk.partitions) and not any(problems(disk))


def divide(disk: Disk, volume: Volume, refusals: list[str]) -> tuple[int | None, Disk]:
    """Return the new size of STATE in MiB, if it grows, and the disk's other partitions.

    `volume` is the system disk.
    """
    state, added = _split(disk)
    # A config for another distribution may give a new partition a number that the system has here.
    # The labeled partitions then get the next free numbers instead.
    if any(0 < part.number <= STATE_NUMBER for part in added):
        added = [replace(part, number=0) if part.label else part for part in added]
    reasons = [*problems(disk)]
    names = [entry.get("name") for entry in volume.partitions]
    if names[STATE_NUMBER - 1 : STATE_NUMBER] != ["STATE"]:
        refusals.append(f"{disk.device} is the system disk and cannot be repartitioned")
        return None, replace(disk, partitions=())
    start_mib, size_mib = _extent_of_state(volume)
    # Without a size of its own, STATE extends to the first added partition.
    offsets_mib = [part.start - start_mib for part in added if part.exists and part.start]
    wanted_mib = state.size if state and state.size else min(offsets_mib, default=size_mib)
    state_is_last = len(names) == STATE_NUMBER
    if state_is_last:  # Otherwise the disk has been divided already.
        reasons += _size_problems(volume, wanted_mib, added)
    refusals += [f"{disk.device} is the system disk: {reason}" for reason in reasons]
    return (wanted_mib if wanted_mib > size_mib else None), replace(disk, partitions=tuple(added))


def _extent_of_state(volume: Volume) -> tuple[int, int]:
    """Return the start and the size of STATE, in MiB."""
    start_mib, size_mib = (
        int(str(volume.partitions[STATE_NUMBER - 1][key])) * volume.sector_size // _MIB
        for key in ("start", "size")
    )
    return start_mib, size_mib


def _size_problems(volume: Volume, wanted_mib: int, added: list[Partition]) -> Iterator[str]:
    start_mib, size_mib = _extent_of_state(volume)
    if wanted_mib < size_mib:
        yield f"STATE has {size_mib} MiB and cannot shrink; provision a new installation"
    added_mib = sum(part.size or 1 for part in added if part.exists)
    needed_mib = start_mib + wanted_mib + added_mib + _MARGIN_MIB
    if volume.size and needed_mib * _MIB > volume.size:
        yield f"it has {mebibytes(volume.size)}, and the partitions need {needed_mib} MiB"


def _split(disk: Disk) -> tuple[Partition | None, list[Partition]]:
    state = next((part for part in disk.partitions if part.label in STATE_LABELS), None)
    return state, [part for part in disk.partitions if part.label not in STATE_LABELS]

"""Give a partition another UUID on a disk in use, so that no power cut can lose the table.

A GUID partition table (UEFI 2.10, chapter 5) lies on the disk twice. The copy at the end is
written first, then the one at the start; at every moment one of them is whole, and firmware and
kernel take that. A copy that was cut off earlier is mended before the other is touched.
"""

from __future__ import annotations

import binascii
import os
import struct
from dataclasses import dataclass, replace
from pathlib import Path
from uuid import UUID

from services.update.errors import UnsupportedError

SECTOR = 512
_HEADER = struct.Struct("<8sIIIIQQQQ16sQIII")
_SIGNATURE = b"EFI PART"
_LARGEST = 1 << 20
_TYPE, _UUID, _RANGE, _LABEL = slice(0, 16), slice(16, 32), slice(32, 48), slice(56, 128)


@dataclass(frozen=True, slots=True)
class Partition:
    """One partition: its number as in `/dev/vda3`, its range in bytes."""

    number: int
    uuid: UUID
    label: str
    start: int
    size: int


@dataclass(frozen=True, slots=True)
class _Copy:
    """One copy of the table: the header's fields, and all entries."""

    fields: tuple[int | bytes, ...]
    entries: bytes

    @property
    def entry_size(self) -> int:
        return int(self.fields[12])

    def moved(self, here: int, other: int, entries_at: int) -> _Copy:
        fields = [*self.fields]
        fields[5], fields[6], fields[10] = here, other, entries_at
        return replace(self, fields=tuple(fields))

    def header(self) -> bytes:
        fields = [*self.fields]
        fields[3], fields[13] = 0, binascii.crc32(self.entries)
        fields[3] = binascii.crc32(_HEADER.pack(*fields))
        return _HEADER.pack(*fields)


class PartitionTable:
    """The table of a disk.

    The disk is opened for writing only to write: where udev watches it, it probes all partitions
    again whenever such a handle is closed.

    Raises:
        UnsupportedError: the disk has none that is whole.
    """

    def __init__(self, disk: Path) -> None:
        self._disk = disk
        with disk.open("rb", buffering=0) as file:
            self._last = file.seek(0, os.SEEK_END) // SECTOR - 1
            first, second = self._read(file.fileno(), 1), self._read(file.fileno(), self._last)
        found = first or second
        if found is None:
            raise UnsupportedError("the disk has no whole GUID partition table")
        self._table = found
        if first is None or second is None:
            with disk.open("r+b", buffering=0) as file:
                self._write(file.fileno(), at_end=first is not None)

    @property
    def partitions(self) -> tuple[Partition, ...]:
        """All partitions, by number."""
        found = []
        size = self._table.entry_size
        for number, at in enumerate(range(0, len(self._table.entries), size), 1):
            entry = self._table.entries[at : at + size]
            if any(entry[_TYPE]):
                first, last = struct.unpack("<QQ", entry[_RANGE])
                label = entry[_LABEL].decode("utf-16-le", "replace").partition("\0")[0]
                uuid = UUID(bytes_le=entry[_UUID])
                found.append(
                    Partition(number, uuid, label, first * SECTOR, (last - first + 1) * SECTOR)
                )
        return tuple(found)

    def rename(self, number: int, uuid: UUID) -> None:
        """Give a partition another UUID; returns when both copies are on disk."""
        at = (number - 1) * self._table.entry_size + _UUID.start
        entries = self._table.entries
        self._table = replace(
            self._table, entries=entries[:at] + uuid.bytes_le + entries[at + 16 :]
        )
        with self._disk.open("r+b", buffering=0) as file:
            self._write(file.fileno(), at_end=True)
            self._write(file.fileno(), at_end=False)

    def _read(self, disk: int, sector: int) -> _Copy | None:
        head = os.pread(disk, _HEADER.size, sector * SECTOR)
        if len(head) < _HEADER.size or not head.startswith(_SIGNATURE):
            return None
        fields = _HEADER.unpack(head)
        at, count, size = fields[10], fields[11], fields[12]
        if count * size > _LARGEST or size < _LABEL.stop or fields[5] != sector:
            return None
        entries = os.pread(disk, count * size, at * SECTOR)
        copy = _Copy(fields, entries)
        return copy if len(entries) == count * size and copy.header() == head else None

    def _write(self, disk: int, *, at_end: bool) -> None:
        sectors = -(-len(self._table.entries) // SECTOR)
        if at_end:
            copy = self._table.moved(self._last, 1, self._last - sectors)
            parts = [(self._last - sectors, copy.entries), (self._last, copy.header())]
        else:
            copy = self._table.moved(1, self._last, 2)
            parts = [(1, copy.header().ljust(SECTOR, b"\0") + copy.entries)]
        for sector, data in parts:
            os.pwrite(disk, data.ljust(-(-len(data) // SECTOR) * SECTOR, b"\0"), sector * SECTOR)
        os.fsync(disk)

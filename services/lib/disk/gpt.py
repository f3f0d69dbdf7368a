"""Encode and decode GUID partition tables (UEFI 2.10, chapter 5).

`encode` and `decode` are for images, which have sectors of 512 bytes. `TableCopy` takes any size.
"""

from __future__ import annotations

import binascii
import struct
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import NamedTuple
from uuid import UUID

from services.lib.errors import StrakeError

SECTOR = 512
ENTRIES = 128
_ENTRY = struct.Struct("<16s16sQQQ72s")
_HEADER = struct.Struct("<8sIIIIQQQQ16sQIII")
_SIGNATURE = b"EFI PART"
_REVISION = 0x00010000
_TABLE_SECTORS = ENTRIES * _ENTRY.size // SECTOR
_MAX_ENTRIES_BYTES = 1 << 20
_MAX_ENTRIES_LBA = 1 << 50
_MAX_LABEL_BYTES = 72
_GUID_BYTES = 16
FIRST_USABLE = 2 + _TABLE_SECTORS

READ_ONLY = 1 << 60
"""Partition attribute (UAPI.2): an automatically discovered partition is mounted read-only."""
NO_AUTO = 1 << 63
"""Partition attribute (UAPI.2): the partition is excluded from automatic discovery."""


class GptError(StrakeError):
    """A partition table is missing, damaged or inconsistent."""


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition entry. `first` and `last` are sector numbers, both inclusive."""

    type: UUID
    uuid: UUID
    first: int
    last: int
    label: str
    attributes: int = 0
    sector_size: int = SECTOR

    @property
    def offset(self) -> int:
        """The offset of the partition on the disk, in bytes."""
        return self.first * self.sector_size

    @property
    def bytes(self) -> int:
        """Size in bytes."""
        return (self.last - self.first + 1) * self.sector_size


@dataclass(frozen=True, slots=True)
class Table:
    """A partition table. `sectors` is the size of the disk.

    Partitioning tools leave the sectors before `first_usable` alone.
    """

    disk: UUID
    sectors: int
    partitions: tuple[Partition, ...]
    first_usable: int = FIRST_USABLE

    def __post_init__(self) -> None:
        """Raise GptError if partitions overlap or extend past the usable area."""
        next_free = self.first_usable
        if len(self.partitions) > ENTRIES:
            raise GptError(f"a partition table holds at most {ENTRIES} partitions")
        for part in sorted(self.partitions, key=lambda part: part.first):
            if part.first < next_free or part.last < part.first:
                raise GptError(
                    f"partition {part.label} overlaps the preceding partition or the table"
                )
            next_free = part.last + 1
            if len(part.label.encode("utf-16-le")) > _MAX_LABEL_BYTES:
                raise GptError(f"the label {part.label} is too long")
        if next_free > self.sectors - _TABLE_SECTORS - 1:
            raise GptError(f"a disk of {self.sectors} sectors is too small for its partitions")


class _Header(NamedTuple):
    """The GPT header. Positions are in sectors."""

    signature: bytes
    revision: int
    header_size: int
    header_crc: int
    reserved: int
    my_lba: int
    alternate_lba: int
    first_usable: int
    last_usable: int
    disk_guid: bytes
    entries_lba: int
    entry_count: int
    entry_size: int
    entries_crc: int


@dataclass(frozen=True, slots=True)
class TableCopy:
    """The primary or the backup copy of a table: its header and its raw entry array."""

    header: _Header
    entries: bytes
    sector_size: int = SECTOR

    @classmethod
    def read(
        cls, read_at: Callable[[int, int], bytes], sector: int, sector_size: int = SECTOR
    ) -> TableCopy:
        """Read the copy whose header is in `sector`, by calling `read_at(size, offset)`.

        Raises:
            GptError: there is no header, or a checksum is wrong.
        """
        raw = read_at(_HEADER.size, sector * sector_size)
        if len(raw) < _HEADER.size or not raw.startswith(_SIGNATURE):
            raise GptError("the disk has no GUID partition table")
        header = _Header(*_HEADER.unpack(raw))
        size = header.entry_count * header.entry_size
        plausible = size <= _MAX_ENTRIES_BYTES and header.entry_size >= _ENTRY.size
        if plausible and header.my_lba == sector and header.entries_lba < _MAX_ENTRIES_LBA:
            copy = cls(header, read_at(size, header.entries_lba * sector_size), sector_size)
            # Packing computes both checksums anew, so equal bytes prove them right.
            if len(copy.entries) == size and copy._packed_header() == raw:
                return copy
        raise GptError("the partition table is damaged: a checksum is wrong")

    @property
    def partitions(self) -> dict[int, Partition]:
        """The used entries, by partition number as in `/dev/vda3`."""
        partitions = {}
        for number, offset in enumerate(range(0, len(self.entries), self.header.entry_size), 1):
            kind, uuid, first, last, attributes, name = _ENTRY.unpack_from(self.entries, offset)
            if any(kind):
                label = name.decode("utf-16-le", "replace").partition("\0")[0]
                ids = UUID(bytes_le=kind), UUID(bytes_le=uuid)
                partitions[number] = Partition(
                    *ids, first, last, label, attributes, self.sector_size
                )
        return partitions

    def with_uuid(self, number: int, uuid: UUID) -> TableCopy:
        """Return a copy with a new UUID for one partition. All other bytes are preserved."""
        start = (number - 1) * self.header.entry_size + _GUID_BYTES  # After the type's GUID.
        end = start + _GUID_BYTES
        return replace(self, entries=self.entries[:start] + uuid.bytes_le + self.entries[end:])

    def as_primary(self, last_sector: int) -> bytes:
        """Encode the header and then the entries, to be written at sector 1."""
        header = self._header_sector(my_lba=1, alternate_lba=last_sector, entries_lba=2)
        return header + self._whole_sectors(self.entries)

    def as_backup(self, last_sector: int) -> bytes:
        """Encode the entries and then the header, to be written at the very end of the disk."""
        entries = self._whole_sectors(self.entries)
        entries_lba = last_sector - len(entries) // self.sector_size
        header = self._header_sector(my_lba=last_sector, alternate_lba=1, entries_lba=entries_lba)
        return entries + header

    def _whole_sectors(self, data: bytes) -> bytes:
        return data + bytes(-len(data) % self.sector_size)

    def _header_sector(self, my_lba: int, alternate_lba: int, entries_lba: int) -> bytes:
        header = self.header._replace(
            my_lba=my_lba, alternate_lba=alternate_lba, entries_lba=entries_lba
        )
        return self._whole_sectors(replace(self, header=header)._packed_header())

    def _packed_header(self) -> bytes:
        header = self.header._replace(header_crc=0, entries_crc=binascii.crc32(self.entries))
        header_crc = binascii.crc32(_HEADER.pack(*header))
        return _HEADER.pack(*header._replace(header_crc=header_crc))


def encode(table: Table) -> tuple[bytes, bytes]:
    """Return the first 34 and the last 33 sectors of the disk."""
    last = table.sectors - 1
    header = _Header(
        signature=_SIGNATURE,
        revision=_REVISION,
        header_size=_HEADER.size,
        header_crc=0,
        reserved=0,
        my_lba=1,
        alternate_lba=last,
        first_usable=table.first_usable,
        last_usable=last - _TABLE_SECTORS - 1,
        disk_guid=table.disk.bytes_le,
        entries_lba=2,
        entry_count=ENTRIES,
        entry_size=_ENTRY.size,
        entries_crc=0,
    )
    entries = b"".join(map(_entry, table.partitions)).ljust(ENTRIES * _ENTRY.size, b"\0")
    copy = TableCopy(header, entries)
    return _protective_mbr(table.sectors) + copy.as_primary(last), copy.as_backup(last)


def _entry(part: Partition) -> bytes:
    label = part.label.encode("utf-16-le")
    return _ENTRY.pack(
        part.type.bytes_le, part.uuid.bytes_le, part.first, part.last, part.attributes, label
    )


def _protective_mbr(sectors: int) -> bytes:
    # A single partition of type 0xEE spans the disk, so that MBR-only tools leave it alone.
    # The fields: not bootable, first CHS address, type, last CHS address, first sector, length.
    record = struct.pack(
        "<B3sB3sII", 0, b"\x00\x02\x00", 0xEE, b"\xff\xff\xff", 1, min(sectors - 1, 0xFFFFFFFF)
    )
    boot_code = bytes(446)
    signature = b"\x55\xaa"
    return (boot_code + record).ljust(SECTOR - len(signature), b"\0") + signature


def decode(start: bytes, sectors: int) -> Table:
    """Decode the partition table from the first 34 sectors of a disk.

    Raises:
        GptError: there is no GPT, or a checksum is wrong.
    """
    copy = TableCopy.read(lambda size, offset: start[offset : offset + size], sector=1)
    disk = UUID(bytes_le=copy.header.disk_guid)
    return Table(disk, sectors, tuple(copy.partitions.values()), copy.header.first_usable)

"""The record format of a WAL segment, and detection of torn writes.

A segment starts with a `SegmentHeader`. Records follow, each aligned to 8 bytes:

    salt u32 | length u32 | batch u32 | crc u32 | kind u8 | zero u8 | header check u16
    payload | 0xA5 | zero padding to a multiple of 8

`salt` is the checksum of the segment header, so records from another file never validate. `batch`
is the offset at which the record's batch starts. A batch is written with one call and synced before
the next batch. The CRC-32C covers the record header, the record's offset and the payload. The
record header has a separate check, so the length can be trusted even if the payload is torn.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from itertools import pairwise
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from services.etcd.storage.errors import CorruptError

ALIGN: Final = 8
_SECTOR: Final = 512
_MAGIC: Final = b"STRKWAL\x01"
_SEGMENT: Final = Struct("<8sQQQQQI")
HEADER_SIZE: Final = 64
_RECORD: Final = Struct("<IIIIBBH")
_CHECKED: Final = Struct("<IIIBI")
"""What the checksums cover: salt, length, batch, kind, and the record's offset or its CRC."""
_CRC: Final = Struct("<I")
_END: Final = 0xA5
"""The marker after a payload. It is not zero, so its loss shows even if the payload ends in 0."""
_ZEROS: Final = bytes(64 << 10)


class RecordType(IntEnum):
    """The type of a WAL record."""

    STATE = 1
    ENTRIES = 2
    SNAPSHOT = 3
    SEAL = 4


@dataclass(frozen=True, slots=True)
class SegmentHeader:
    """The header of a WAL segment.

    Attributes:
        index: one more than the index of the last entry written before this segment.
        size: the preallocated size of the file, in bytes.
        chain: the running checksum over the records of the previous segment.
    """

    sequence: int
    index: int
    cluster: int
    node: int
    size: int
    chain: int

    def encode(self) -> bytes:
        """Encode the header as the first 64 bytes of the file."""
        fields = (self.sequence, self.index, self.cluster, self.node, self.size, self.chain)
        body = _SEGMENT.pack(_MAGIC, *fields)
        return (body + _CRC.pack(crc32c(body))).ljust(HEADER_SIZE, b"\0")

    @classmethod
    def decode(cls, file: str, data: bytes) -> SegmentHeader:
        """Decode the header of `file` from `data`. Raises CorruptError."""
        if len(data) < HEADER_SIZE:
            raise CorruptError(file, 0, f"the file has only {len(data)} bytes")
        if data[:8] != _MAGIC:
            raise CorruptError(file, 0, "not a WAL segment")
        (crc,) = _CRC.unpack_from(data, _SEGMENT.size)
        if crc != crc32c(data[: _SEGMENT.size]):
            raise CorruptError(file, 0, "segment header checksum mismatch")
        return cls(*_SEGMENT.unpack_from(data)[1:])

    @property
    def salt(self) -> int:
        """The value that binds records to this segment."""
        return crc32c(self.encode())

    @property
    def name(self) -> str:
        """The file name. Names sort in sequence order."""
        return f"{self.sequence:016x}-{self.index:016x}.wal"


class Record(NamedTuple):
    """The location of a record. Its payload is `data[start:end]` of the segment."""

    kind: RecordType
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class SegmentScanResult:
    """The result of scanning a segment.

    Attributes:
        end: the offset after the last valid record.
        chain: the running checksum over the records.
        torn_end: the offset after the last byte of a torn write, or `end` if there is none.
    """

    records: tuple[Record, ...]
    end: int
    chain: int
    torn_end: int

    @property
    def sealed(self) -> bool:
        """Whether the segment ends with a SEAL record, so that no more records may be added."""
        return bool(self.records) and self.records[-1].kind is RecordType.SEAL


def record_size(payload: int) -> int:
    """Return the on-disk size of a record with a payload of `payload` bytes."""
    unpadded = _RECORD.size + payload + 1  # with the end marker
    return -(-unpadded // ALIGN) * ALIGN  # rounded up


def encode_batch(
    salt: int, start: int, chain: int, parts: Iterable[tuple[RecordType, bytes]]
) -> tuple[bytes, int]:
    """Encode a batch of records for offset `start`. Return the bytes and the new chain checksum."""
    out: list[bytes] = []
    at = start
    for kind, payload in parts:
        length = len(payload)
        crc = _record_crc(salt, length, start, kind, at, payload)
        check = _header_check(salt, length, start, kind, crc)
        out += (_RECORD.pack(salt, length, start, crc, kind, 0, check), payload)
        size = record_size(length)
        out.append(b"\xa5".ljust(size - _RECORD.size - length, b"\0"))
        chain = crc32c(_CRC.pack(crc), chain)
        at += size
    return b"".join(out), chain


def scan(file: str, data: bytes, header: SegmentHeader) -> SegmentScanResult:
    """Find the valid records of a segment.

    The last valid record must be followed by zeros or by one torn batch. A batch counts as torn if
    some of its bytes are missing and no later batch follows it.

    Raises:
        CorruptError: the segment is truncated, or anything else follows the last valid record. The
            error has the offset of the first invalid record.
    """
    if len(data) < header.size:
        raise CorruptError(file, len(data), f"truncated file, expected {header.size} bytes")
    salt = header.salt
    at = HEADER_SIZE
    chain = 0
    view = memoryview(data)
    records: list[Record] = []
    while (found := _read(view, salt, at)) is not None:
        record, crc = found
        records.append(record)
        chain = crc32c(_CRC.pack(crc), chain)
        at += record_size(record.end - record.start)
    torn_end = _check_tail(file, data, salt, at)
    return SegmentScanResult(tuple(records), at, chain, torn_end)


def _record_crc(
    salt: int, length: int, batch: int, kind: int, at: int, payload: bytes | memoryview
) -> int:
    return crc32c(payload, crc32c(_CHECKED.pack(salt, length, batch, kind, at)))


def _header_check(salt: int, length: int, batch: int, kind: int, crc: int) -> int:
    # The check is never zero, so a header whose last bytes were lost does not validate.
    return crc32c(_CHECKED.pack(salt, length, batch, kind, crc)) & 0xFFFF | 1


def _read_header(view: memoryview, salt: int, at: int) -> tuple[int, int, int, int] | None:
    """Return length, batch, CRC and kind from the record header at `at`, or None if invalid."""
    if at + _RECORD.size > len(view):
        return None
    stored_salt, length, batch, crc, kind, _, check = _RECORD.unpack_from(view, at)
    if stored_salt != salt or check != _header_check(salt, length, batch, kind, crc):
        return None
    return length, batch, crc, kind


def _read(view: memoryview, salt: int, at: int) -> tuple[Record, int] | None:
    header = _read_header(view, salt, at)
    if header is None:
        return None
    length, batch, crc, kind = header
    start = at + _RECORD.size
    end = start + length
    if end >= len(view) or view[end] != _END:
        return None
    if crc != _record_crc(salt, length, batch, kind, at, view[start:end]):
        return None
    return Record(RecordType(kind), start, end), crc


def _check_tail(file: str, data: bytes, salt: int, at: int) -> int:
    """Return the end of the torn write at `at`. Raises CorruptError if the data is corrupt."""
    end = _written_end(data, at)
    if end == at:
        return at
    later = _later_batch(data, salt, at)
    if later is not None:
        raise CorruptError(file, at, f"corrupt record, followed by a valid batch at offset {later}")
    if not _has_missing_bytes(memoryview(data), salt, at, end):
        raise CorruptError(file, at, "corrupt record that a torn write cannot explain")
    return end


def _written_end(data: bytes, at: int) -> int:
    """Return the offset after the last nonzero byte from `at` onward, or `at` if there is none.

    Most of a new segment is preallocated zeros, so they are skipped in blocks, and not copied.
    """
    end = len(data)
    while data.endswith(_ZEROS, at, end):
        end -= len(_ZEROS)
    start = max(at, end - len(_ZEROS))
    return start + len(data[start:end].rstrip(b"\0"))


def _later_batch(data: bytes, salt: int, at: int) -> int | None:
    """Return the offset of a valid record whose batch starts after `at`, or None.

    Such a record proves that the data at `at` was synced.
    """
    view = memoryview(data)
    record_start = _CRC.pack(salt)  # Every record begins with the salt.
    offset = data.find(record_start, at + 1)
    while offset >= 0:
        header = _read_header(view, salt, offset)
        if header is not None:
            _, batch_start, _, _ = header
            if batch_start > at and _read(view, salt, offset) is not None:
                return offset
        offset = data.find(record_start, offset + 1)
    return None


def _has_missing_bytes(view: memoryview, salt: int, at: int, end: int) -> bool:
    """Return whether the batch at `at` lacks its last bytes or an entire sector."""
    header = _read_header(view, salt, at)
    if header is None:
        if end - at < _RECORD.size:  # the data ends within the record's header
            return True
    else:
        length, _, _, _ = header
        if end <= at + _RECORD.size + length:  # the data ends before the record's end marker
            return True
    # A lost sector has only zeros.
    next_sector = (at // _SECTOR + 1) * _SECTOR
    edges = [at, *range(next_sector, end, _SECTOR), end]
    return any(not bytes(view[start:stop]).strip(b"\0") for start, stop in pairwise(edges))

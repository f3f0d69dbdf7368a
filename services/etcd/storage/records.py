"""Records of one segment of the log, and where the log in it ends.

A segment begins with a `SegmentHead`; records follow, each at a multiple of 8 bytes:

    salt u32 | length u32 | batch u32 | crc u32 | kind u8 | zero u8 | head check u16
    payload | 0xA5 | zeros up to a multiple of 8

Salt is the checksum of the segment's head, so records of another file never fit. Batch is
the offset at which the batch of this record began; a batch is written in one piece and synced
before the next. The CRC-32C covers the head, the offset and the payload. The head has a check
of its own, so that a length can be trusted when the payload is torn.

All pure: bytes in, values out.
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
HEAD_SIZE: Final = 64
_RECORD: Final = Struct("<IIIIBBH")
_CHECKED: Final = Struct("<IIIBI")
_CRC: Final = Struct("<I")
_END: Final = 0xA5


class Kind(IntEnum):
    """What a record holds."""

    STATE = 1
    ENTRIES = 2
    SNAPSHOT = 3
    SEAL = 4


@dataclass(frozen=True, slots=True)
class SegmentHead:
    """The first bytes of a segment.

    `index` is that of the entry after the last one written before this segment, `size` the
    bytes reserved for the file, `chain` the checksum over the records of the segment before.
    """

    sequence: int
    index: int
    cluster: int
    node: int
    size: int
    chain: int

    def encode(self) -> bytes:
        """The 64 bytes at the start of the file."""
        fields = (self.sequence, self.index, self.cluster, self.node, self.size, self.chain)
        body = _SEGMENT.pack(_MAGIC, *fields)
        return (body + _CRC.pack(crc32c(body))).ljust(HEAD_SIZE, b"\0")

    @classmethod
    def decode(cls, file: str, data: bytes) -> SegmentHead:
        """Read the head of `file`. Raises CorruptError."""
        if len(data) < HEAD_SIZE:
            raise CorruptError(file, 0, f"the file has only {len(data)} bytes")
        if data[:8] != _MAGIC:
            raise CorruptError(file, 0, "this is no segment of a write-ahead log")
        (crc,) = _CRC.unpack_from(data, _SEGMENT.size)
        if crc != crc32c(data[: _SEGMENT.size]):
            raise CorruptError(file, 0, "the checksum of the segment's head does not match")
        return cls(*_SEGMENT.unpack_from(data)[1:])

    @property
    def salt(self) -> int:
        """What ties records to this segment."""
        return crc32c(self.encode())

    @property
    def name(self) -> str:
        """The file's name; names sort like sequence numbers."""
        return f"{self.sequence:016x}-{self.index:016x}.wal"


class Record(NamedTuple):
    """One record as found; the payload is `data[start:end]` of its segment."""

    kind: Kind
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class Scan:
    """The records of a segment, the offset behind the last, and the checksum over them.

    `torn` is the offset behind the last byte that a crash left there, `end` if there is none.
    """

    records: tuple[Record, ...]
    end: int
    chain: int
    torn: int

    @property
    def sealed(self) -> bool:
        """Whether the segment was closed and another one follows."""
        return bool(self.records) and self.records[-1].kind is Kind.SEAL


def record_size(payload: int) -> int:
    """Bytes that a record takes whose payload has `payload` bytes."""
    return -(-(_RECORD.size + payload + 1) // ALIGN) * ALIGN


def encode_batch(
    salt: int, start: int, chain: int, parts: Iterable[tuple[Kind, bytes]]
) -> tuple[bytes, int]:
    """Records to be written at `start` in one piece, and the new chain."""
    out: list[bytes] = []
    at = start
    for kind, payload in parts:
        length = len(payload)
        crc = _record_crc(salt, length, start, kind, at, payload)
        check = _head_check(salt, length, start, kind, crc)
        out += (_RECORD.pack(salt, length, start, crc, kind, 0, check), payload)
        size = record_size(length)
        out.append(b"\xa5".ljust(size - _RECORD.size - length, b"\0"))
        chain = crc32c(_CRC.pack(crc), chain)
        at += size
    return b"".join(out), chain


def scan(file: str, data: bytes, head: SegmentHead) -> Scan:
    """Find the records of a segment and where they end.

    What follows the last good record must be zeros, or what a crash leaves of one batch:
    bytes of it are missing, and nothing that was written after a later sync is there. Raises
    CorruptError, with the offset of the first bad record, for anything else.
    """
    if len(data) < head.size:
        raise CorruptError(file, len(data), f"the file was cut; it had {head.size} bytes")
    salt, at, chain = head.salt, HEAD_SIZE, 0
    view = memoryview(data)
    records: list[Record] = []
    while (found := _read(view, salt, at)) is not None:
        record, crc = found
        records.append(record)
        chain = crc32c(_CRC.pack(crc), chain)
        at += record_size(record.end - record.start)
    torn = _check_tail(file, data, salt, at)
    return Scan(tuple(records), at, chain, torn)


def _record_crc(
    salt: int, length: int, batch: int, kind: int, at: int, payload: bytes | memoryview
) -> int:
    return crc32c(payload, crc32c(_CHECKED.pack(salt, length, batch, kind, at)))


def _head_check(salt: int, length: int, batch: int, kind: int, crc: int) -> int:
    # Never zero, so that a head whose last bytes are missing does not pass for whole.
    return crc32c(_CHECKED.pack(salt, length, batch, kind, crc)) & 0xFFFF | 1


def _read_head(view: memoryview, salt: int, at: int) -> tuple[int, int, int, int] | None:
    """Length, batch, checksum and kind of the record at `at` if its head is whole."""
    if at + _RECORD.size > len(view):
        return None
    seen, length, batch, crc, kind, _, check = _RECORD.unpack_from(view, at)
    if seen != salt or check != _head_check(salt, length, batch, kind, crc):
        return None
    return length, batch, crc, kind


def _read(view: memoryview, salt: int, at: int) -> tuple[Record, int] | None:
    head = _read_head(view, salt, at)
    if head is None:
        return None
    length, batch, crc, kind = head
    start = at + _RECORD.size
    end = start + length
    if end >= len(view) or view[end] != _END:
        return None
    if crc != _record_crc(salt, length, batch, kind, at, view[start:end]):
        return None
    return Record(Kind(kind), start, end), crc


def _check_tail(file: str, data: bytes, salt: int, at: int) -> int:
    """The end of what a crash left at `at`; raises CorruptError when it was no crash."""
    end = at + len(data[at:].rstrip(b"\0"))
    if end == at:
        return at
    later = _later_batch(data, salt, at)
    if later is not None:
        raise CorruptError(file, at, f"a damaged record; a later batch is whole at {later}")
    if not _lost_bytes(memoryview(data), salt, at, end):
        raise CorruptError(file, at, "a damaged record, not what a crash leaves")
    return end


def _later_batch(data: bytes, salt: int, at: int) -> int | None:
    """Offset of a good record whose batch began behind `at`: so all before it was synced."""
    view, needle = memoryview(data), _CRC.pack(salt)
    found = data.find(needle, at + 1)
    while found >= 0:
        head = _read_head(view, salt, found)
        if head is not None and head[1] > at and _read(view, salt, found) is not None:
            return found
        found = data.find(needle, found + 1)
    return None


def _lost_bytes(view: memoryview, salt: int, at: int, end: int) -> bool:
    """Whether bytes of the batch at `at` are missing: its last ones, or a whole sector."""
    head = _read_head(view, salt, at)
    if head is None:
        if end - at < _RECORD.size:
            return True
    elif end <= at + _RECORD.size + head[0]:
        return True
    edges = [at, *range((at // _SECTOR + 1) * _SECTOR, end, _SECTOR), end]
    return any(not bytes(view[a:b]).strip(b"\0") for a, b in pairwise(edges))

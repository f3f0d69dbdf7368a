"""Reads the snapshot files and the write-ahead log (WAL) of upstream etcd 2.3 to 3.5.

A WAL segment is a file named `SEQUENCE-FIRST_INDEX.wal`, in hexadecimal. It is a series of frames:
a 64-bit length, a record, and padding. If the length's top bit is set, the low three bits of its
top byte are the size of the padding. The rest of the file is zeros. A record has a type, data, and
the CRC-32C of the data of all records so far.

These protobuf fields are read:

    record             type 1, CRC 2, data 3
    entry              type 1 (0 is a normal entry), index 3, data 4
    hard state         commit index 3
    snapshot file      CRC 1, snapshot 2
    snapshot           the store 1, metadata 2
    snapshot metadata  index 2
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from crc32c import crc32c

from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.messages import Message

OTHER_MEMBER = "use the data directory of another member"

# The types of records.
_METADATA = 1
_ENTRY = 2
_STATE = 3
_CRC = 4
_SNAPSHOT = 5
_SEGMENT_NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")
_SECTOR = 512
_MAX_RECORD = 16 << 20
"""A frame that claims more than this and passes the end of its file is corrupt, not torn."""


class Snapshot(NamedTuple):
    """The v2 store as JSON, after the Raft entry with the index `applied`."""

    applied: int
    store: bytes


class Entry(NamedTuple):
    """A Raft entry."""

    is_conf_change: bool
    data: bytes


class _Segment(NamedTuple):
    sequence: int
    first_index: int
    path: Path


@dataclass(slots=True)
class Log:
    """The entries that follow a snapshot."""

    entries: list[Entry] = field(default_factory=list)
    committed: int = 0
    """How many of the entries the member knew to be committed."""
    is_backup: bool = False
    """Whether `etcdctl backup` wrote the log.

    Such a log starts with segment 0, has at most one hard state, and ends with a snapshot record.
    """
    torn: str = ""
    """Where the log ends in an incomplete record, if it does."""


def decode_snapshot(data: bytes) -> Snapshot:
    """Decode a `.snap` file. Raises ValueError."""
    file = Message(data)
    content = file.data(2)
    if not content or crc32c(content) != file.number(1):
        raise ValueError("checksum mismatch")
    snapshot = Message(content)
    metadata = Message(snapshot.data(2))
    return Snapshot(applied=metadata.number(2), store=snapshot.data(1))


def read_log(directory: Path, after: int) -> Log:
    """Read the entries whose index is greater than `after`. Raises MigrationError or OSError."""
    log = Log()
    commit = 0
    states = 0
    kind = 0
    segments = _segments(directory, after)
    try:
        for kind, data in _records([segment.path for segment in segments], log):
            if kind == _STATE:
                commit = Message(data).number(3)
                states += 1
            elif kind == _ENTRY:
                entry = Message(data)
                index = entry.number(3)
                position = index - after - 1
                if position > len(log.entries):
                    raise _missing(directory, after + len(log.entries) + 1)
                # A new leader's entry replaces the one at its index, and all that follow.
                del log.entries[max(position, 0) :]
                if position >= 0:
                    log.entries.append(
                        Entry(is_conf_change=entry.number(1) != 0, data=entry.data(4))
                    )
    except ValueError as error:
        raise MigrationError(f"{directory} is corrupt: {error}", OTHER_MEMBER) from None
    log.committed = max(commit - after, 0)
    if log.committed > len(log.entries):
        raise _missing(directory, after + len(log.entries) + 1)
    ends_with_snapshot = kind == _SNAPSHOT
    log.is_backup = segments[0].sequence == 0 and states <= 1 and ends_with_snapshot
    return log


def _missing(directory: Path, index: int) -> MigrationError:
    return MigrationError(f"{directory} is incomplete: entry {index} is missing", OTHER_MEMBER)


def _segments(directory: Path, after: int) -> list[_Segment]:
    """Return the segments from the one that holds the index `after`."""
    matches = (_SEGMENT_NAME.fullmatch(path.name) for path in directory.iterdir())
    segments = sorted(
        _Segment(int(m[1], 16), int(m[2], 16), directory / m[0]) for m in matches if m
    )
    if not segments:
        raise MigrationError(f"{directory} has no WAL files", "name the WAL with --wal-dir")
    starts = [at for at, segment in enumerate(segments) if segment.first_index <= after + 1]
    if not starts:
        raise _missing(directory, after + 1)
    needed = segments[starts[-1] :]
    for previous, following in pairwise(needed):
        if following.sequence != previous.sequence + 1:
            message = f"{directory} is incomplete: the file after {previous.path.name} is missing"
            raise MigrationError(message, OTHER_MEMBER)
    return needed


def _records(paths: list[Path], log: Log) -> Iterator[tuple[int, bytes]]:
    """Yield the type and data of each record, and note a torn write in `log`."""
    crc: int | None = None
    for path in paths:
        data = path.read_bytes()
        at = 0
        while header := int.from_bytes(data[at : at + 8], "little"):
            size = header & ((1 << 56) - 1)
            is_padded = header >> 63
            padding = (header >> 56) & 7 if is_padded else 0
            start = at + 8
            end = start + size + padding
            try:
                if end > len(data):
                    raise ValueError("the record passes the end of the file")
                kind, payload, crc = _decode_record(data[start : start + size], crc)
            except ValueError as error:
                if path == paths[-1] and size <= _MAX_RECORD and _is_torn(data, start, end):
                    break
                message = f"{path} is corrupt at offset {at}: {error}"
                raise MigrationError(message, OTHER_MEMBER) from None
            yield kind, payload
            at = end
        if at == 0 and path == paths[0]:
            raise MigrationError(f"{path} has no records", OTHER_MEMBER)
        if rest := len(data[at:].rstrip(b"\0")):
            log.torn = f"{rest} bytes at offset {at} of {path}"


def _decode_record(frame: bytes, previous: int | None) -> tuple[int, bytes, int]:
    """Return a record's type, data and checksum. `previous` is the preceding record's checksum.

    Each segment begins with a CRC record, which repeats the checksum so far. In the first segment
    that is read, there is nothing to check it against.
    """
    record = Message(frame)
    kind = record.number(1)
    crc = record.number(2)
    payload = record.data(3)
    if not _METADATA <= kind <= _SNAPSHOT:
        raise ValueError(f"unknown record type {kind}")
    is_first = kind == _CRC and previous is None
    if not is_first and crc != crc32c(payload, previous or 0):
        raise ValueError("checksum mismatch")
    return kind, payload, crc


def _is_torn(data: bytes, start: int, end: int) -> bool:
    """Return whether a record was written only in part. A sector that was not written is zero."""
    if end > len(data):
        return True
    next_sector = start - start % _SECTOR + _SECTOR
    bounds = (start, *range(next_sector, end, _SECTOR), end)
    return any(not any(data[low:high]) for low, high in pairwise(bounds))

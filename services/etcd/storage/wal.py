"""The write-ahead log (WAL): a sequence of segment files, of which only the last is written.

`scan_wal` reads and verifies all segments and summarizes them. `replay` yields the records from a
given entry onward. `Wal` appends to the log.

Appending has two steps, so that one thread can prepare the next batch while another is syncing.
`Wal.append` encodes the records and returns a `Write`, and `Write.execute` writes and syncs them.
Writes must be executed in order.

A full segment ends with a SEAL record. The next one begins by repeating the latest snapshot mark
and hard state, and its header has the *chain*, a checksum over the previous segment's records.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from struct import Struct, pack, unpack_from
from typing import Final

from services.etcd.raft.model import ConfState, Entry, HardState
from services.etcd.storage.entries import encode_entries
from services.etcd.storage.errors import CorruptError, StorageFailed
from services.etcd.storage.files import Files, Handle
from services.etcd.storage.records import (
    HEADER_SIZE,
    RecordType,
    SegmentHeader,
    SegmentScanResult,
    encode_batch,
    record_size,
    scan,
)

SEGMENT_SIZE: Final = 64 << 20
_ZERO_FILL_BYTES: Final = 512 << 10
"""The WAL is zero-filled in steps of this size, ahead of the records.

Writing to space that is only preallocated makes fdatasync update metadata too, which can double its
latency.
"""
_STATE: Final = Struct("<QQQ")
_MARK: Final = Struct("<QQ??HHHH")
"""Index, term, `resets_log`, `auto_leave`, and the lengths of the four lists of IDs that follow."""
_FIRST: Final = Struct("<QQI")
"""The start of a block of entries: the first index, the term and the count. See `entries`."""
_SEAL_SIZE: Final = record_size(0)


@dataclass(frozen=True, slots=True)
class SnapshotMark:
    """A WAL record stating that a snapshot at this index was created or received.

    For a snapshot received from the leader, `resets_log` is true: earlier entries become invalid.
    """

    index: int
    term: int
    conf_state: ConfState = ConfState()
    resets_log: bool = False

    @property
    def name(self) -> str:
        """The name of the snapshot file. Names sort in log order."""
        return f"{self.term:016x}-{self.index:016x}.snap"

    def encode(self) -> bytes:
        """Encode the mark as the payload of a SNAPSHOT record."""
        conf = self.conf_state
        members = (conf.voters, conf.learners, conf.voters_outgoing, conf.learners_next)
        header = _MARK.pack(
            self.index, self.term, self.resets_log, conf.auto_leave, *map(len, members)
        )
        return header + pack(f"<{sum(map(len, members))}Q", *chain.from_iterable(members))

    @classmethod
    def decode(cls, data: bytes) -> SnapshotMark:
        """Decode the payload of a SNAPSHOT record."""
        index, term, resets, auto_leave, *lengths = _MARK.unpack_from(data)
        nodes = iter(unpack_from(f"<{sum(lengths)}Q", data, _MARK.size))
        voters, learners, outgoing, learners_next = (tuple(islice(nodes, n)) for n in lengths)
        state = ConfState(voters, learners, outgoing, learners_next, auto_leave)
        return cls(index, term, state, resets)


def encode_state(state: HardState) -> bytes:
    """Encode raft's hard state as the payload of a STATE record."""
    return _STATE.pack(state.term, state.vote, state.commit)


def decode_state(data: bytes) -> HardState:
    """Decode the payload of a STATE record."""
    return HardState(*_STATE.unpack(data))


@dataclass(frozen=True, slots=True)
class WalSummary:
    """A summary of the contents of a WAL.

    Attributes:
        last_index: the index of the last entry or snapshot mark.
        tail: the scan of the last segment.
    """

    headers: tuple[SegmentHeader, ...]
    marks: tuple[SnapshotMark, ...]
    state: HardState
    last_index: int
    tail: SegmentScanResult

    def first_segment(self, index: int) -> int:
        """Return the position in `headers` of the segment from which to replay entry `index`.

        Raises:
            CorruptError: that segment was already deleted.
        """
        for at in reversed(range(len(self.headers))):
            if self.headers[at].index <= index:
                return at
        raise CorruptError(
            self.headers[0].name, 0, f"entry {index} is needed, but the WAL starts after it"
        )


@dataclass(slots=True)
class _ScanState:
    """The state that `scan_wal` accumulates while it reads records."""

    marks: list[SnapshotMark] = field(default_factory=list)
    state: HardState = field(default_factory=HardState)
    last_index: int = 0

    def add_record(self, file: str, offset: int, kind: RecordType, payload: memoryview) -> None:
        if kind is RecordType.STATE:
            self.state = decode_state(bytes(payload))
        elif kind is RecordType.SNAPSHOT:
            mark = SnapshotMark.decode(bytes(payload))
            # Skip the copy of a mark with which a later segment begins.
            if not self.marks or self.marks[-1].index != mark.index:
                self.marks.append(mark)
            self.last_index = mark.index if mark.resets_log else max(self.last_index, mark.index)
        elif kind is RecordType.ENTRIES:
            first, _, count = _FIRST.unpack_from(payload)
            if first > self.last_index + 1:
                reason = f"entry {first} follows entry {self.last_index}; entries are missing"
                raise CorruptError(file, offset, reason)
            self.last_index = first + count - 1


def scan_wal(files: Files) -> WalSummary | None:
    """Read and verify all segments. Return None if there are none. Raises CorruptError."""
    names = [name for name in files.names() if name.endswith(".wal")]
    if not names:
        return None
    headers: list[SegmentHeader] = []
    totals = _ScanState()
    last_scan: SegmentScanResult | None = None
    for name in names:
        data = _load(files, name)
        header = SegmentHeader.decode(files.path(name), data)
        if last_scan is not None:
            _check_link(files, headers[-1], last_scan, header)
        else:
            totals.last_index = header.index - 1
        last_scan = scan(files.path(name), data, header)
        view = memoryview(data)
        for record in last_scan.records:
            totals.add_record(
                files.path(name), record.start, record.kind, view[record.start : record.end]
            )
        headers.append(header)
    assert last_scan is not None
    return WalSummary(
        tuple(headers), tuple(totals.marks), totals.state, totals.last_index, last_scan
    )


def _check_link(
    files: Files, previous: SegmentHeader, previous_scan: SegmentScanResult, header: SegmentHeader
) -> None:
    if header.sequence != previous.sequence + 1:
        reason = f"segment {header.sequence} follows segment {previous.sequence}: a file is missing"
        raise CorruptError(files.path(header.name), 0, reason)
    if not previous_scan.sealed or previous_scan.torn_end != previous_scan.end:
        reason = "the segment is incomplete, but a later segment exists"
        raise CorruptError(files.path(previous.name), previous_scan.end, reason)
    if header.chain != previous_scan.chain:
        reason = "the chain checksum does not match the previous segment"
        raise CorruptError(files.path(header.name), 0, reason)
    if (header.cluster, header.node) != (previous.cluster, previous.node):
        raise CorruptError(files.path(header.name), 0, "the segment belongs to another member")


def replay(files: Files, summary: WalSummary, index: int) -> Iterator[tuple[RecordType, bytes]]:
    """Yield all records from the start of the segment that contains entry `index` onward."""
    for header in summary.headers[summary.first_segment(index) :]:
        data = _load(files, header.name)
        for record in scan(files.path(header.name), data, header).records:
            yield record.kind, data[record.start : record.end]


def _load(files: Files, name: str) -> bytes:
    handle = files.open(name)
    try:
        header = handle.read(0, HEADER_SIZE)
        size = SegmentHeader.decode(files.path(name), header).size
        return handle.read(0, size)
    finally:
        handle.close()


@dataclass(slots=True)
class _Segment:
    """A segment file, which is created on the first write.

    `filled` is the offset up to which the file has been written, including the zero fill.
    """

    header: SegmentHeader
    files: Files
    handle: Handle | None = None
    filled: int = 0
    salt: int = field(init=False)

    def __post_init__(self) -> None:
        self.salt = self.header.salt

    def write(self, offset: int, data: bytes) -> None:
        """Append data at `offset` and sync. Raises StorageFailed."""
        end = offset + len(data)
        if end > self.filled:
            rounded_up = -(-end // _ZERO_FILL_BYTES) * _ZERO_FILL_BYTES
            self.filled = max(end, min(rounded_up, self.header.size))
            data += bytes(self.filled - end)
        try:
            if self.handle is None:
                create = self.files.create
                header = self.header
                self.handle = create(header.name, header.size, header.encode())
            self.handle.write(offset, data)
            self.handle.sync()
        except OSError as error:
            raise StorageFailed(self.files.path(self.header.name), error) from error


class Write:
    """An encoded batch: the segment, offset and data of each piece. `size` is in bytes."""

    def __init__(self, pieces: tuple[tuple[_Segment, int, bytes], ...], size: int) -> None:
        self.pieces = pieces
        self.size = size

    def execute(self) -> None:
        """Write and sync the batch. After StorageFailed, the WAL must not be written again."""
        for segment, offset, data in self.pieces:
            segment.write(offset, data)


class Wal:
    """A WAL that is open for appending. See the module docstring for the threading rules."""

    def __init__(
        self, files: Files, cluster: int, node: int, segment_size: int = SEGMENT_SIZE
    ) -> None:
        """Start a new WAL. No file is created before the first batch is written."""
        self._files = files
        self._size = segment_size
        self._cluster = cluster
        self._node = node
        self._chain = 0
        self._at = HEADER_SIZE
        """The offset of the next batch in the last segment."""
        self._segments = [self._segment(sequence=1, index=1, size=segment_size, chain=0)]
        self._next_index = 1
        self._state = HardState()
        self._mark: SnapshotMark | None = None
        self.bytes_written = 0

    @classmethod
    def resume(cls, files: Files, summary: WalSummary, segment_size: int = SEGMENT_SIZE) -> Wal:
        """Open an existing WAL for appending, and zero out any torn write at its end.

        Raises:
            StorageFailed: the last segment cannot be opened or written.
        """
        last = summary.headers[-1]
        wal = cls(files, last.cluster, last.node, segment_size)
        wal._segments = [_Segment(header, files) for header in summary.headers]
        wal._chain = summary.tail.chain
        wal._at = summary.tail.end
        wal._next_index = summary.last_index + 1
        wal._state = summary.state
        wal._mark = summary.marks[-1] if summary.marks else None
        try:
            wal._segments[-1].handle = files.open(last.name)
        except OSError as error:
            raise StorageFailed(files.path(last.name), error) from error
        if summary.tail.torn_end > summary.tail.end:
            wal._segments[-1].write(wal._at, bytes(summary.tail.torn_end - summary.tail.end))
        if summary.tail.sealed:  # The process stopped before it created the next segment.
            wal._cut(needed=0)
        return wal

    def append(
        self,
        entries: Sequence[Entry] = (),
        state: HardState | None = None,
        mark: SnapshotMark | None = None,
    ) -> Write:
        """Encode a batch: the snapshot mark, then the entries, then the hard state."""
        return self.append_runs((entries,) if entries else (), state, mark)

    def append_runs(
        self,
        runs: Sequence[Sequence[Entry]],
        state: HardState | None = None,
        mark: SnapshotMark | None = None,
    ) -> Write:
        """Like `append`, for several runs of consecutive entries. Later runs overwrite earlier."""
        previous_mark = self._mark
        previous_state = self._state
        parts: list[tuple[RecordType, bytes]] = []
        if mark is not None:
            parts.append((RecordType.SNAPSHOT, mark.encode()))
            self._mark = mark
        parts += [(RecordType.ENTRIES, encode_entries(run)) for run in runs]
        if state is not None:
            parts.append((RecordType.STATE, encode_state(state)))
            self._state = state
        if not parts:
            return Write((), 0)
        # Every batch leaves room for the SEAL record that may have to follow it.
        size = sum(record_size(len(payload)) for _, payload in parts) + _SEAL_SIZE
        pieces: list[tuple[_Segment, int, bytes]] = []
        segment_is_empty = self._at == HEADER_SIZE
        if segment_is_empty or self._at + size > self._segments[-1].header.size:
            # This batch is the first of a segment.
            carried = _carried_records(previous_mark, previous_state)
            size += sum(record_size(len(payload)) for _, payload in carried)
            pieces = self._ensure_space(size)
            parts = carried + parts
        segment = self._segments[-1]
        data, self._chain = encode_batch(segment.salt, self._at, self._chain, parts)
        pieces.append((segment, self._at, data))
        self._at += len(data)
        self.bytes_written += len(data)
        if mark is not None:
            last = mark.index if mark.resets_log else max(self._next_index - 1, mark.index)
            self._next_index = last + 1
        if runs:
            self._next_index = runs[-1][-1].index + 1
        return Write(tuple(pieces), len(data))

    def release(self, index: int) -> list[str]:
        """Release segments that hold only entries before `index`. Return the files to delete."""
        first_kept = 0
        for at, segment in enumerate(self._segments):
            if segment.header.index <= index:
                first_kept = at
        released = self._segments[:first_kept]
        self._segments = self._segments[first_kept:]
        for segment in released:
            _close(segment)
        return [segment.header.name for segment in released]

    def close(self) -> None:
        """Close all files. No write may be in flight."""
        for segment in self._segments:
            _close(segment)

    def _ensure_space(self, size: int) -> list[tuple[_Segment, int, bytes]]:
        """Switch to an empty segment with space for `size` bytes. Return the SEAL write, if any."""
        if self._at > HEADER_SIZE:
            pieces = [self._seal()]
            self._cut(size)
            return pieces
        if self._at + size > self._segments[-1].header.size:
            self._cut(size)
        return []

    def _seal(self) -> tuple[_Segment, int, bytes]:
        segment = self._segments[-1]
        at = self._at
        seal = [(RecordType.SEAL, b"")]
        data, self._chain = encode_batch(segment.salt, at, self._chain, seal)
        self._at += len(data)
        return segment, at, data

    def _cut(self, needed: int) -> None:
        """Start the next segment. If the current segment is empty, replace it by a larger one."""
        last = self._segments[-1]
        sequence = last.header.sequence + 1
        chain = self._chain
        if self._at == HEADER_SIZE:
            sequence = last.header.sequence
            chain = last.header.chain
            _close(self._segments.pop())
        size = max(self._size, HEADER_SIZE + needed)
        self._segments.append(self._segment(sequence, self._next_index, size, chain))
        self._at = HEADER_SIZE
        self._chain = 0

    def _segment(self, sequence: int, index: int, size: int, chain: int) -> _Segment:
        header = SegmentHeader(sequence, index, self._cluster, self._node, size, chain)
        return _Segment(header, self._files)


def _close(segment: _Segment) -> None:
    if segment.handle is not None:
        segment.handle.close()
        segment.handle = None


def _carried_records(mark: SnapshotMark | None, state: HardState) -> list[tuple[RecordType, bytes]]:
    """Return the records that a new segment repeats, so that older segments can be deleted."""
    carried: list[tuple[RecordType, bytes]] = []
    if mark is not None:
        carried.append((RecordType.SNAPSHOT, replace(mark, resets_log=False).encode()))
    if state:
        carried.append((RecordType.STATE, encode_state(state)))
    return carried

"""The write-ahead log: segments of records, of which only the last one grows.

`survey` reads everything, checks everything and says what is there; `replay` hands out the
records from a given entry on; `Wal` continues the log. Appending is split in two, so that one
thread may prepare the next write while another is still syncing: `Wal.append` lays records
out and returns a `Write`, and `Write.carry_out` does it. Writes must be carried out in order.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from struct import Struct, pack, unpack_from

from services.etcd.raft.model import ConfState, Entry, HardState
from services.etcd.storage.entries import encode_entries
from services.etcd.storage.errors import CorruptError, StorageFailed
from services.etcd.storage.files import Files, Handle
from services.etcd.storage.records import (
    HEAD_SIZE,
    Kind,
    Scan,
    SegmentHead,
    encode_batch,
    record_size,
    scan,
)

SEGMENT_SIZE = 64 << 20
_AHEAD = 512 << 10
"""Zeros are written that far ahead of the log. They are there already, but as space set aside,
and a sync that has to note that such space is in use takes up to twice as long."""
_STATE = Struct("<QQQ")
_MARK = Struct("<QQ??HHHH")
_FIRST = Struct("<QQI")
_SEAL_SIZE = record_size(0)


@dataclass(frozen=True, slots=True)
class SnapshotMark:
    """Says that a snapshot of this point was made or received, and is part of the log.

    One that was received `resets` the log: entries written before do not count any more.
    """

    index: int
    term: int
    conf_state: ConfState = ConfState()
    resets: bool = False

    @property
    def name(self) -> str:
        """Of the snapshot's file; names sort like the log."""
        return f"{self.term:016x}-{self.index:016x}.snap"

    def encode(self) -> bytes:
        """The payload of a SNAPSHOT record."""
        c = self.conf_state
        members = (c.voters, c.learners, c.voters_outgoing, c.learners_next)
        head = _MARK.pack(self.index, self.term, self.resets, c.auto_leave, *map(len, members))
        return head + pack(f"<{sum(map(len, members))}Q", *chain.from_iterable(members))

    @classmethod
    def decode(cls, data: bytes) -> SnapshotMark:
        """The inverse of `encode`."""
        index, term, resets, auto_leave, *lengths = _MARK.unpack_from(data)
        nodes = iter(unpack_from(f"<{sum(lengths)}Q", data, _MARK.size))
        voters, learners, outgoing, next_ones = (tuple(islice(nodes, n)) for n in lengths)
        state = ConfState(voters, learners, outgoing, next_ones, auto_leave)
        return cls(index, term, state, resets)


def encode_state(state: HardState) -> bytes:
    """The payload of a STATE record."""
    return _STATE.pack(state.term, state.vote, state.commit)


def decode_state(data: bytes) -> HardState:
    """The inverse of `encode_state`."""
    return HardState(*_STATE.unpack(data))


@dataclass(frozen=True, slots=True)
class Survey:
    """What a log holds. `last_index` is that of the last entry or mark, `tail` the last scan."""

    heads: tuple[SegmentHead, ...]
    marks: tuple[SnapshotMark, ...]
    state: HardState
    last_index: int
    tail: Scan

    def first_segment(self, index: int) -> int:
        """Position of the segment from which on all entries from `index` can be read.

        Raises CorruptError when they are not there any more.
        """
        for at in reversed(range(len(self.heads))):
            if self.heads[at].index <= index:
                return at
        raise CorruptError(
            self.heads[0].name, 0, f"the log begins behind entry {index}, which is needed"
        )


@dataclass(slots=True)
class _Progress:
    """What a survey has seen so far."""

    marks: list[SnapshotMark] = field(default_factory=list)
    state: HardState = field(default_factory=HardState)
    last_index: int = 0

    def take(self, file: str, offset: int, kind: Kind, payload: memoryview) -> None:
        if kind is Kind.STATE:
            self.state = decode_state(bytes(payload))
        elif kind is Kind.SNAPSHOT:
            mark = SnapshotMark.decode(bytes(payload))
            if not self.marks or self.marks[-1].index != mark.index:
                self.marks.append(mark)
            self.last_index = mark.index if mark.resets else max(self.last_index, mark.index)
        elif kind is Kind.ENTRIES:
            first, _, count = _FIRST.unpack_from(payload)
            if first > self.last_index + 1:
                what = f"entry {first} follows entry {self.last_index}; the ones between are gone"
                raise CorruptError(file, offset, what)
            self.last_index = first + count - 1


def survey(files: Files) -> Survey | None:
    """Read and check all segments; None when there are none. Raises CorruptError."""
    names = [name for name in files.names() if name.endswith(".wal")]
    if not names:
        return None
    heads: list[SegmentHead] = []
    seen = _Progress()
    found: Scan | None = None
    for name in names:
        data = _load(files, name)
        head = SegmentHead.decode(files.path(name), data)
        if found is not None:
            _check_link(files, heads[-1], found, head)
        else:
            seen.last_index = head.index - 1
        found = scan(files.path(name), data, head)
        view = memoryview(data)
        for record in found.records:
            seen.take(files.path(name), record.start, record.kind, view[record.start : record.end])
        heads.append(head)
    assert found is not None
    return Survey(tuple(heads), tuple(seen.marks), seen.state, seen.last_index, found)


def _check_link(files: Files, before: SegmentHead, ended: Scan, head: SegmentHead) -> None:
    if head.sequence != before.sequence + 1:
        what = f"segment {head.sequence} follows segment {before.sequence}: a file is missing"
        raise CorruptError(files.path(head.name), 0, what)
    if not ended.sealed or ended.torn != ended.end:
        what = "the segment ends too early; a later segment exists"
        raise CorruptError(files.path(before.name), ended.end, what)
    if head.chain != ended.chain:
        what = "the segment before is not the one that was written"
        raise CorruptError(files.path(head.name), 0, what)
    if (head.cluster, head.node) != (before.cluster, before.node):
        raise CorruptError(files.path(head.name), 0, "this segment is another node's")


def replay(files: Files, found: Survey, index: int) -> Iterator[tuple[Kind, bytes]]:
    """The records from the one that holds entry `index` on, and some before."""
    for head in found.heads[found.first_segment(index) :]:
        data = _load(files, head.name)
        for record in scan(files.path(head.name), data, head).records:
            yield record.kind, data[record.start : record.end]


def _load(files: Files, name: str) -> bytes:
    handle = files.open(name)
    try:
        head = handle.read(0, HEAD_SIZE)
        size = SegmentHead.decode(files.path(name), head).size
        return handle.read(0, size)
    finally:
        handle.close()


@dataclass(slots=True)
class _Segment:
    """A file of the log; opened, or made, when it is first written to.

    `filled` is the offset up to which bytes were written; behind the log there are zeros.
    """

    head: SegmentHead
    files: Files
    handle: Handle | None = None
    filled: int = 0
    salt: int = field(init=False)

    def __post_init__(self) -> None:
        self.salt = self.head.salt

    def write(self, offset: int, data: bytes) -> None:
        """Write at the end of the log, and sync. Raises StorageFailed."""
        end = offset + len(data)
        if end > self.filled:
            self.filled = max(end, min(-(-end // _AHEAD) * _AHEAD, self.head.size))
            data += bytes(self.filled - end)
        try:
            if self.handle is None:
                create, head = self.files.create, self.head
                self.handle = create(head.name, head.size, head.encode())
            self.handle.write(offset, data)
            self.handle.sync()
        except OSError as error:
            raise StorageFailed(self.files.path(self.head.name), error) from error


class Write:
    """A batch that was laid out: where each piece goes, if any. `size` counts its bytes."""

    def __init__(self, pieces: tuple[tuple[_Segment, int, bytes], ...], size: int) -> None:
        self.pieces, self.size = pieces, size

    def carry_out(self) -> None:
        """Write and sync. Raises StorageFailed; then nothing may be written any more."""
        for segment, offset, data in self.pieces:
            segment.write(offset, data)


class Wal:
    """A log that is being continued. See the module for who may call what."""

    def __init__(
        self, files: Files, cluster: int, node: int, segment_size: int = SEGMENT_SIZE
    ) -> None:
        """A new log; nothing is written before the first batch."""
        self._files, self._size = files, segment_size
        self._cluster, self._node = cluster, node
        self._chain = 0
        self._at = HEAD_SIZE
        self._segments = [self._segment(1, 1, segment_size, 0)]
        self._next_index = 1
        self._state = HardState()
        self._mark: SnapshotMark | None = None
        self.bytes_written = 0

    @classmethod
    def resume(cls, files: Files, found: Survey, segment_size: int = SEGMENT_SIZE) -> Wal:
        """Continue the log that was surveyed, after wiping what a crash left behind its end.

        Raises StorageFailed.
        """
        last = found.heads[-1]
        wal = cls(files, last.cluster, last.node, segment_size)
        wal._segments = [_Segment(head, files) for head in found.heads]
        wal._chain, wal._at = found.tail.chain, found.tail.end
        wal._next_index = found.last_index + 1
        wal._state = found.state
        wal._mark = found.marks[-1] if found.marks else None
        try:
            wal._segments[-1].handle = files.open(last.name)
        except OSError as error:
            raise StorageFailed(files.path(last.name), error) from error
        if found.tail.torn > found.tail.end:
            wal._segments[-1].write(wal._at, bytes(found.tail.torn - found.tail.end))
        if found.tail.sealed:
            wal._cut(0)
        return wal

    def append(
        self,
        entries: Sequence[Entry] = (),
        state: HardState | None = None,
        mark: SnapshotMark | None = None,
    ) -> Write:
        """Lay out a batch: a snapshot's mark, then entries, then the state that covers them."""
        return self.append_runs((entries,) if entries else (), state, mark)

    def append_runs(
        self,
        runs: Sequence[Sequence[Entry]],
        state: HardState | None = None,
        mark: SnapshotMark | None = None,
    ) -> Write:
        """The same for several runs of entries, of which later ones overwrite earlier ones."""
        before = self._mark, self._state
        parts: list[tuple[Kind, bytes]] = []
        if mark is not None:
            parts.append((Kind.SNAPSHOT, mark.encode()))
            self._mark = mark
        parts += [(Kind.ENTRIES, encode_entries(run)) for run in runs]
        if state is not None:
            parts.append((Kind.STATE, encode_state(state)))
            self._state = state
        if not parts:
            return Write((), 0)
        size = sum(record_size(len(payload)) for _, payload in parts) + _SEAL_SIZE
        pieces: list[tuple[_Segment, int, bytes]] = []
        if self._at == HEAD_SIZE or self._at + size > self._segments[-1].head.size:
            carried = _carried(*before)
            size += sum(record_size(len(payload)) for _, payload in carried)
            pieces = self._make_room(size)
            parts = carried + parts
        segment = self._segments[-1]
        data, self._chain = encode_batch(segment.salt, self._at, self._chain, parts)
        pieces.append((segment, self._at, data))
        self._at += len(data)
        self.bytes_written += len(data)
        if mark is not None:
            last = mark.index if mark.resets else max(self._next_index - 1, mark.index)
            self._next_index = last + 1
        if runs:
            self._next_index = runs[-1][-1].index + 1
        return Write(tuple(pieces), len(data))

    def release(self, index: int) -> list[str]:
        """Forget segments that hold only entries before `index`; returns files to delete."""
        keep = 0
        for at, segment in enumerate(self._segments):
            if segment.head.index <= index:
                keep = at
        gone, self._segments = self._segments[:keep], self._segments[keep:]
        for segment in gone:
            _close(segment)
        return [segment.head.name for segment in gone]

    def close(self) -> None:
        """Let go of all files; nothing may be in flight."""
        for segment in self._segments:
            _close(segment)

    def _make_room(self, size: int) -> list[tuple[_Segment, int, bytes]]:
        """Have a segment with nothing in it that can take `size` bytes; returns the seal."""
        if self._at > HEAD_SIZE:
            pieces = [self._seal()]
            self._cut(size)
            return pieces
        if self._at + size > self._segments[-1].head.size:
            self._cut(size)
        return []

    def _seal(self) -> tuple[_Segment, int, bytes]:
        segment, at = self._segments[-1], self._at
        seal = [(Kind.SEAL, b"")]
        data, self._chain = encode_batch(segment.salt, at, self._chain, seal)
        self._at += len(data)
        return segment, at, data

    def _cut(self, needed: int) -> None:
        """Begin the next segment, or the last one anew and larger if nothing is in it."""
        last = self._segments[-1]
        sequence, chain = last.head.sequence + 1, self._chain
        if self._at == HEAD_SIZE:
            sequence, chain = last.head.sequence, last.head.chain
            _close(self._segments.pop())
        size = max(self._size, HEAD_SIZE + needed)
        self._segments.append(self._segment(sequence, self._next_index, size, chain))
        self._at, self._chain = HEAD_SIZE, 0

    def _segment(self, sequence: int, index: int, size: int, chain: int) -> _Segment:
        head = SegmentHead(sequence, index, self._cluster, self._node, size, chain)
        return _Segment(head, self._files)


def _close(segment: _Segment) -> None:
    if segment.handle is not None:
        segment.handle.close()
        segment.handle = None


def _carried(mark: SnapshotMark | None, state: HardState) -> list[tuple[Kind, bytes]]:
    """What a new segment repeats, so that those before it can be deleted."""
    carried: list[tuple[Kind, bytes]] = []
    if mark is not None:
        carried.append((Kind.SNAPSHOT, replace(mark, resets=False).encode()))
    if state:
        carried.append((Kind.STATE, encode_state(state)))
    return carried

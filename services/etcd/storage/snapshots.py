"""Snapshot files, which store the state machine at one raft index in checksummed chunks.

    STRKSNP\\x01 | mark length u32 | mark | crc u32       the same `SnapshotMark` as in the WAL
    any number of: length u32 | crc u32 | chunk
    0 u32 | crc u32 over all chunk checksums | count u64 | "end."

A file gets its final name (term and index) only after it is complete and synced. Files are written
one chunk at a time, so that the caller can interleave other work.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct

from crc32c import crc32c

from services.etcd.storage.errors import CorruptError, StorageFailed
from services.etcd.storage.files import Files, Handle
from services.etcd.storage.wal import SnapshotMark

_MAGIC = b"STRKSNP\x01"
_LENGTH = Struct("<I")
_FRAME = Struct("<II")
_TRAILER = Struct("<IIQ4s")
_END_MAGIC = b"end."
_BUFFER = 1 << 20
_SYNC_BYTES = 4 << 20
"""Sync after this many bytes, so that a WAL sync on the same disk never waits for more."""
SUFFIX = ".snap"
_INDEX_DIGITS = slice(17, 33)
"""The index in a file name, TERM-INDEX.snap. Each number has 16 hexadecimal digits."""


class SnapshotWriter:
    """An incremental writer for one snapshot file. Failed writes raise StorageFailed."""

    def __init__(self, files: Files, mark: SnapshotMark) -> None:
        self._files = files
        self.name = mark.name
        self.size = 0
        self._synced = 0
        self._crc = 0
        self._count = 0
        self._buffer: list[bytes] = []
        self._buffered = 0
        try:
            self._handle = files.create_temp(self.name)
        except OSError as error:
            raise StorageFailed(files.path(self.name), error) from error
        header = mark.encode()
        start = _MAGIC + _LENGTH.pack(len(header)) + header
        self._put(start + _LENGTH.pack(crc32c(start)))

    def add(self, chunk: bytes) -> None:
        """Append a chunk, which must not be empty."""
        crc = crc32c(chunk)
        self._crc = crc32c(_LENGTH.pack(crc), self._crc)
        self._count += 1
        self._put(_FRAME.pack(len(chunk), crc))
        self._put(chunk)

    def finish(self) -> None:
        """Write the trailer, sync the file and rename it to its final name."""
        self._put(_TRAILER.pack(0, self._crc, self._count, _END_MAGIC))
        try:
            self._flush()
            self._handle.sync()
            self._handle.close()
            self._files.publish(self.name)
        except OSError as error:
            raise StorageFailed(self._files.path(self.name), error) from error

    def abort(self) -> None:
        """Close and delete the incomplete file."""
        self._handle.close()
        self._files.remove(self.name)

    def _put(self, data: bytes) -> None:
        self._buffer.append(data)
        self._buffered += len(data)
        if self._buffered >= _BUFFER:
            try:
                self._flush()
                if self.size - self._synced >= _SYNC_BYTES:
                    self._handle.sync()
                    self._synced = self.size
            except OSError as error:
                raise StorageFailed(self._files.path(self.name), error) from error

    def _flush(self) -> None:
        data = b"".join(self._buffer)
        self._handle.write(self.size, data)
        self.size += len(data)
        self._buffer = []
        self._buffered = 0


class SnapshotStore:
    """The complete snapshot files of a directory."""

    def __init__(self, files: Files) -> None:
        self.files = files

    def names(self) -> list[str]:
        """Return the names of the snapshot files, oldest first."""
        return [name for name in self.files.names() if name.endswith(SUFFIX)]

    def newest(self, marks: tuple[SnapshotMark, ...]) -> list[SnapshotMark]:
        """Return the marks whose snapshot file exists, newest first."""
        present = set(self.names())
        found = {m.index: m for m in marks if m.name in present}
        return [found[index] for index in sorted(found, reverse=True)]

    def write(self, mark: SnapshotMark) -> SnapshotWriter:
        """Start writing a snapshot file."""
        return SnapshotWriter(self.files, mark)

    def read(self, mark: SnapshotMark) -> Iterator[bytes]:
        """Yield the verified chunks of a snapshot. Raises CorruptError, StorageFailed."""
        return read_chunks(self.files, mark.name)

    def retain(self, count: int) -> int:
        """Delete all but the newest `count` files, and return the index of the oldest one left."""
        names = self.names()
        for name in names[:-count]:
            self.files.remove(name)
        kept = names[-count:]
        return min((int(name[_INDEX_DIGITS], 16) for name in kept), default=0)


def read_chunks(files: Files, name: str) -> Iterator[bytes]:
    """Yield the chunks of a snapshot file. The trailer is verified before the last is yielded."""
    reader = _Reader(files, name)
    try:
        reader.check_header()
        yield from reader.chunks()
    finally:
        reader.close()


class _Reader:
    """A sequential reader that verifies a snapshot file."""

    def __init__(self, files: Files, name: str) -> None:
        self._path = files.path(name)
        self._at = 0
        try:
            self._handle: Handle = files.open(name)
        except OSError as error:
            raise StorageFailed(self._path, error) from error

    def close(self) -> None:
        self._handle.close()

    def check_header(self) -> None:
        start = self._take(len(_MAGIC) + _LENGTH.size)
        if start[: len(_MAGIC)] != _MAGIC:
            raise CorruptError(self._path, 0, "not a snapshot file")
        (length,) = _LENGTH.unpack_from(start, len(_MAGIC))
        # The length is not verified yet. A corrupt one is capped, and then fails the checksum.
        header = self._take(min(length, _BUFFER))
        if _LENGTH.pack(crc32c(start + header)) != self._take(_LENGTH.size):
            raise CorruptError(self._path, 0, "header checksum mismatch")

    def chunks(self) -> Iterator[bytes]:
        total_crc = 0
        count = 0
        pending: bytes | None = None  # the last chunk waits until the trailer is checked
        while True:
            at = self._at
            length, crc = _FRAME.unpack(self._take(_FRAME.size))
            if length == 0:  # this is the start of the trailer
                break
            chunk = self._take(length)
            if crc32c(chunk) != crc:
                raise CorruptError(self._path, at, "chunk checksum mismatch")
            total_crc = crc32c(_LENGTH.pack(crc), total_crc)
            count += 1
            if pending is not None:
                yield pending
            pending = chunk
        rest = self._take(_TRAILER.size - _FRAME.size)
        if _FRAME.pack(0, crc) + rest != _TRAILER.pack(0, total_crc, count, _END_MAGIC):
            raise CorruptError(self._path, at, "the trailer does not match the chunks")
        if pending is not None:
            yield pending

    def _take(self, length: int) -> bytes:
        try:
            data = self._handle.read(self._at, length)
        except OSError as error:
            raise StorageFailed(self._path, error) from error
        if len(data) < length:
            raise CorruptError(self._path, self._at, "truncated file")
        self._at += length
        return data

"""Loading of a dump. See the `dump` module for the format.

The entire dump is read and validated before the store is modified. A *row* is one version of a key,
as a protobuf `KeyValue`. A *tombstone* is the version that marks a deletion.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from itertools import accumulate, pairwise
from struct import error as StructError
from struct import unpack_from

from crc32c import crc32c

from services.etcd.mvcc.dump import COUNT, END, FORMAT, FRAME, HEADER, LEASE
from services.etcd.mvcc.errors import CorruptDumpError
from services.etcd.mvcc.index import KeyIndex
from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.lessor import LeaseState, Lessor
from services.etcd.mvcc.record import after_key, key_of
from services.etcd.mvcc.record import lease as lease_of
from services.etcd.mvcc.sizes import KEY_OVERHEAD, VERSION_OVERHEAD
from services.etcd.mvcc.tombstone import Tombstone
from services.etcd.mvcc.version_log import Chunk, Position, VersionLog
from services.etcd.mvcc.versions import Entry, extended, newest

_MAX_FRAME = 1 << 30
_COLUMN_BYTES_PER_ROW = 8 + 4 + 4
"""The size of a row's main revision, sub revision and length."""
_TOMBSTONE_TAG = 0x18
"""The tag of mod_revision, which directly follows the key only in a tombstone."""


class RestoredState:
    """The state read from a dump, accumulated frame by frame."""

    def __init__(self) -> None:
        self.revision = 0
        self.compacted = 0
        self.swept: Position = (0, 0)
        """How far the removal of compacted versions had come in the version log."""
        self.leases: list[LeaseState] = []
        self.log = VersionLog()
        self.keys: dict[bytes, Entry] = {}
        self.rows = 0
        self.size = 0
        self.ended = False

    def add(self, payload: bytes) -> None:
        """Add the payload of one frame. Raises CorruptDumpError or struct.error if malformed."""
        kind = payload[:1]
        at = 1
        if self.ended:
            raise CorruptDumpError("the dump has data after its end frame")
        is_header = kind == b"H"
        is_first_frame = self.revision == 0  # The header sets it to at least 1.
        if is_header != is_first_frame:
            raise CorruptDumpError("the dump must start with exactly one header frame")
        if is_header:
            version, self.revision, self.compacted, main, sub = HEADER.unpack_from(payload, at)
            self.swept = (main, sub)
            if version != FORMAT or self.revision < 1:
                raise CorruptDumpError(f"unsupported dump format {version}")
        elif kind == b"L":
            self.leases = [LeaseState(*fields) for fields in LEASE.iter_unpack(payload[at:])]
        elif kind == b"R":
            self._add_rows(payload, at)
        elif kind == b"E":
            self._finish(*END.unpack_from(payload, at))
        else:
            raise CorruptDumpError(f"the dump has a frame of unknown type {kind!r}")

    def _add_rows(self, payload: bytes, at: int) -> None:
        (count,) = COUNT.unpack_from(payload, at)
        columns = unpack_from(f"<{count}q{count}I{count}I", payload, at + COUNT.size)
        mains = list(columns[:count])
        subs = list(columns[count : 2 * count])
        lengths = columns[2 * count :]
        at += COUNT.size + _COLUMN_BYTES_PER_ROW * count
        boundaries = list(accumulate(lengths, initial=at))
        if not count or boundaries[-1] != len(payload):
            raise CorruptDumpError("the dump's row lengths do not match the frame size")
        records = [payload[start:stop] for start, stop in pairwise(boundaries)]
        # Fast path: a record starts with a tag, and then, if its key is shorter than 128 bytes,
        # the key's length in one byte.
        key_ends = [r[1] + 2 if r[1] < 128 else after_key(r) for r in records]
        rows = zip(records, key_ends, strict=True)
        row_keys = [r[2:stop] if r[1] < 128 else key_of(r) for r, stop in rows]
        tags_after_key = [r[stop] for r, stop in zip(records, key_ends, strict=True)]
        self._add_versions(row_keys, tags_after_key, records)
        self.log.extend(Chunk(mains, subs, records))
        self.rows += count
        self.size += boundaries[-1] - at

    def _add_versions(self, row_keys: list[bytes], tags: list[int], records: list[bytes]) -> None:
        """Add the records to their keys' entries, converting deletions to `Tombstone` in place."""
        keys = self.keys
        if (
            _TOMBSTONE_TAG not in tags
            and keys.keys().isdisjoint(row_keys)
            and len(set(row_keys)) == len(row_keys)
        ):
            # Fast path for the common case in which every record is the first one for its key.
            keys.update(zip(row_keys, records, strict=True))
            return
        for row, (key, tag, record) in enumerate(zip(row_keys, tags, records, strict=True)):
            if tag == _TOMBSTONE_TAG:
                record = records[row] = Tombstone(record)
            keys[key] = extended(keys.get(key), record)

    def _finish(self, rows: int) -> None:
        if rows != self.rows:
            raise CorruptDumpError(f"the dump has {self.rows} rows instead of {rows}")
        self.size += VERSION_OVERHEAD * rows
        self.size += sum(map(len, self.keys)) + KEY_OVERHEAD * len(self.keys)
        self.ended = True

    def install(self, keyspace: Keyspace, lessor: Lessor) -> None:
        """Replace the contents of `keyspace` and `lessor` with this state."""
        index = KeyIndex(self.keys)
        keyspace.replace(index, self.log, self.revision, self.compacted, self.size)
        lessor.restore(self.leases)
        if self.leases:
            for key, entry in self.keys.items():
                record = newest(entry)
                if record is not None and (lease := lease_of(record)):
                    lessor.attach(key, lease)


def read_steps(chunks: Iterable[bytes]) -> Generator[None, None, RestoredState]:
    """Read a dump, yielding after each frame, and return its state.

    Chunk boundaries may fall anywhere. Raises CorruptDumpError if the dump is truncated, corrupt,
    or in an unknown format.
    """
    restored = RestoredState()
    try:
        for payload in _payloads(chunks):
            restored.add(payload)
            yield
    except (StructError, IndexError) as error:
        raise CorruptDumpError(f"the dump is malformed: {error}") from error
    if not restored.ended:
        raise CorruptDumpError("the dump is truncated: the end frame is missing")
    return restored


def _payloads(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Split a stream into frames, verify their checksums, and yield their payloads."""
    buffer = bytearray()
    frame_index = 0
    for chunk in chunks:
        buffer += chunk
        while len(buffer) >= FRAME.size:
            size, checksum = FRAME.unpack_from(buffer)
            if not 0 < size <= _MAX_FRAME:
                raise CorruptDumpError(f"invalid length in frame {frame_index} of the dump")
            if len(buffer) < FRAME.size + size:
                break
            payload = bytes(buffer[FRAME.size : FRAME.size + size])
            if crc32c(payload) != checksum:
                raise CorruptDumpError(f"checksum mismatch in frame {frame_index} of the dump")
            del buffer[: FRAME.size + size]
            frame_index += 1
            yield payload
    if buffer:
        raise CorruptDumpError(f"the dump is truncated in frame {frame_index}")

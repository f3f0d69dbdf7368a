"""The snapshot format of the state machine: a header, followed by the store's dump.

    stream = magic, 8 bytes | length u32 | crc32c u32 | MachineState | the store's dump

Integers are little-endian. The store's dump has its own checksums and is self-delimiting.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from struct import Struct

from crc32c import crc32c
from google.protobuf.message import DecodeError

from services.etcd.api import snapshot_pb2
from services.etcd.mvcc.errors import CorruptDumpError
from services.etcd.raft.model import ConfState

FORMAT = 1

_MAGIC = b"etcdsm1\n"
_SIZE = Struct("<II")


def write_header(state: snapshot_pb2.MachineState) -> bytes:
    """Serialise the snapshot header, which precedes the store's dump."""
    payload = state.SerializeToString()
    return b"".join((_MAGIC, _SIZE.pack(len(payload), crc32c(payload)), payload))


def read_header(chunks: Iterable[bytes]) -> tuple[snapshot_pb2.MachineState, Iterable[bytes]]:
    """Parse the snapshot header. Return it and the remaining chunks.

    Chunk boundaries may fall anywhere. Raises CorruptDumpError if the header is truncated, corrupt
    or in an unknown format.
    """
    source = iter(chunks)
    start = len(_MAGIC) + _SIZE.size
    buffer = b""
    buffer = _fill(source, buffer, start)
    if not buffer.startswith(_MAGIC):
        raise CorruptDumpError("not a snapshot: bad magic number")
    size, checksum = _SIZE.unpack_from(buffer, len(_MAGIC))
    buffer = _fill(source, buffer, start + size)
    payload = buffer[start : start + size]
    if crc32c(payload) != checksum:
        raise CorruptDumpError("checksum mismatch in the snapshot header")
    try:
        state = snapshot_pb2.MachineState.FromString(payload)
    except DecodeError as error:
        raise CorruptDumpError(f"cannot parse the snapshot header: {error}") from error
    if state.format != FORMAT:
        raise CorruptDumpError(f"unsupported snapshot format {state.format}")
    return state, chain((buffer[start + size :],), source)


def _fill(source: Iterator[bytes], buffer: bytes, size: int) -> bytes:
    """Extend `buffer` with chunks from `source` until it has at least `size` bytes."""
    parts = [buffer]
    total = len(buffer)
    while total < size:
        chunk = next(source, None)
        if chunk is None:
            raise CorruptDumpError("the snapshot header is truncated")
        parts.append(chunk)
        total += len(chunk)
    return b"".join(parts)


def conf_state_to_proto(conf_state: ConfState) -> snapshot_pb2.ConfState:
    """Convert a Raft configuration to the protobuf message that snapshots store."""
    return snapshot_pb2.ConfState(
        voters=conf_state.voters,
        learners=conf_state.learners,
        voters_outgoing=conf_state.voters_outgoing,
        learners_next=conf_state.learners_next,
        auto_leave=conf_state.auto_leave,
    )


def conf_state_from_proto(message: snapshot_pb2.ConfState) -> ConfState:
    """Convert a snapshot's protobuf message to a Raft configuration."""
    return ConfState(
        tuple(message.voters),
        tuple(message.learners),
        tuple(message.voters_outgoing),
        tuple(message.learners_next),
        message.auto_leave,
    )

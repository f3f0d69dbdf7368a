"""A state machine as a stream of bytes, for snapshots: all beside the store, then the store.

    stream = magic, 8 bytes | length u32 | crc32c u32 | MachineState | the store's dump

Numbers are little-endian. The dump checks itself, and knows its own end.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from struct import Struct

from crc32c import crc32c
from google.protobuf.message import DecodeError

from services.etcd.api import snapshot_pb2
from services.etcd.mvcc.errors import DamagedDumpError
from services.etcd.raft.model import ConfState

FORMAT = 1

_MAGIC = b"etcdsm1\n"
_SIZE = Struct("<II")


def write_head(state: snapshot_pb2.MachineState) -> bytes:
    """What comes before the store's dump."""
    payload = state.SerializeToString()
    return b"".join((_MAGIC, _SIZE.pack(len(payload), crc32c(payload)), payload))


def read_head(chunks: Iterable[bytes]) -> tuple[snapshot_pb2.MachineState, Iterable[bytes]]:
    """The head, and the chunks that follow it; chunks may be cut anywhere.

    Raises DamagedDumpError: torn, changed, or of another format.
    """
    source = iter(chunks)
    start, buffer = len(_MAGIC) + _SIZE.size, b""
    buffer = _fill(source, buffer, start)
    if not buffer.startswith(_MAGIC):
        raise DamagedDumpError("this is no snapshot")
    size, checksum = _SIZE.unpack_from(buffer, len(_MAGIC))
    buffer = _fill(source, buffer, start + size)
    payload = buffer[start : start + size]
    if crc32c(payload) != checksum:
        raise DamagedDumpError("the head of the snapshot has been changed")
    try:
        state = snapshot_pb2.MachineState.FromString(payload)
    except DecodeError as error:
        raise DamagedDumpError(f"the head of the snapshot cannot be read: {error}") from error
    if state.format != FORMAT:
        raise DamagedDumpError(f"snapshots of format {state.format} are unknown here")
    return state, chain((buffer[start + size :],), source)


def _fill(source: Iterator[bytes], buffer: bytes, size: int) -> bytes:
    """At least `size` bytes."""
    parts, total = [buffer], len(buffer)
    while total < size:
        chunk = next(source, None)
        if chunk is None:
            raise DamagedDumpError("the snapshot ends in its head")
        parts.append(chunk)
        total += len(chunk)
    return b"".join(parts)


def conf_state_to_proto(conf_state: ConfState) -> snapshot_pb2.ConfState:
    """Raft's membership as snapshots store it."""
    return snapshot_pb2.ConfState(
        voters=conf_state.voters,
        learners=conf_state.learners,
        voters_outgoing=conf_state.voters_outgoing,
        learners_next=conf_state.learners_next,
        auto_leave=conf_state.auto_leave,
    )


def conf_state_from_proto(message: snapshot_pb2.ConfState) -> ConfState:
    """The reverse of `conf_state_to_proto`."""
    return ConfState(
        tuple(message.voters),
        tuple(message.learners),
        tuple(message.voters_outgoing),
        tuple(message.learners_next),
        message.auto_leave,
    )

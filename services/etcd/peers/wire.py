"""The wire format of the peer protocol.

    frame          length u32 | crc u32 | kind u8 | body        length includes kind and body
    hello          magic | version u16 | purpose u8 | cluster u64 | sender u64 | receiver u64
    welcome        version u16
    refused, gone  error message
    message        fixed fields (see `encode_message`) | context | snapshot mark | entries

Integers are little-endian. The CRC-32C covers kind and body. A snapshot mark is a snapshot's index,
term and membership, encoded as in the WAL.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass
from enum import IntEnum
from struct import Struct, error
from typing import Final

from crc32c import crc32c

from services.etcd.daemon.errors import PeerError
from services.etcd.raft.model import Entry, Message, MessageType, Snapshot
from services.etcd.storage.entries import decode_entries, encode_entries
from services.etcd.storage.wal import SnapshotMark

VERSION = 1
MAX_FRAME: Final = 1 << 30
MAX_HANDSHAKE_FRAME: Final = 1 << 16
_MAGIC: Final = b"STRKPEER"
_HTTP: Final = int.from_bytes(b"HTTP", "little")
"""The start of an HTTP response, when it is read as a frame's length."""
_FRAME: Final = Struct("<IIB")
_HELLO: Final = Struct("<8sHBQQQ")
_WELCOME: Final = Struct("<H")
_MESSAGE: Final = Struct("<B?QQQQQQQQHI")


class FrameKind(IntEnum):
    """The type of a frame."""

    HELLO = 1
    WELCOME = 2
    REFUSED = 3
    MESSAGE = 4
    REQUEST = 5
    RESPONSE = 6
    CHUNK = 7
    END = 8
    GONE = 9
    """A permanent rejection: the dialing member was removed from the cluster."""


# A dict lookup is several times faster than calling the enum class.
_KINDS: Final = {int(kind): kind for kind in FrameKind}
_TYPES: Final = {int(kind): kind for kind in MessageType}


class ConnectionPurpose(IntEnum):
    """The type of traffic that a connection carries."""

    MESSAGES = 1
    SNAPSHOT = 2
    RPC = 3


@dataclass(frozen=True, slots=True)
class Hello:
    """The handshake that the dialing side sends first.

    A `receiver` of 0 accepts any member. A `cluster` of 0 means that the cluster ID is not yet
    known.
    """

    purpose: ConnectionPurpose
    cluster: int
    sender: int
    receiver: int
    version: int = VERSION

    def encode(self) -> bytes:
        """Encode the body of a HELLO frame."""
        return _HELLO.pack(
            _MAGIC, self.version, self.purpose, self.cluster, self.sender, self.receiver
        )

    @classmethod
    def decode(cls, body: bytes) -> Hello:
        """Decode the body of a HELLO frame. Raises PeerError."""
        try:
            magic, version, purpose, cluster, sender, receiver = _HELLO.unpack(body)
            if magic != _MAGIC:
                raise PeerError("the other side does not speak the peer protocol")
            return cls(ConnectionPurpose(purpose), cluster, sender, receiver, version)
        except (error, ValueError) as cause:
            raise PeerError(f"malformed handshake: {cause}") from None


def encode_welcome(version: int) -> bytes:
    """Encode the body of a WELCOME frame, which contains the negotiated protocol version."""
    return _WELCOME.pack(version)


def decode_welcome(body: bytes) -> int:
    """Return the protocol version in a WELCOME frame. Raises PeerError."""
    try:
        (version,) = _WELCOME.unpack(body)
    except error:
        raise PeerError("malformed handshake") from None
    return int(version)


def frame(kind: FrameKind, body: bytes) -> bytes:
    """Encode a frame."""
    crc = crc32c(body, crc32c(bytes((kind,))))
    return _FRAME.pack(len(body) + 1, crc, kind) + body


class FrameReader:
    """An incremental frame parser. `limit` is the maximum frame length."""

    def __init__(self, limit: int = MAX_HANDSHAKE_FRAME) -> None:
        self._buffer = bytearray()
        self.limit = limit

    def feed(self, data: bytes) -> Generator[tuple[FrameKind, bytes]]:
        """Buffer `data` and yield all complete frames. Raises PeerError."""
        buffer = self._buffer
        buffer += data
        at = 0
        try:
            while len(buffer) - at >= _FRAME.size:
                length, crc, kind = _FRAME.unpack_from(buffer, at)
                if not 0 < length <= self.limit:
                    if length == _HTTP:
                        raise PeerError("it responds in HTTP: it is upstream etcd or a client URL")
                    raise PeerError(f"invalid frame length: {length} bytes")
                start = at + _FRAME.size
                end = start + length - 1  # the length includes the kind byte
                if end > len(buffer):
                    break
                body = bytes(memoryview(buffer)[start:end])
                at = end
                if crc32c(body, crc32c(bytes((kind,)))) != crc:
                    raise PeerError("frame checksum mismatch")
                yield _KINDS.get(kind) or _kind(kind), body
        finally:
            del buffer[:at]


def _kind(number: int) -> FrameKind:
    """Convert a number that `_KINDS` lacks, which raises the PeerError for an unknown type."""
    try:
        return FrameKind(number)
    except ValueError:
        raise PeerError(f"unknown frame type: {number}") from None


def encode_message(message: Message, block: bytes | None = None) -> bytes:
    """Encode a raft message. `block` is the cached encoding of its entries, if available."""
    if block is None:
        block = encode_entries(message.entries) if message.entries else b""
    mark = b""
    if message.snapshot:
        snapshot = message.snapshot
        mark = SnapshotMark(snapshot.index, snapshot.term, snapshot.conf_state).encode()
    header = _MESSAGE.pack(
        message.type,
        message.reject,
        message.to,
        message.sender,
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.vote,
        message.reject_hint,
        len(message.context),
        len(mark),
    )
    return b"".join((header, message.context, mark, block))


def decode_message(body: bytes) -> Message:
    """Decode a raft message. Raises PeerError.

    A snapshot in the message has only metadata, because its contents are transferred as a file.
    """
    try:
        (
            kind,
            reject,
            to,
            sender,
            term,
            log_term,
            index,
            commit,
            vote,
            hint,
            context_size,
            mark_size,
        ) = _MESSAGE.unpack_from(body)
        mark_start = _MESSAGE.size + context_size
        entries_start = mark_start + mark_size
        if len(body) < entries_start:
            raise PeerError(
                f"malformed message: {len(body)} bytes, expected at least {entries_start}"
            )
        entries: list[Entry] = (
            decode_entries(body[entries_start:]) if len(body) > entries_start else []
        )
        return Message(
            type=_TYPES.get(kind) or MessageType(kind),
            to=to,
            sender=sender,
            term=term,
            log_term=log_term,
            index=index,
            entries=entries,
            commit=commit,
            vote=vote,
            snapshot=_snapshot(body[mark_start:entries_start]) if mark_size else None,
            reject=reject,
            reject_hint=hint,
            context=body[_MESSAGE.size : mark_start],
        )
    except (error, ValueError) as cause:
        raise PeerError(f"malformed message: {cause}") from None


def _snapshot(data: bytes) -> Snapshot:
    mark = SnapshotMark.decode(data)
    return Snapshot(b"", mark.conf_state, mark.index, mark.term)

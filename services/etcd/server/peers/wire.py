"""Frames and messages between members, as bytes.

    frame    length u32 | crc u32 | kind u8 | body        length counts kind and body
    hello    magic | version u16 | purpose u8 | cluster u64 | sender u64 | receiver u64
    welcome  version u16                                 refused, gone   text

Numbers are little-endian. The CRC-32C covers kind and body.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass
from enum import IntEnum
from struct import Struct, error

from crc32c import crc32c

from services.etcd.raft.model import Entry, Message, MessageType, Snapshot
from services.etcd.server.errors import PeerError
from services.etcd.storage.entries import decode_entries, encode_entries
from services.etcd.storage.wal import SnapshotMark

VERSION = 1
MAX_FRAME = 1 << 30
MAX_HANDSHAKE_FRAME = 1 << 16
_MAGIC = b"STRKPEER"
_FRAME = Struct("<IIB")
_HELLO = Struct("<8sHBQQQ")
_WELCOME = Struct("<H")
_MESSAGE = Struct("<B?QQQQQQQQHI")


class FrameKind(IntEnum):
    """What the body of a frame is."""

    HELLO = 1
    WELCOME = 2
    REFUSED = 3
    MESSAGE = 4
    REQUEST = 5
    ANSWER = 6
    CHUNK = 7
    END = 8
    GONE = 9
    """Refused for ever: the sender of the handshake was removed from the cluster."""


# Looking a number up is several times as fast as asking its enumeration.
_KINDS = {int(kind): kind for kind in FrameKind}
_TYPES = {int(kind): kind for kind in MessageType}


class Purpose(IntEnum):
    """What a connection is for."""

    MESSAGES = 1
    SNAPSHOT = 2
    RPC = 3


@dataclass(frozen=True, slots=True)
class Hello:
    """The first frame of who dials. Receiver 0: whoever is there; cluster 0: not known yet."""

    purpose: Purpose
    cluster: int
    sender: int
    receiver: int
    version: int = VERSION

    def encode(self) -> bytes:
        """The body of the frame."""
        return _HELLO.pack(
            _MAGIC, self.version, self.purpose, self.cluster, self.sender, self.receiver
        )

    @classmethod
    def decode(cls, body: bytes) -> Hello:
        """The inverse of `encode`. Raises PeerError."""
        try:
            magic, version, purpose, cluster, sender, receiver = _HELLO.unpack(body)
            if magic != _MAGIC:
                raise PeerError("the other side does not speak the protocol of members")
            return cls(Purpose(purpose), cluster, sender, receiver, version)
        except (error, ValueError) as wrong:
            raise PeerError(f"malformed handshake: {wrong}") from None


def encode_welcome(version: int) -> bytes:
    """The version that will be spoken."""
    return _WELCOME.pack(version)


def decode_welcome(body: bytes) -> int:
    """The protocol version that a welcome names. Raises PeerError."""
    try:
        (version,) = _WELCOME.unpack(body)
    except error:
        raise PeerError("malformed handshake") from None
    return int(version)


def frame(kind: FrameKind, body: bytes) -> bytes:
    """One frame."""
    crc = crc32c(body, crc32c(bytes((kind,))))
    return _FRAME.pack(len(body) + 1, crc, kind) + body


class FrameReader:
    """Cuts a stream of bytes into frames. `limit` bounds the length of one."""

    def __init__(self, limit: int = MAX_HANDSHAKE_FRAME) -> None:
        self._buffer = bytearray()
        self.limit = limit

    def feed(self, data: bytes) -> Generator[tuple[FrameKind, bytes], None, None]:
        """Take bytes, yield the frames that are complete. Raises PeerError."""
        buffer = self._buffer
        buffer += data
        at = 0
        try:
            while len(buffer) - at >= _FRAME.size:
                length, crc, kind = _FRAME.unpack_from(buffer, at)
                if not 0 < length <= self.limit:
                    raise PeerError(f"a frame of {length} bytes is not allowed here")
                start, end = at + _FRAME.size, at + 8 + length
                if end > len(buffer):
                    break
                body = bytes(memoryview(buffer)[start:end])
                at = end
                if crc32c(body, crc32c(bytes((kind,)))) != crc:
                    raise PeerError("a frame was damaged on its way")
                yield _KINDS.get(kind) or _kind(kind), body
        finally:
            del buffer[:at]


def _kind(number: int) -> FrameKind:
    try:
        return FrameKind(number)
    except ValueError:
        raise PeerError(f"unknown kind of frame: {number}") from None


def encode_message(message: Message, block: bytes | None = None) -> bytes:
    """A raft message; `block` is its entries if they were encoded before."""
    if block is None:
        block = encode_entries(message.entries) if message.entries else b""
    mark = b""
    if message.snapshot:
        s = message.snapshot
        mark = SnapshotMark(s.index, s.term, s.conf_state).encode()
    head = _MESSAGE.pack(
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
    return b"".join((head, message.context, mark, block))


def decode_message(body: bytes) -> Message:
    """The inverse of `encode_message`. Raises PeerError.

    A snapshot comes without data: its contents travel as a file.
    """
    try:
        kind, reject, to, sender, term, log_term, index, commit, vote, hint, context, mark = (
            _MESSAGE.unpack_from(body)
        )
        marks = _MESSAGE.size + context
        block = marks + mark
        if len(body) < block:
            raise PeerError(f"malformed message: {len(body)} bytes where {block} were announced")
        entries: list[Entry] = decode_entries(body[block:]) if len(body) > block else []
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
            snapshot=_snapshot(body[marks:block]) if mark else None,
            reject=reject,
            reject_hint=hint,
            context=body[_MESSAGE.size : marks],
        )
    except (error, ValueError) as wrong:
        raise PeerError(f"malformed message: {wrong}") from None


def _snapshot(data: bytes) -> Snapshot:
    mark = SnapshotMark.decode(data)
    return Snapshot(b"", mark.conf_state, mark.index, mark.term)

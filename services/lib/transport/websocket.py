"""The server side of WebSocket (RFC 6455), without extensions and without I/O.

This module computes the handshake's `Sec-WebSocket-Accept` value (section 4.2.2), serializes frames
to the client, and reassembles the client's frames into messages with `Reader`.

A `Reader` never sends anything. Its caller must respond to each `Ping` with a pong, and to a
`Close` with a close frame that has the same code. Input after a `Close` is ignored.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from struct import Struct, unpack_from

_GUID = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_U16 = Struct(">H")
_U64 = Struct(">Q")
_FIN = 0x80
_RESERVED = 0x70
_MASKED = 0x80
_CONTROL = 0x8
_OPCODE = 0xF
_MASK_BYTES = 4
_LENGTH_IN_U16 = 126
_LENGTH_IN_U64 = 127
"""In place of a length, these say that it follows in two bytes or in eight."""
_MAX_CONTROL_PAYLOAD = 125
_VALID_CLOSE_CODES = frozenset({*range(1000, 1004), *range(1007, 1015)})
"""The close codes below 3000 that may be sent. 1005, 1006 and 1015 are for local use only."""


class Opcode(IntEnum):
    """The frame type (section 5.2)."""

    CONTINUATION = 0
    TEXT = 1
    BINARY = 2
    CLOSE = 8
    PING = 9
    PONG = 10


class CloseCode(IntEnum):
    """The close status codes (section 7.4.1) that this server sends."""

    NORMAL = 1000
    PROTOCOL_ERROR = 1002
    INVALID_TEXT = 1007
    TOO_LARGE = 1009


class WebSocketError(Exception):
    """The client violated the protocol or a limit. Send `code` and `reason` in a close frame."""

    def __init__(self, code: CloseCode, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.reason = text


@dataclass(frozen=True, slots=True)
class Message:
    """A complete text or binary message."""

    data: bytes


@dataclass(frozen=True, slots=True)
class Ping:
    """A ping frame. The caller must send a pong with the same data."""

    data: bytes


@dataclass(frozen=True, slots=True)
class Close:
    """The client's close frame. `code` is None if the frame has no status code."""

    code: int | None = None


Event = Message | Ping | Close


def accept_key(key: str) -> str | None:
    """Return the `Sec-WebSocket-Accept` value for a `Sec-WebSocket-Key`, or None if invalid."""
    try:
        nonce = base64.b64decode(key, validate=True)
    except ValueError:
        return None
    if len(nonce) != 16:
        return None
    return base64.b64encode(hashlib.sha1(key.encode() + _GUID).digest()).decode()


def frame(opcode: Opcode, data: bytes) -> bytes:
    """Return a server-to-client frame, which is unfragmented and unmasked."""
    first = _FIN | opcode
    if len(data) <= _MAX_CONTROL_PAYLOAD:
        return bytes((first, len(data))) + data
    if len(data) <= 0xFFFF:
        return bytes((first, _LENGTH_IN_U16)) + _U16.pack(len(data)) + data
    return bytes((first, _LENGTH_IN_U64)) + _U64.pack(len(data)) + data


def close_frame(code: int | None, text: str = "") -> bytes:
    """Return a close frame with an optional status code and reason."""
    return frame(Opcode.CLOSE, b"" if code is None else _U16.pack(code) + text.encode())


class Reader:
    """An incremental parser of one client's frames. `limit` is the maximum message size."""

    __slots__ = ("_buffer", "_limit", "_opcode", "_parts", "_size", "closed")

    def __init__(self, limit: int) -> None:
        self._buffer = bytearray()
        self._limit = limit
        self._opcode: Opcode | None = None
        """The opcode of the fragmented message that is being received."""
        self._parts: list[bytes] = []
        self._size = 0
        self.closed = False
        """Whether the client has sent a close frame. Further input is ignored."""

    def feed(self, data: bytes) -> Iterator[Event]:
        """Add bytes, and yield the events that they complete.

        Raises:
            WebSocketError: the input is invalid, and the connection must be closed.
        """
        self._buffer += data
        while not self.closed and (next_frame := self._next()) is not None:
            event = self._event(*next_frame)
            if event is not None:
                yield event

    def _next(self) -> tuple[int, bool, bytes] | None:
        """Consume the next complete frame, and return its opcode, FIN bit and payload."""
        buffer = self._buffer
        if len(buffer) < 2:
            return None
        first = buffer[0]
        second = buffer[1]
        _require(not first & _RESERVED, "a reserved bit is set")
        _require(bool(second & _MASKED), "the frame is not masked")
        header_bytes = 2
        length = second & ~_MASKED
        if first & _CONTROL:
            _require(bool(first & _FIN), "a control frame is fragmented")
            _require(length <= _MAX_CONTROL_PAYLOAD, "a control frame is too long")
        if length in (_LENGTH_IN_U16, _LENGTH_IN_U64):
            layout = _U16 if length == _LENGTH_IN_U16 else _U64
            if len(buffer) < header_bytes + layout.size:
                return None
            (length,) = layout.unpack_from(buffer, header_bytes)
            header_bytes += layout.size
        if self._size + length > self._limit and not first & _CONTROL:
            raise WebSocketError(CloseCode.TOO_LARGE, f"message exceeds {self._limit} bytes")
        start = header_bytes + _MASK_BYTES
        end = start + length
        if len(buffer) < end:
            return None
        payload = _unmask(buffer[header_bytes:start], bytes(memoryview(buffer)[start:end]))
        del buffer[:end]
        return first & _OPCODE, bool(first & _FIN), payload

    def _event(self, raw_opcode: int, final: bool, payload: bytes) -> Event | None:
        try:
            opcode = Opcode(raw_opcode)
        except ValueError:
            raise WebSocketError(CloseCode.PROTOCOL_ERROR, f"unknown opcode {raw_opcode}") from None
        if opcode is Opcode.PING:
            return Ping(payload)
        if opcode is Opcode.PONG:
            return None
        if opcode is Opcode.CLOSE:
            self.closed = True
            return _close(payload)
        return self._data(opcode, final, payload)

    def _data(self, opcode: Opcode, final: bool, payload: bytes) -> Message | None:
        if opcode is Opcode.CONTINUATION:
            _require(self._opcode is not None, "unexpected continuation frame")
        else:
            _require(self._opcode is None, "expected a continuation frame")
            self._opcode = opcode
        self._parts.append(payload)
        self._size += len(payload)
        if not final:
            return None
        message = b"".join(self._parts)
        is_text = self._opcode is Opcode.TEXT
        self._parts = []
        self._size = 0
        self._opcode = None
        if is_text:
            _require_utf8(message)
        return Message(message)


def _unmask(key: bytes | bytearray, payload: bytes) -> bytes:
    """XOR `payload` with the repeated masking key. One big-integer XOR is faster than a loop."""
    size = len(payload)
    stream = (bytes(key) * (size // _MASK_BYTES + 1))[:size]
    return (int.from_bytes(payload, "big") ^ int.from_bytes(stream, "big")).to_bytes(size, "big")


def _close(payload: bytes) -> Close:
    if not payload:
        return Close()
    _require(len(payload) >= 2, "truncated close code")
    (code,) = unpack_from(">H", payload)
    _require(code in _VALID_CLOSE_CODES or 3000 <= code < 5000, f"invalid close code {code}")
    _require_utf8(payload[2:])
    return Close(code)


def _require_utf8(data: bytes) -> None:
    try:
        data.decode("utf-8")
    except UnicodeDecodeError:
        raise WebSocketError(CloseCode.INVALID_TEXT, "text is not UTF-8") from None


def _require(condition: bool, text: str) -> None:
    if not condition:
        raise WebSocketError(CloseCode.PROTOCOL_ERROR, text)

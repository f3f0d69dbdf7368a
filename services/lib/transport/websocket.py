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
        return bytes((first, 126)) + _U16.pack(len(data)) + data
    return bytes((first, 127)) + _U64.pack(len(data)) + data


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
        while not self.closed and (found := self._next()) is not None:
            event = self._event(*found)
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
        at = 2
        length = second & ~_MASKED
        if first & _CONTROL:
            _require(bool(first & _FIN), "a control frame is fragmented")
            _require(length <= _MAX_CONTROL_PAYLOAD, "a control frame is too long")
        for marker, layout in ((126, _U16), (127, _U64)):
            if length == marker and at == 2:
                if len(buffer) < at + layout.size:
                    return None
                (length,) = layout.unpack_from(buffer, at)
                at += layout.size
        if self._size + length > self._limit and not first & _CONTROL:
            raise WebSocketError(CloseCode.TOO_LARGE, f"message exceeds {self._limit} bytes")
        end = at + 4 + length
        if len(buffer) < end:
            return None
        payload = _unmask(buffer[at : at + 4], bytes(memoryview(buffer)[at + 4 : end]))
        del buffer[:end]
        return first & 0xF, bool(first & _FIN), payload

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
        text = self._opcode is Opcode.TEXT
        self._parts = []
        self._size = 0
        self._opcode = None
        if text:
            _decode(message)
        return Message(message)


def _unmask(key: bytes | bytearray, payload: bytes) -> bytes:
    """XOR `payload` with the repeated masking key. One big-integer XOR is faster than a loop."""
    size = len(payload)
    stream = (bytes(key) * (size // 4 + 1))[:size]
    return (int.from_bytes(payload, "big") ^ int.from_bytes(stream, "big")).to_bytes(size, "big")


def _close(payload: bytes) -> Close:
    if not payload:
        return Close()
    _require(len(payload) >= 2, "truncated close code")
    (code,) = unpack_from(">H", payload)
    _require(code in _VALID_CLOSE_CODES or 3000 <= code < 5000, f"invalid close code {code}")
    _decode(payload[2:])
    return Close(code)


def _decode(data: bytes) -> None:
    try:
        data.decode("utf-8")
    except UnicodeDecodeError:
        raise WebSocketError(CloseCode.INVALID_TEXT, "text is not UTF-8") from None


def _require(condition: bool, text: str) -> None:
    if not condition:
        raise WebSocketError(CloseCode.PROTOCOL_ERROR, text)

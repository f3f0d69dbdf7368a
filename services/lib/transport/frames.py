"""HTTP/2 frame constants and serializers (RFC 9113, sections 4 and 6).

`connection` parses frame headers directly from its receive buffer. `FRAME_HEADER` unpacks a header
as three big-endian values: `length << 8 | kind`, the flags and the stream ID.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Final

from services.lib.transport.errors import ErrorCode, Http2ConnectionError

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

# The kinds of frames.
DATA: Final = 0x0
HEADERS: Final = 0x1
PRIORITY: Final = 0x2
RST_STREAM: Final = 0x3
SETTINGS: Final = 0x4
PUSH_PROMISE: Final = 0x5
PING: Final = 0x6
GOAWAY: Final = 0x7
WINDOW_UPDATE: Final = 0x8
CONTINUATION: Final = 0x9

# The flags. Their meaning depends on the kind, so two share a bit.
END_STREAM: Final = 0x1
ACK: Final = 0x1
END_HEADERS: Final = 0x4
PADDED: Final = 0x8
PRIORITY_FLAG: Final = 0x20

# The identifiers of settings.
HEADER_TABLE_SIZE: Final = 0x1
ENABLE_PUSH: Final = 0x2
MAX_CONCURRENT_STREAMS: Final = 0x3
INITIAL_WINDOW_SIZE: Final = 0x4
MAX_FRAME_SIZE: Final = 0x5
MAX_HEADER_LIST_SIZE: Final = 0x6

DEFAULT_WINDOW: Final = 65_535
MAX_WINDOW: Final = (1 << 31) - 1
MIN_FRAME: Final = 16_384
"""The minimum and default of SETTINGS_MAX_FRAME_SIZE. This server never raises it."""
MAX_FRAME: Final = (1 << 24) - 1
MAX_STREAM_ID: Final = (1 << 31) - 1

FRAME_HEADER: Final = struct.Struct(">IBI")
_U32: Final = struct.Struct(">I")
_SETTING: Final = struct.Struct(">HI")
_GOAWAY: Final = struct.Struct(">II")

SETTINGS_ACK: Final = FRAME_HEADER.pack(SETTINGS, ACK, 0)


def frame(kind: int, flags: int, sid: int, payload: bytes = b"") -> bytes:
    """Return a frame: its header followed by `payload`."""
    return FRAME_HEADER.pack(len(payload) << 8 | kind, flags, sid) + payload


def settings(values: Iterable[tuple[int, int]]) -> bytes:
    """Return a SETTINGS frame with the given (identifier, value) pairs."""
    return frame(SETTINGS, 0, 0, b"".join(_SETTING.pack(k, v) for k, v in values))


def window_update(sid: int, increment: int) -> bytes:
    """Return a WINDOW_UPDATE frame for a stream, or for the connection if `sid` is 0."""
    return FRAME_HEADER.pack(4 << 8 | WINDOW_UPDATE, 0, sid) + _U32.pack(increment)


def rst_stream(sid: int, code: int) -> bytes:
    """Return a RST_STREAM frame."""
    return FRAME_HEADER.pack(4 << 8 | RST_STREAM, 0, sid) + _U32.pack(code)


def ping(payload: bytes, ack: bool = False) -> bytes:
    """Return a PING frame or its ACK. `payload` must be eight bytes long."""
    return frame(PING, ACK if ack else 0, 0, payload)


def goaway(last_sid: int, code: int, debug: bytes = b"") -> bytes:
    """Return a GOAWAY frame."""
    return frame(GOAWAY, 0, 0, _GOAWAY.pack(last_sid, code) + debug)


def header_frames(sid: int, block: bytes, end_stream: bool, max_frame: int) -> bytes:
    """Return a HEADERS frame, plus CONTINUATION frames if `block` exceeds `max_frame`."""
    flags = END_STREAM if end_stream else 0
    if len(block) <= max_frame:
        return frame(HEADERS, flags | END_HEADERS, sid, block)
    out = [frame(HEADERS, flags, sid, block[:max_frame])]
    for at in range(max_frame, len(block), max_frame):
        last = END_HEADERS if at + max_frame >= len(block) else 0
        out.append(frame(CONTINUATION, last, sid, block[at : at + max_frame]))
    return b"".join(out)


def parse_settings(payload: bytes) -> Iterator[tuple[int, int]]:
    """Validate a SETTINGS payload and yield its (identifier, value) pairs.

    Raises:
        Http2ConnectionError: the length is invalid, or a value is out of range (6.5.2).
    """
    if len(payload) % 6:
        raise Http2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "invalid SETTINGS length")
    for key, value in _SETTING.iter_unpack(payload):
        if key == ENABLE_PUSH and value > 1:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "ENABLE_PUSH is not 0 or 1")
        if key == INITIAL_WINDOW_SIZE and value > MAX_WINDOW:
            raise Http2ConnectionError(
                ErrorCode.FLOW_CONTROL_ERROR, "INITIAL_WINDOW_SIZE too large"
            )
        if key == MAX_FRAME_SIZE and not MIN_FRAME <= value <= MAX_FRAME:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "MAX_FRAME_SIZE out of range")
        yield key, value


def unpad(payload: bytes, flags: int) -> bytes:
    """Return the payload of a DATA or HEADERS frame without its padding.

    Raises:
        Http2ConnectionError: the padding is at least as long as the payload (6.1).
    """
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "padding longer than the frame")
    return payload[1 : len(payload) - payload[0]]

"""The gRPC wire format: message framing, timeouts, status messages, metadata and compression.

See the "gRPC over HTTP2" protocol document. Error messages are copied from grpc-go, because those
are the messages that clients of upstream etcd see.
"""

from __future__ import annotations

import base64
import binascii
import gzip
import re
import zlib
from collections.abc import Iterable
from typing import Final

from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.hpack_table import Field

Metadata = tuple[tuple[str, str | bytes], ...]

PREFIX: Final = 5
"""The length of a message prefix: the compressed flag and the message length."""

_TIMEOUT: Final = re.compile(rb"([0-9]{1,8})([HMSmun])\Z")
_UNITS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
_UNPRINTABLE: Final = re.compile(rb"[^ -$&-~]")
"""A byte that is not printable ASCII, or is `%`."""
_RESERVED: Final = frozenset(
    (b"content-type", b"te", b"user-agent", b"content-length", b"host", b"accept-encoding")
)
_GZIP_WINDOW: Final = 16 + zlib.MAX_WBITS  # Adding 16 makes zlib expect the gzip format.
_GZIP_LEVEL: Final = 1


def frame_message(payload: bytes, compress: bool = False) -> bytes:
    """Return a length-prefixed message, gzip-compressed if `compress` is set."""
    if compress:
        payload = gzip.compress(payload, _GZIP_LEVEL, mtime=0)
    return bytes((compress,)) + len(payload).to_bytes(4, "big") + payload


def parse_timeout(value: bytes) -> float:
    """Parse a `grpc-timeout` value into seconds.

    Raises:
        GrpcError: the value is malformed.
    """
    match = _TIMEOUT.match(value)
    if match is None:
        text = value.decode("ascii", "backslashreplace")
        raise GrpcError(Status.INTERNAL, f"malformed grpc-timeout: {text}")
    return int(match[1]) * _UNITS[match[2]]


def message_too_large(length: int, limit: int) -> GrpcError:
    """Return the error for a message that exceeds the size limit."""
    text = f"grpc: received message larger than max ({length} vs. {limit})"
    return GrpcError(Status.RESOURCE_EXHAUSTED, text)


def encode_status_message(text: str) -> bytes:
    """Encode a `grpc-message` value: UTF-8, percent-encoded except for printable ASCII."""
    return _UNPRINTABLE.sub(lambda m: b"%%%02X" % m[0][0], text.encode("utf-8", "replace"))


def decode_metadata(fields: Iterable[Field]) -> Metadata:
    """Return the custom metadata in a request's header fields, with `-bin` values as bytes.

    Raises:
        GrpcError: a `-bin` value is not valid base64.
    """
    result: list[tuple[str, str | bytes]] = []
    for name, value in fields:
        if name in _RESERVED or name.startswith(b"grpc-"):
            continue
        key = name.decode("ascii")
        if not name.endswith(b"-bin"):
            result.append((key, value.decode("utf-8", "replace")))
            continue
        for part in value.split(b","):
            result.append((key, _decode_binary(key, part.strip())))
    return tuple(result)


def _decode_binary(key: str, part: bytes) -> bytes:
    try:
        return base64.b64decode(part + b"=" * (-len(part) % 4), validate=True)
    except binascii.Error:
        message = f"malformed binary metadata in header {key}"
        raise GrpcError(Status.INTERNAL, message) from None


def decompress(payload: bytes, limit: int) -> bytes:
    """Decompress a gzip-compressed message of at most `limit` bytes.

    Raises:
        GrpcError: the message is too large, truncated or not in gzip format.
    """
    stream = zlib.decompressobj(_GZIP_WINDOW)
    try:
        message = stream.decompress(payload, limit + 1)
    except zlib.error as error:
        text = f"grpc: failed to decompress the received message: {error}"
        raise GrpcError(Status.INTERNAL, text) from None
    if len(message) > limit:
        text = "grpc: received message after decompression larger than max"
        raise GrpcError(Status.RESOURCE_EXHAUSTED, f"{text} ({len(message)} vs. {limit})")
    if not stream.eof:
        text = "grpc: failed to decompress the received message: unexpected EOF"
        raise GrpcError(Status.INTERNAL, text)
    return message


class Assembler:
    """An incremental parser that splits a byte stream into length-prefixed messages."""

    __slots__ = ("_buffer", "_gzip", "_limit")

    def __init__(self, limit: int, gzip: bool) -> None:
        self._buffer = bytearray()
        self._limit = limit
        self._gzip = gzip

    def feed(self, payload: bytes) -> list[tuple[bytes, int]]:
        """Add bytes, and return each completed message with its size on the wire.

        Raises:
            GrpcError: a message is too large, or its compression does not match `grpc-encoding`.
        """
        buffer = self._buffer
        buffer += payload
        messages: list[tuple[bytes, int]] = []
        at = 0
        while len(buffer) - at >= PREFIX:
            length = int.from_bytes(buffer[at + 1 : at + PREFIX], "big")
            self._check(buffer[at], length)
            end = at + PREFIX + length
            if end > len(buffer):
                break
            message = bytes(buffer[at + PREFIX : end])
            if buffer[at]:
                message = decompress(message, self._limit)
            messages.append((message, end - at))
            at = end
        del buffer[:at]
        return messages

    @property
    def buffered(self) -> int:
        """The number of buffered bytes of the incomplete message."""
        return len(self._buffer)

    @property
    def missing(self) -> int:
        """The number of bytes that the incomplete message lacks, or 0 if its length is unknown."""
        if len(self._buffer) < PREFIX:
            return 0
        return PREFIX + int.from_bytes(self._buffer[1:PREFIX], "big") - len(self._buffer)

    def _check(self, flag: int, length: int) -> None:
        if length > self._limit:
            raise message_too_large(length, self._limit)
        if flag > 1:
            text = f"grpc: received unexpected payload format {flag}"
            raise GrpcError(Status.INTERNAL, text)
        if flag and not self._gzip:
            text = "grpc: compressed flag set with identity or empty encoding"
            raise GrpcError(Status.INTERNAL, text)

"""An incremental HTTP/1.1 request parser (RFC 9112).

A `Parser` handles one request at a time. `feed` adds bytes, `read_head` returns the next request's
head once it is complete, and `read_body` returns the body in pieces until `in_body` is false.
Pipelined requests stay in the buffer until they are read.
"""

from __future__ import annotations

import re
from typing import Final

from services.lib.transport.errors import HttpError
from services.lib.transport.http1_head import CHUNKED, RequestHead, parse_head, parse_request_line
from services.lib.transport.limits import Limits

_BLANK_LINE: Final = re.compile(rb"\n\r?\n")
_CHUNK_SIZE: Final = re.compile(rb"([0-9A-Fa-f]*)[ \t]*(;[^\0-\x08\x0a-\x1f\x7f]*)?")
_MAX_SIZE_DIGITS: Final = 16
_LF: Final = 10
_CR: Final = 13

# The states of the parser.
_HEAD: Final = 0
_BODY: Final = 1
_CHUNK_START: Final = 2
_CHUNK: Final = 3
_CHUNK_END: Final = 4
_TRAILERS: Final = 5
_TUNNEL: Final = 6


class Parser:
    """The request parser of one connection."""

    def __init__(self, limits: Limits) -> None:
        self._max_head = limits.http_header_section
        self._max_line = limits.http_line
        self._max_fields = limits.http_fields
        self._buffer = bytearray()
        self._state = _HEAD
        self._scanned = 0
        """The length of the buffer when it was last searched for the end of a head."""
        self._remaining = 0
        """The number of bytes that the body, the chunk or the trailers may still have."""

    @property
    def buffered(self) -> int:
        """The number of bytes that have not been parsed yet."""
        return len(self._buffer)

    @property
    def in_body(self) -> bool:
        """Whether more of the current request's body is to come."""
        return self._state != _HEAD

    def feed(self, data: bytes) -> None:
        """Add received bytes."""
        self._buffer += data

    def clear(self) -> None:
        """Discard the bytes that have not been parsed."""
        self._buffer = bytearray()

    def tunnel(self) -> None:
        """Treat all further bytes as an endless body, because the connection was upgraded."""
        self._state = _TUNNEL

    def read_head(self) -> RequestHead | None:
        """Return the head of the next request, or None if it is incomplete.

        Raises:
            HttpError: the request is invalid, and the connection must be closed.
        """
        buffer = self._buffer
        while buffer and buffer[0] in (_LF, _CR):
            del buffer[0]
        # The pattern's first two bytes may have arrived before the last search.
        blank_line = _BLANK_LINE.search(buffer, max(self._scanned - 2, 0), self._max_head)
        if blank_line is None:
            self._check_incomplete_head()
            return None
        end: int = blank_line.end()
        head = parse_head(buffer[:end].decode("latin-1"), self._max_fields)
        del buffer[:end]
        self._scanned = 0
        self._remaining = head.fields.length
        if self._remaining:
            self._state = _CHUNK_START if self._remaining == CHUNKED else _BODY
        return head

    def _check_incomplete_head(self) -> None:
        buffer = self._buffer
        if len(buffer) >= self._max_head:
            raise HttpError(431, "")
        # A client of another protocol may never send a blank line, so check the request line as
        # soon as the first line end arrives.
        if buffer.find(b"\n", self._scanned) >= 0 and buffer.find(b"\n", 0, self._scanned) < 0:
            parse_request_line(buffer[: buffer.find(b"\n")].decode("latin-1"))
        self._scanned = len(buffer)

    def read_body(self) -> bytes:
        """Return the bytes of the body that have arrived since the last call.

        Raises:
            HttpError: the chunked encoding is invalid, and the connection must be closed.
        """
        if self._state == _BODY:
            return self._read_data(_HEAD)
        if self._state == _TUNNEL:
            return self._take(len(self._buffer))
        pieces: list[bytes] = []
        while self._state != _HEAD and self._buffer:
            if self._state == _CHUNK:
                pieces.append(self._read_data(_CHUNK_END))
            elif not self._read_framing():
                break
        return b"".join(pieces)

    def _take(self, size: int) -> bytes:
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data

    def _read_data(self, next_state: int) -> bytes:
        data = self._take(min(self._remaining, len(self._buffer)))
        self._remaining -= len(data)
        if not self._remaining:
            self._state = next_state
        return data

    def _read_framing(self) -> bool:
        """Read one line of the chunked encoding. Return False if the line is incomplete."""
        if self._state == _CHUNK_END and not b"\r\n".startswith(bytes(self._buffer[:2])):
            raise HttpError(400, "malformed chunked encoding")
        end = self._buffer.find(b"\n", 0, self._max_line)
        if end < 0:
            if len(self._buffer) >= self._max_line:
                raise HttpError(400, "header line too long")
            return False
        line = self._take(end + 1)
        # Proxies disagree on a bare LF in the framing, which would allow request smuggling.
        if not line.endswith(b"\r\n"):
            raise HttpError(400, "malformed chunked encoding")
        if self._state == _CHUNK_END:
            self._state = _CHUNK_START
        elif self._state == _CHUNK_START:
            size = _chunk_size(line[:-2])
            self._state = _CHUNK if size else _TRAILERS
            self._remaining = size if size else self._max_line
        elif line == b"\r\n":
            self._state = _HEAD
        else:
            self._remaining -= len(line)
            if self._remaining < 0 or b":" not in line:
                raise HttpError(400, "malformed trailer")
        return True


def _chunk_size(line: bytes) -> int:
    match = _CHUNK_SIZE.fullmatch(line)
    if match is None or not match[1]:
        raise HttpError(400, "invalid byte in chunk length")
    if len(match[1]) > _MAX_SIZE_DIGITS:
        raise HttpError(400, "http chunk length too large")
    return int(match[1], 16)

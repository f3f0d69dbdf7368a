"""Read the body of an HTTP/1.1 request (RFC 9112, sections 6 and 7.1)."""

from __future__ import annotations

import re
from collections.abc import Iterator
from email.message import Message
from io import BufferedIOBase

from services.containers.api.errors import Invalid, with_status

_READ_BYTES = 256 * 1024
_MAX_LINE_BYTES = 1024
_MAX_TRAILERS = 100
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]{1,15})[ \t]*(;.*)?\r?\n")


class Body:
    """Yields the body in pieces. Raises Invalid if it is malformed or cut short."""

    def __init__(self, headers: Message, source: BufferedIOBase) -> None:
        lengths = headers.get_all("Content-Length", [])
        codings = [coding.strip().lower() for coding in headers.get_all("Transfer-Encoding", [])]
        if len(lengths) + len(codings) > 1 or codings not in ([], ["chunked"]):
            raise Invalid("send either one Content-Length or Transfer-Encoding: chunked")
        if lengths and not re.fullmatch(r"[0-9]{1,18}", lengths[0].strip()):
            raise Invalid("Content-Length is not a number")
        self._source = source
        declared_length = int(lengths[0]) if lengths else 0
        self._length = None if codings else declared_length
        """None if the body is chunked."""
        self.finished = self._length == 0
        """Whether all of the body has been read, so that the next request can follow."""

    def __iter__(self) -> Iterator[bytes]:
        try:
            yield from self._chunks() if self._length is None else self._exactly(self._length)
        except OSError:
            raise _cut_short() from None
        self.finished = True

    def read(self, limit: int) -> bytes:
        """Return a body of at most `limit` bytes."""
        data = bytearray()
        for piece in self:
            data += piece
            if len(data) > limit:
                raise with_status(413, f"the request body is larger than {limit} bytes")
        return bytes(data)

    def _exactly(self, count: int) -> Iterator[bytes]:
        while count:
            if not (piece := self._source.read(min(count, _READ_BYTES))):
                raise _cut_short()
            count -= len(piece)
            yield piece

    def _chunks(self) -> Iterator[bytes]:
        while True:
            if not (match := _CHUNK_SIZE.fullmatch(self._line())):
                raise Invalid("the request body has a malformed chunk")
            if not (size := int(match[1], 16)):
                break
            yield from self._exactly(size)
            if self._line().strip():
                raise Invalid("the request body has a malformed chunk")
        for _ in range(_MAX_TRAILERS):
            if not self._line().strip():  # An empty line ends the trailer fields.
                return
        raise Invalid("the request has too many trailer fields")

    def _line(self) -> bytes:
        if not (line := self._source.readline(_MAX_LINE_BYTES)):
            raise _cut_short()
        return line


def _cut_short() -> Invalid:
    return Invalid("the request body was cut short")

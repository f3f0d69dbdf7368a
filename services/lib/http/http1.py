"""A small HTTP/1.1 client (RFC 9112) for metadata services, the fleet API and the etcd gateway.

`ResponseParser` does no I/O, so blocking sockets (`read_response`) and asyncio streams
(`AsyncConnection`) share it. `http.client` works on blocking sockets only, and importing it takes
longer than most fleetctl commands run.

This client follows no redirects and chooses no proxy. Downloads from arbitrary URLs need both, and
use `services.lib.http.client`.
"""

from __future__ import annotations

import binascii
import re
import socket
from collections.abc import AsyncIterator, Callable, Generator, Mapping
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    import asyncio

MAX_BODY_BYTES = 256 << 20
"""The default limit for a response body."""
READ_BYTES = 1 << 18

_MAX_LINE_BYTES = 1 << 16
_MAX_HEADERS = 256
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3}) ?(.*)")
_CHUNK_SIZE = re.compile(rb"[0-9A-Fa-f]{1,16}")
_CONTENT_LENGTH = re.compile(r"[0-9]{1,18}")
_WITHOUT_BODY = (204, 304)


class ProtocolError(OSError):
    """The message is not valid HTTP, or the connection closed in the middle of it."""


class BodyTooLargeError(ProtocolError):
    """The response body exceeds the limit."""


class Response(NamedTuple):
    """An HTTP response. Header names are lowercase."""

    status: int
    reason: str
    headers: Mapping[str, str]
    body: bytes = b""


def encode_request(
    method: str, target: str, headers: Mapping[str, str], body: bytes | None = None
) -> bytes:
    """Serialize a request, and add Content-Length if it has a body.

    Raises:
        ProtocolError: the target or a header contains a line break.
    """
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {text}" for name, text in headers.items())]
    if any("\r" in line or "\n" in line for line in lines):
        raise ProtocolError("the request path or a request header contains a line break")
    if body is not None:
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join((*lines, "", "")).encode() + (body or b"")


def basic(login: tuple[str, str]) -> str:
    """Return the header value for HTTP basic authentication (RFC 7617)."""
    pair = ":".join(login).encode(errors="surrogateescape")
    return f"Basic {binascii.b2a_base64(pair, newline=False).decode()}"


def request_tunnel(
    sock: socket.socket, target: str, headers: Mapping[str, str], receive: Callable[[], bytes]
) -> Response:
    """Ask the proxy at `sock` for a tunnel to `target`, a HOST:PORT, and return its response.

    `receive` reads from `sock`, within the caller's time limits. Raises OSError.
    """
    sock.sendall(encode_request("CONNECT", target, {"Host": target, **headers}))
    parser = ResponseParser()
    while parser.response is None:
        parser.feed(receive())
    return parser.response


class ResponseParser:
    """An incremental parser for one response.

    Attributes:
        response: the status and the headers, without the body. It is None until they are complete.
        complete: whether the whole response has been parsed.
    """

    def __init__(self, max_body_bytes: int | None = MAX_BODY_BYTES) -> None:
        """Pass None as the limit for a response that streams without end."""
        self.response: Response | None = None
        self.complete = False
        self._max_body_bytes = max_body_bytes
        self._body_bytes = 0
        self._body: list[bytes] = []
        self._buffer = bytearray()
        self._started = False
        self._closed = False
        self._steps = self._parse()

    def feed(self, data: bytes) -> bytes:
        """Parse received bytes, and return the part of the body that they contain.

        Empty `data` means that the server closed the connection.

        Raises:
            ConnectionResetError: the server closed the connection without sending anything.
            ProtocolError: the response is invalid, truncated or too large.
        """
        if not data and not self._started:
            raise ConnectionResetError("the server closed the connection")
        self._started = True
        self._closed = not data
        self._buffer += data
        next(self._steps, None)
        body = b"".join(self._body)
        self._body.clear()
        return body

    # The methods below are generators. Each yields when it needs more input.

    def _parse(self) -> Generator[None]:
        response = yield from self._status_and_headers()
        while response.status < 200:  # Interim responses, such as 100 Continue, are skipped.
            response = yield from self._status_and_headers()
        self.response = response
        if response.status not in _WITHOUT_BODY:
            yield from self._read_body(response.headers)
        self.complete = True

    def _status_and_headers(self) -> Generator[None, None, Response]:
        line = yield from self._line()
        status = _STATUS_LINE.fullmatch(line)
        if status is None:
            raise ProtocolError(f"the response is not HTTP: it begins with {line[:40]!r}")
        headers = yield from self._headers()
        return Response(int(status[1]), status[2].decode("latin-1"), headers)

    def _headers(self) -> Generator[None, None, dict[str, str]]:
        headers: dict[str, str] = {}
        for _ in range(_MAX_HEADERS):
            line = yield from self._line()
            if not line:
                return headers
            name, _colon, value = line.decode("latin-1").partition(":")
            name = name.strip().lower()
            if name == "proxy-authenticate" and name in headers:  # It has a line for each scheme.
                headers[name] += f", {value.strip()}"
            else:
                headers[name] = value.strip()
        raise ProtocolError("the response has too many headers")

    def _read_body(self, headers: Mapping[str, str]) -> Generator[None]:
        if "chunked" in headers.get("transfer-encoding", "").lower():
            yield from self._chunks()
        elif (length := headers.get("content-length")) is not None:
            if not _CONTENT_LENGTH.fullmatch(length):
                raise ProtocolError("the response has an invalid Content-Length")
            yield from self._exactly(int(length))
        else:
            while not self._closed:
                self._count(len(self._buffer))
                self._take(len(self._buffer))
                yield

    def _chunks(self) -> Generator[None]:
        while True:
            digits = (yield from self._line()).partition(b";")[0].strip()
            if not _CHUNK_SIZE.fullmatch(digits):
                raise ProtocolError("the response has an invalid chunk size")
            if (size := int(digits, 16)) == 0:
                break
            yield from self._exactly(size)
            yield from self._line()
        # Trailers and an empty line follow the last chunk. They are read like headers, and dropped.
        while not self._buffer and not self._closed:
            yield
        if self._buffer:  # Some servers close the connection in place of the final empty line.
            yield from self._headers()

    def _exactly(self, size: int) -> Generator[None]:
        self._count(size)
        remaining = size - self._take(size)
        while remaining:
            yield from self._more()
            remaining -= self._take(remaining)

    def _line(self) -> Generator[None, None, bytes]:
        while (end := self._buffer.find(b"\n", 0, _MAX_LINE_BYTES)) < 0:
            if len(self._buffer) >= _MAX_LINE_BYTES:
                raise ProtocolError("a line in the response is too long")
            yield from self._more()
        line = bytes(self._buffer[:end]).rstrip(b"\r")
        del self._buffer[: end + 1]
        return line

    def _more(self) -> Generator[None]:
        if self._closed:
            raise ProtocolError("the response is truncated")
        yield

    def _count(self, size: int) -> None:
        self._body_bytes += size
        if self._max_body_bytes is not None and self._body_bytes > self._max_body_bytes:
            raise BodyTooLargeError(f"the response is larger than {self._max_body_bytes} bytes")

    def _take(self, size: int) -> int:
        """Move up to `size` buffered bytes to the body, and return how many were moved."""
        part = bytes(self._buffer[:size])
        del self._buffer[:size]
        self._body.append(part)
        return len(part)


def read_response(
    sock: socket.socket,
    max_body_bytes: int = MAX_BODY_BYTES,
    expired: Callable[[], bool] = lambda: False,
) -> Response:
    """Read one response from a blocking socket.

    The socket's timeout applies to each read. `expired` is checked between reads, so that a
    server that sends very slowly cannot keep the caller waiting forever.

    Raises:
        OSError: see `ResponseParser.feed`. TimeoutError: a read timed out, or `expired` is true.
    """
    parser = ResponseParser(max_body_bytes)
    parts = [parser.feed(sock.recv(READ_BYTES))]
    while not parser.complete:
        if expired():
            raise TimeoutError("the response arrives too slowly")
        parts.append(parser.feed(sock.recv(READ_BYTES)))
    assert parser.response is not None
    return parser.response._replace(body=b"".join(parts))


class AsyncConnection:
    """A persistent connection on asyncio streams, for one request at a time.

    Its methods raise OSError, as `ResponseParser.feed` does.
    """

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._parser = ResponseParser()
        self._first_part = b""
        """The part of the body that arrived together with the headers."""

    @property
    def usable(self) -> bool:
        """Whether neither side has closed the connection."""
        return not (self._reader.at_eof() or self._writer.is_closing())

    def close(self) -> None:
        self._writer.close()

    async def send(self, request: bytes, max_body_bytes: int | None = MAX_BODY_BYTES) -> Response:
        """Send a request, and return the response without its body. Read that from `body`."""
        self._writer.write(request)
        await self._writer.drain()
        self._parser = ResponseParser(max_body_bytes)
        while self._parser.response is None:
            self._first_part = self._parser.feed(await self._reader.read(READ_BYTES))
        return self._parser.response

    async def body(self) -> AsyncIterator[bytes]:
        """Yield the body of the current response as it arrives."""
        yield self._first_part
        while not self._parser.complete:
            yield self._parser.feed(await self._reader.read(READ_BYTES))

    async def read_body(self) -> bytes:
        """Return the whole body of the current response."""
        return b"".join([part async for part in self.body()])

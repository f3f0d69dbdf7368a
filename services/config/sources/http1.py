"""One question and its answer by HTTP/1.1, over a socket.

The standard library's client reads headers as mail and loads TLS: that costs an emulated machine a
second of its start, and metadata services need neither.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from io import BufferedReader

from services.config.sources.metadata import LIMIT, SourceError

_ADDRESS = re.compile(r"http://(?:\[([^\]]+)\]|([^:/]+))(?::(\d+))?")
_STATUS = re.compile(rb"HTTP/1\.[01] (\d{3}) ?(.*)")
_LINE = 1 << 16
_HEADERS = 100
_CHUNK = 1 << 16


@dataclass(frozen=True, slots=True)
class Reply:
    """Names of headers are in small letters."""

    status: int
    reason: str
    headers: Mapping[str, str]
    body: bytes


def exchange(
    address: str,
    method: str,
    path: str,
    headers: Mapping[str, str],
    body: bytes | None,
    timeout: float,
    now: Callable[[], float],
) -> Reply:
    """Ask `path` at an address such as `http://[fd00::1]:80`.

    Raises:
        OSError: there is no answer in time, or not all of it.
        SourceError: the answer is longer than any should be.
    """
    found = _ADDRESS.fullmatch(address)
    if found is None:
        raise SourceError(f"{address}: no address of a service")
    place = found[1] or found[2], int(found[3] or 80)
    lines = [f"{method} /{path} HTTP/1.1", f"Host: {address[7:]}", "Connection: close"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    if body is not None:
        lines.append(f"Content-Length: {len(body)}")
    end = now() + timeout
    with socket.create_connection(place, timeout) as connection:
        connection.sendall("\r\n".join((*lines, "", "")).encode() + (body or b""))
        with connection.makefile("rb") as answer:
            return _Answer(answer, lambda: now() > end).read()


class _Answer:
    """What comes back, read to its end."""

    def __init__(self, stream: BufferedReader, is_late: Callable[[], bool]) -> None:
        self._stream = stream
        self._is_late = is_late
        self._size = 0

    def read(self) -> Reply:
        status = _STATUS.fullmatch(self._line())
        if status is None:
            raise ConnectionError("the answer is not HTTP")
        headers = self._headers()
        length = headers.get("content-length", "")
        if "chunked" in headers.get("transfer-encoding", "").lower():
            body = self._chunks()
        elif length.isdecimal():
            body = self._exactly(int(length))
        else:
            body = self._some(LIMIT + 1)
        return Reply(int(status[1]), status[2].decode("latin-1"), headers, body)

    def _line(self) -> bytes:
        line = self._stream.readline(_LINE)
        if not line.endswith(b"\n"):
            raise ConnectionError("the answer is cut off")
        return line.rstrip(b"\r\n")

    def _headers(self) -> dict[str, str]:
        headers: dict[str, str] = {}
        for _ in range(_HEADERS):
            name, colon, value = self._line().decode("latin-1").partition(":")
            if not colon:
                return headers
            headers[name.strip().lower()] = value.strip()
        raise ConnectionError("the answer has too many headers")

    def _chunks(self) -> bytes:
        parts = []
        while size := self._chunk_size():
            parts.append(self._exactly(size))
            self._line()
        return b"".join(parts)

    def _chunk_size(self) -> int:
        try:
            return int(self._line().partition(b";")[0], 16)
        except ValueError as error:
            raise ConnectionError("the answer has a piece of no size") from error

    def _exactly(self, size: int) -> bytes:
        data = self._some(size)
        if len(data) < size:
            raise ConnectionError("the answer is cut off")
        return data

    def _some(self, size: int) -> bytes:
        """So many bytes, or fewer when there are no more."""
        parts = []
        while size and (part := self._stream.read1(min(size, _CHUNK))):
            parts.append(part)
            size -= len(part)
            self._size += len(part)
            if self._size > LIMIT:
                raise SourceError(f"an answer has more than {LIMIT} bytes")
            if self._is_late():
                raise TimeoutError("the answer comes too slowly")
        return b"".join(parts)

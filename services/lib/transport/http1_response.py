"""The head of an HTTP/1.1 response, written as Go's `net/http` writes it.

Scripts search the output of `curl -i` for `X-Etcd-Index`, so the case of field names matters.
"""

from __future__ import annotations

import time
from functools import lru_cache
from http import HTTPStatus
from typing import Final

from services.lib.transport.errors import HttpError
from services.lib.transport.http import Headers, check_header

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
CLOSE: Final = "Connection: close\r\n"
KEEP_ALIVE: Final = "Connection: keep-alive\r\n"
CHUNKED_CODING: Final = "Transfer-Encoding: chunked\r\n"

_REASONS: Final = {status.value: status.phrase for status in HTTPStatus}
_MAX_CACHED: Final = 256
"""The maximum number of cached header lines, and the maximum length of one."""
_lines: Final[dict[tuple[str, str], str]] = {}


def response_head(version: str, status: int, headers: Headers, framing: str) -> bytes:
    """Return the status line, the sorted `headers`, the date and the lines in `framing`.

    Raises:
        ValueError: a header contains a delimiter.
    """
    start, date = _last_start.of(version, status, headers), _date_line(int(time.time()))
    return f"{start}{date}{framing}\r\n".encode("latin-1", "replace")


def rejection(error: HttpError) -> bytes:
    """Return the complete response to a request that cannot be parsed."""
    if error.status == 417:
        return response_head("1.1", 417, (), CLOSE + "Content-Length: 0\r\n")
    status = f"{error.status} {_REASONS[error.status]}"
    if error.message:
        status += f": {error.message}"
    body = "Unsupported transfer encoding" if error.status == 501 else status
    head = f"HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\n{CLOSE}\r\n"
    return (head + body).encode()


class _LastStart:
    """The status line and header lines of the last response, which the next one often repeats.

    Comparing the headers is faster than hashing them, as `lru_cache` would.
    """

    def __init__(self) -> None:
        self._last: tuple[str, int, Headers, str] = ("", 0, (), "")

    def of(self, version: str, status: int, headers: Headers) -> str:
        last_version, last_status, last_headers, text = self._last
        if version != last_version or status != last_status or headers != last_headers:
            lines = sorted([_lines.get(field) or _header_line(field) for field in headers])
            text = f"HTTP/{version} {status} {_REASONS.get(status, 'Unknown')}\r\n{''.join(lines)}"
            self._last = version, status, headers, text
        return text


_last_start: Final = _LastStart()


def _header_line(field: tuple[str, str]) -> str:
    name, value = field
    check_header(name, value)
    line = f"{name.title()}: {value}\r\n"
    if len(_lines) >= _MAX_CACHED:
        _lines.clear()
    if len(line) <= _MAX_CACHED:
        _lines[field] = line
    return line


@lru_cache(1)
def _date_line(second: int) -> str:
    # Unlike `strftime`, `asctime` ignores the locale. `email.utils` would take much memory.
    weekday, month, day, clock, year = time.asctime(time.gmtime(second)).split()
    return f"Date: {weekday}, {day.zfill(2)} {month} {year} {clock} GMT\r\n"

"""The head of an HTTP/1.1 response, written as Go's `net/http` writes it.

Scripts search the output of `curl -i` for `X-Etcd-Index`, so the case of field names matters.
"""

from __future__ import annotations

import time
from functools import lru_cache
from http import HTTPStatus
from typing import Final, final

from services.lib.transport.errors import HttpError
from services.lib.transport.http import Headers, check_header

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
CLOSE: Final = "Connection: close\r\n"
KEEP_ALIVE: Final = "Connection: keep-alive\r\n"
CHUNKED_CODING: Final = "Transfer-Encoding: chunked\r\n"

_REASONS: Final = {status.value: status.phrase for status in HTTPStatus}


def response_head(version: str, status: int, headers: Headers, framing: str) -> bytes:
    """Return the status line, the sorted `headers`, the date and the lines in `framing`.

    Raises:
        ValueError: a header contains a delimiter.
    """
    start = _last_start.of(version, status, headers)
    date = _date_line(int(time.time()))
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


@final
class _Start:
    """The status line and the header lines of a response."""

    def __init__(self, version: str, status: int, headers: Headers, lines: list[str]) -> None:
        self.version: Final = version
        self.status: Final = status
        self.headers: Final = headers
        self.lines: Final = lines
        """In the order of `headers`."""
        reason = _REASONS.get(status, "Unknown")
        self.text: Final = f"HTTP/{version} {status} {reason}\r\n{''.join(sorted(lines))}"

    def line(self, position: int, name: str, value: str) -> str:
        """Return the line for a header, which is reused if this response has it at `position`."""
        if position < len(self.headers):
            known_name, known_value = self.headers[position]
            if name == known_name and value == known_value:
                return self.lines[position]
        check_header(name, value)
        return f"{name.title()}: {value}\r\n"


@final
class _LastStart:
    """The start of the last response, which the next one repeats in whole or in part.

    Comparing the headers is faster than hashing them, as `lru_cache` would.
    """

    def __init__(self) -> None:
        self._last = _Start("", 0, (), [])

    def of(self, version: str, status: int, headers: Headers) -> str:
        last = self._last
        if version == last.version and status == last.status and headers == last.headers:
            return last.text
        lines = [last.line(at, name, value) for at, (name, value) in enumerate(headers)]
        start = self._last = _Start(version, status, headers, lines)
        return start.text


_last_start: Final = _LastStart()


@lru_cache(1)
def _date_line(second: int) -> str:
    # Unlike `strftime`, `asctime` ignores the locale. `email.utils` would take much memory.
    weekday, month, day, clock, year = time.asctime(time.gmtime(second)).split()
    return f"Date: {weekday}, {day.zfill(2)} {month} {year} {clock} GMT\r\n"

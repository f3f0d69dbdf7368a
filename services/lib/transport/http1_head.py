"""The head of an HTTP/1.1 request: the request line and the header fields (RFC 9112).

Requests are accepted and rejected as by Go's `net/http`, on which the original servers are built.
The message of an `HttpError` is the detail that Go adds to the status line, and is often empty.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from services.lib.transport.errors import HttpError
from services.lib.transport.http import Headers

CHUNKED: Final = -1
"""The length of a body in the chunked encoding."""
NOT_HTTP: Final = 0
"""The status of the error for a client that speaks another protocol."""

_TOKEN: Final = r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+"
_REQUEST_LINE: Final = re.compile(f"({_TOKEN}) ([!-~\x80-\xff]+) HTTP/([0-9]\\.[0-9])\r?")
_NAME: Final = re.compile(_TOKEN)
_CONTROL: Final = re.compile(r"[\0-\x08\x0a-\x1f\x7f]")
_HOST: Final = re.compile(r"[-A-Za-z0-9!$%&'()*+,.:;=\[\]_~]*")
_LENGTH: Final = re.compile(r"[0-9]{1,18}")
_ABSOLUTE: Final = re.compile(r"^[A-Za-z][-+.0-9A-Za-z]*://[^/?#]*")
_BROKEN_ESCAPE: Final = re.compile(r"%(?![0-9A-Fa-f]{2})")
_MAX_CACHED: Final = 1024
"""The maximum length of a header section whose parsed form is cached."""


class Fields:
    """The header fields of a request, with lowercase names, and what they mean for framing."""

    def __init__(self, headers: Headers, http10: bool) -> None:
        self.headers: Final = headers
        _check_host(_values(headers, "host"), http10)
        self.length: Final = _body_length(headers, http10)
        """The length of the body, or `CHUNKED`."""
        expected = [value.lower() for value in _values(headers, "expect") if value]
        if expected not in ([], ["100-continue"]):
            raise HttpError(417, "")
        self.expects_continue: Final = bool(expected) and not http10
        options = ",".join(_values(headers, "connection")).lower().split(",")
        options = [option.strip() for option in options]
        # After a request with two kinds of framing, the connection must close (RFC 9112, 6.1).
        ambiguous = self.length == CHUNKED and bool(_values(headers, "content-length"))
        self.keep_alive: Final = (
            "close" not in options and not ambiguous and (not http10 or "keep-alive" in options)
        )


class RequestHead:
    """The request line and the header fields of a request."""

    def __init__(self, method: str, target: str, version: str, fields: Fields) -> None:
        self.method: Final = method
        self.target: Final = target
        self.version: Final = version
        """`1.0` or `1.1`."""
        self.fields: Final = fields


def parse_head(text: str, max_fields: int) -> RequestHead:
    """Parse a head, including the blank line that ends it. Raises HttpError."""
    end = text.find("\n")
    method, target, version = parse_request_line(text[:end])
    section = text[end + 1 :]
    if len(section) > _MAX_CACHED:
        fields = _parse_fields(section, version == "1.0", max_fields)
    else:
        fields = _cached_fields(section, version == "1.0", max_fields)
    return RequestHead(method, target, version, fields)


def parse_request_line(line: str) -> tuple[str, str, str]:
    """Return the method, the target and the version. Raises HttpError."""
    match = _REQUEST_LINE.fullmatch(line)
    if match is None:
        raise HttpError(400 if " HTTP/" in line else NOT_HTTP, "")
    method, target, version = match.groups()
    if version != "1.1" and version != "1.0":
        if not version.startswith("1."):
            raise HttpError(505, "unsupported protocol version")
        version = "1.1"
    if not target.startswith("/") and method != "CONNECT" and (method, target) != ("OPTIONS", "*"):
        target = _origin_form(target)
    if "%" in target and _BROKEN_ESCAPE.search(target.partition("?")[0]):
        raise HttpError(400, "")
    return method, target, version


def _origin_form(target: str) -> str:
    """Strip the scheme and the authority from a target in absolute-form (RFC 9112, 3.2)."""
    rest, found = _ABSOLUTE.subn("", target)
    if not found:
        raise HttpError(400, "")
    return rest if rest.startswith("/") else "/" + rest


def _parse_fields(section: str, http10: bool, max_fields: int) -> Fields:
    # The section ends with a blank line. That adds one to the count, and two items to the split.
    if section.count("\n") > max_fields + 1:
        raise HttpError(431, "")
    fields: list[tuple[str, str]] = []
    for raw_line in section.split("\n")[:-2]:
        line = raw_line.removesuffix("\r")
        if fields and line.startswith((" ", "\t")):  # obsolete line folding
            name, value = fields.pop()
            value += " " + line.lstrip(" \t")
        else:
            name, colon, value = line.partition(":")
            if not colon or line.startswith((" ", "\t")):
                raise HttpError(400, "")
        if not _NAME.fullmatch(name):
            raise HttpError(400, "invalid header name")
        if _CONTROL.search(value):
            raise HttpError(400, "invalid header value")
        fields.append((name.lower(), value.strip(" \t")))
    return Fields(tuple(fields), http10)


_cached_fields: Final = lru_cache(256)(_parse_fields)
"""A client sends the same few header sections with all its requests."""


def _values(headers: Headers, name: str) -> list[str]:
    return [value for key, value in headers if key == name]


def _check_host(hosts: list[str], http10: bool) -> None:
    if len(hosts) > 1:
        raise HttpError(400, "")
    if not hosts and not http10:
        raise HttpError(400, "missing required Host header")
    if hosts and not _HOST.fullmatch(hosts[0]):
        raise HttpError(400, "malformed Host header")


def _body_length(headers: Headers, http10: bool) -> int:
    """Return the length of the body, or `CHUNKED` (RFC 9112, 6.3)."""
    codings = [coding.lower() for coding in _values(headers, "transfer-encoding")]
    if codings:
        if http10:
            raise HttpError(400, "")
        if codings != ["chunked"]:
            raise HttpError(501, "")
        return CHUNKED
    lengths = _values(headers, "content-length")
    if not lengths:
        return 0
    if len(set(lengths)) > 1 or not _LENGTH.fullmatch(lengths[0]):
        raise HttpError(400, "")
    return int(lengths[0])

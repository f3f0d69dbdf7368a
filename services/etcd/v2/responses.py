"""The responses that all v2 endpoints share, and JSON as Go's `encoding/json` writes it."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Mapping
from typing import Final

from services.lib.transport.http import Headers, HttpResponse, text_response

JSON_TYPE: Final = ("content-type", "application/json")

_PLAIN: Final = bytes(range(0x20, 0x80)).translate(None, b'"\\<>&')
"""The bytes that stand for themselves in a JSON string."""
_BLANK_OTHERS: Final = bytes(byte if byte in _PLAIN else 0x20 for byte in range(256))
"""A table for `bytes.translate` that turns each byte outside `_PLAIN` into a space.

Data that it leaves unchanged needs no escapes. Deleting those bytes instead would be slower.
"""
_RARE: Final = re.compile(r"[\0-\x1f<>&\u2028\u2029\ud800-\udfff]")
_RARE_ESCAPES: Final = {
    **{code: f"\\u{code:04x}" for code in (*range(0x20), *b"<>&", 0x2028, 0x2029)},
    ord("\r"): "\\r",
    ord("\t"): "\\t",
    **dict.fromkeys(range(0xD800, 0xE000), "\\ufffd"),
}


def json_text(text: str) -> str:
    """Encode a JSON string. Each surrogate escape, which is an invalid byte, becomes U+FFFD."""
    text = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{text.translate(_RARE_ESCAPES) if _RARE.search(text) else text}"'


def json_bytes(data: bytes) -> bytes:
    """Encode a key or a value as a JSON string."""
    if data.translate(_BLANK_OTHERS) == data:  # no byte needs an escape
        return b'"%b"' % data
    return json_text(data.decode("utf-8", "surrogateescape")).encode()


def _encode(document: object) -> str:
    if isinstance(document, str):
        return json_text(document)
    if isinstance(document, Mapping):
        return "{" + ",".join(f"{json_text(k)}:{_encode(v)}" for k, v in document.items()) + "}"
    if isinstance(document, list | tuple):
        return "[" + ",".join(_encode(item) for item in document) + "]"
    return json.dumps(document).removesuffix(".0")  # Go writes 1.0 as 1


def json_response(
    status: int, document: object, headers: Headers = (), newline: bool = True
) -> HttpResponse:
    """Return a JSON response. Upstream ends most documents with a newline, but not all."""
    text = _encode(document) + ("\n" if newline else "")
    return HttpResponse(status, (JSON_TYPE, *headers), text.encode())


def message_response(status: int, message: str, headers: Headers = ()) -> HttpResponse:
    """Return the error document of the endpoints other than `/v2/keys`."""
    return json_response(status, {"message": message}, headers, newline=False)


def method_not_allowed(*methods: str) -> HttpResponse:
    """Return status 405 with the allowed methods."""
    response = text_response(405, "Method Not Allowed")
    response.headers += (("allow", ",".join(methods)),)
    return response


def format_time(unix_ns: int) -> str:
    """Format a time in UTC like Go's RFC3339Nano, which omits trailing zeros."""
    seconds, nanos = divmod(unix_ns, 1_000_000_000)
    fraction = f".{nanos:09d}".rstrip("0") if nanos else ""
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + fraction + "Z"

"""Encoding of requests, and decoding of the JSON in responses."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Mapping
from typing import Any, TypeVar
from urllib.parse import quote

from services.etcd.v2.client.errors import ClientError
from services.etcd.v2.client.transport import Request
from services.lib.http.http1 import Response

T = TypeVar("T")
Document = Mapping[str, Any]

INVALID_JSON = (
    "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
)
V2_DISABLED = "the server does not serve the v2 API: start etcd with --enable-v2"

_HTML = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}
_LONG_ESCAPES = {"\\b": "\\u0008", "\\f": "\\u000c"}


def canonical_path(path: str) -> str:
    """Return an absolute path without `.`, `..` and repeated slashes. A trailing slash is kept."""
    clean = posixpath.normpath("/" + path.lstrip("/"))
    return clean + "/" if path.endswith("/") and clean != "/" else clean


def escape_path(path: str) -> str:
    """Return the canonical path, escaped for a URL. Its `..` elements cannot leave a prefix."""
    return quote(canonical_path(path), safe="/$&+,:;=@", errors="surrogateescape")


def encode_json(value: object) -> str:
    """Encode a value as Go's `encoding/json` does in etcd 3.4.

    Unlike Python, it escapes the characters that are unsafe in HTML, and has no short escapes for
    backspace and form feed.
    """
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":")).translate(_HTML)
    # Matching every escape keeps an escaped backslash before a "b" or "f" intact.
    return re.sub(r"\\.", lambda found: _LONG_ESCAPES.get(found[0], found[0]), text)


def json_request(method: str, target: str, value: object) -> Request:
    """Return a request with a JSON body."""
    body = encode_json(value).encode(errors="surrogateescape")
    return Request(method, target, body, "application/json")


def decode(response: Response, message: str = INVALID_JSON) -> Document:
    """Return the JSON object in a response. Raise ClientError with `message` if there is none."""
    try:
        document = json.loads(response.body.decode(errors="replace"))
    except (ValueError, RecursionError):
        document = None
    if not isinstance(document, dict):
        raise ClientError(message, _hint(response))
    return document


def field(document: Document, name: str, default: T) -> T:
    """Return a field that has the type of `default`, or `default` if it is absent or null."""
    value = document.get(name)
    if value is None:
        return default
    if not isinstance(value, type(default)):
        raise ClientError(INVALID_JSON)
    return value


def items(document: Document, name: str, kind: type[T]) -> list[T]:
    """Return an array field whose items all have the type `kind`."""
    found: list[T] = field(document, name, [])
    if not all(isinstance(item, kind) for item in found):
        raise ClientError(INVALID_JSON)
    return found


def expect_status(response: Response, *statuses: int) -> None:
    """Raise ClientError unless the response has one of the statuses."""
    if response.status not in statuses:
        raise ClientError(f"unexpected status code {response.status}", _hint(response))


def rejection(response: Response) -> ClientError:
    """Return the error in a response of the members API or the auth API."""
    if _hint(response):
        # This is what Go's JSON decoder says about "404 page not found".
        return ClientError("invalid character 'p' after top-level value", V2_DISABLED)
    fallback = f"unexpected status code {response.status}"
    return ClientError(field(decode(response, fallback), "message", fallback))


def _hint(response: Response) -> str:
    is_json = response.body.lstrip().startswith(b"{")
    return V2_DISABLED if response.status == 404 and not is_json else ""

"""The request that a handler receives, and the response that it returns.

The API follows that of geard, an earlier container daemon in Go, whose clients still work.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Generator, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from services.containers.api.errors import Invalid

Progress = Callable[[str], None]
Stream = Generator[bytes]


def new_request_id() -> str:
    return os.urandom(16).hex()


@dataclass(frozen=True, slots=True)
class Request:
    """One call of the API, whichever transport carried it."""

    method: str
    path: str
    """Percent-encoded, without the query."""
    query: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    params: Mapping[str, str] = field(default_factory=dict)
    """The values of the route's `{placeholders}`, decoded but not validated."""
    id: str = field(default_factory=new_request_id)
    """32 hexadecimal digits. A retry has the same ID."""
    progress: Progress = lambda line: None
    """Reports one line to the client. It does not fail or block if the client has left."""
    follows: bool = True
    """Whether the client has asked for the progress lines."""
    upload: Iterable[bytes] = ()
    """The body of a route with `upload=True`. Iterating raises if the body is cut short."""

    def json(self) -> dict[str, Any]:
        """Return the body as a JSON object. An empty body counts as `{}`, as in geard."""
        try:
            document = json.loads(self.body) if self.body.strip() else None
        except (ValueError, RecursionError) as error:
            raise Invalid(f"the request body is not valid JSON: {error}") from None
        if document is not None and not isinstance(document, dict):
            raise Invalid("the request body must be a JSON object")
        return document or {}

    def flag(self, name: str) -> bool:
        """Return a Boolean query parameter, such as `?all=1`. An empty value, `?all=`, is true."""
        value = self.query.get(name, "0").lower()
        if value not in ("", "1", "true", "0", "false"):
            raise Invalid(f"the query parameter {name} must be 1 or 0, not {value!r}")
        return value in ("", "1", "true")

    def seconds(self, name: str) -> int:
        """Return a query parameter such as `?timeout=900`, or 0 if it is missing."""
        value = self.query.get(name, "0")
        if not (value.isascii() and value.isdecimal() and len(value) < 10):
            raise Invalid(f"the query parameter {name} must be a number of seconds, not {value!r}")
        return int(value)


@dataclass(frozen=True, slots=True)
class Response:
    """A success. Failures are exceptions. Without data, text or a stream, the status is 204."""

    data: Any = None
    """The result as JSON."""
    text: str | None = None
    """The result for people. If there is also `data`, the client's Accept header chooses."""
    prefer_text: bool = False
    """Whether to answer as geard does on this route, which is with text and not with JSON.

    This applies to a client whose Accept header names neither JSON nor plain text. That client gets
    `text` for a GET, and no content for any other method.
    """
    headers: Mapping[str, str] = field(default_factory=dict)
    stream: Stream | None = None
    """A long or endless body, for GET routes. The receiver must close the generator.

    While the generator has nothing to send, it yields `b""` about once a second, so that the server
    can notice a client that has left.
    """
    content_type: str = "text/plain"
    """The media type of `stream`."""


def known_fields(document: object, what: str, /, **types: type) -> dict[str, Any]:
    """Check a JSON object against field names and types, and return the fields that it has.

    As in Go, names match in any case, and null counts as absent. The result has the names as they
    are spelled in `types`. Unknown fields are refused.
    """
    if not isinstance(document, dict):
        raise Invalid(f"{what} must be a JSON object")
    names = {name.lower(): name for name in types}
    found = {}
    for key, value in document.items():
        if (name := names.get(key.lower())) is None:
            raise Invalid(f"{what} has an unknown field {key!r}", f"use {', '.join(types)}")
        if value is None:
            continue
        # An integer is accepted where a float is expected.
        if type(value) is not types[name] and (type(value), types[name]) != (int, float):
            raise Invalid(f"the field {name} of {what} must be {_JSON_TYPES[types[name]]}")
        found[name] = value
    return found


_JSON_TYPES: Mapping[type, str] = {
    str: "a string",
    int: "an integer",
    float: "a number",
    bool: "true or false",
    list: "a list",
    dict: "an object",
}

"""JSON request bodies, decoded like Go's `encoding/json` decodes into a struct.

Field names match in any case, unknown fields are ignored, and null stands for an absent value.
All functions raise GoError with Go's text.
"""

from __future__ import annotations

import json
import re
from typing import Any, NoReturn

from services.etcd.api.raw_text import decode_replacing, encode_raw
from services.etcd.rpc.json_syntax import syntax_error
from services.lib.text.gotext import GoError

_SPACE = " \t\r\n"
_LONE_SURROGATE = re.compile("[\ud800-\udfff]")
_KINDS = {dict: "object", list: "array", str: "string", float: "number", bool: "bool"}


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(name)


# Every number becomes a float, so that `_KINDS` needs only one type for numbers.
_DECODER = json.JSONDecoder(parse_int=float, parse_constant=_reject_constant)


def decode(body: bytes, whole: bool = False) -> object:
    """Return the first JSON value of a body. With `whole`, nothing else may follow it."""
    text = decode_replacing(body).lstrip(_SPACE)
    try:
        value, end = _DECODER.raw_decode(text)
    except (ValueError, RecursionError):
        raise GoError(_syntax_error(text)) from None
    if whole and (rest := text[end:].lstrip(_SPACE)):
        raise GoError(syntax_error(text + " ") or _trailing_error(rest[0]))
    return value


def _trailing_error(character: str) -> str:
    # Go quotes a character in the same way wherever it is unexpected. So provoke an error for it,
    # and keep the start of the message. After "t", every character but the "r" of `true` is an
    # error. That one is an error after "1e".
    before = "1e" if character == "r" else "t"
    invalid_character = syntax_error(before + character).partition(" in ")[0]
    return f"{invalid_character} after top-level value"


def _syntax_error(text: str) -> str:
    # At the end of the input, Go's scanner reads one more space.
    # If the syntax is valid, Python's decoder has failed because the nesting is too deep for it.
    problem = syntax_error(text + " ") or "exceeded max depth"
    return "unexpected end of JSON input" if problem == "unexpected EOF" else problem


def shown(text: str) -> str:
    """Prepare a name for a response. v3 accepts names that are not UTF-8, and escapes them."""
    return encode_raw(text).decode("utf-8", "surrogateescape")


class Struct:
    """A JSON object or null. `go_type` is its name in the error for any other value."""

    def __init__(self, value: object, go_type: str = "struct") -> None:
        fields = _expect(value, dict, f"Go value of type {go_type}") or {}
        self._fields = {name.lower(): field for name, field in fields.items()}

    def string(self, name: str) -> str:
        """Return a string field, or "" if it is absent."""
        return _string(self._fields.get(name.lower()), name)

    def strings(self, name: str) -> list[str] | None:
        """Return a list of strings, or None if it is absent."""
        items = _expect(self._fields.get(name.lower()), list, _field(name, "[]string"))
        return None if items is None else [_string(item, name) for item in items]

    def struct(self, name: str) -> Struct:
        """Return a nested object, which is empty if it is absent."""
        return Struct(self._fields.get(name.lower()))

    def has(self, name: str) -> bool:
        """Return whether a field is present and not null."""
        return self._fields.get(name.lower()) is not None


def _string(value: object, name: str) -> str:
    return _LONE_SURROGATE.sub("\ufffd", _expect(value, str, _field(name, "string")) or "")


def _field(name: str, go_type: str) -> str:
    return f"Go struct field .{name} of type {go_type}"


def _expect(value: object, kind: type, target: str) -> Any:
    if value is not None and type(value) is not kind:
        raise GoError(f"json: cannot unmarshal {_KINDS[type(value)]} into {target}")
    return value

"""A JSON parser that records positions, with the error messages of Go's parser, as in Ignition.

The standard library's parser discards positions. This parser stores offsets, and converts them to
line numbers on demand.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from json import JSONDecodeError, JSONDecoder
from typing import Any

from services.config.ignition.report import Path
from services.config.limits import MAX_DEPTH, Budget
from services.lib.errors import StrakeError

_SPACE = re.compile(r"[ \t\r\n]*")
_ATOM = re.compile(r"(-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)|true|false|null", re.ASCII)
_SURROGATE = re.compile("[\ud800-\udfff]")
_MAX_DIGITS = 18
_LITERALS = {"true": True, "false": False, "null": None}

_strings = JSONDecoder().raw_decode

_AFTER_PAIR = "after object key:value pair"
_AFTER_ELEMENT = "after array element"
_KEY = "looking for beginning of object key string"
_VALUE = "looking for beginning of value"

_CAUSES = (
    (_KEY, "}", "remove the comma before it"),
    (_VALUE, "]", "remove the comma before it"),
    (_AFTER_PAIR, '"', "a comma is missing before it"),
    (_AFTER_ELEMENT, '"{[', "a comma is missing before it"),
    (_AFTER_PAIR, "0123456789", "numbers cannot have a leading zero: write the mode 0644 as 420"),
    ("", "'", "strings need double quotes"),
    ("", "/#", "JSON has no comments"),
    (_KEY, "{%$@", "a template placeholder was not filled in"),
    (_VALUE, "<%$@", "a template placeholder was not filled in"),
)
"""Hints for syntax errors, as (parser context, offending characters, likely cause)."""


class JsonError(StrakeError):
    """Invalid JSON. `line` is 1-based."""

    def __init__(self, line: int, message: str, hint: str = "") -> None:
        super().__init__(message, hint)
        self.line = line


@dataclass(frozen=True)
class Document:
    """A parsed JSON document with the position of each value."""

    text: str
    tree: Any
    offsets: Mapping[Path, int]
    """The offset of each object key and array element."""
    duplicates: tuple[Path, ...]
    """Duplicate object keys. The last value wins."""

    def line(self, path: Path) -> int:
        """Return the line of the value at `path`, or of its nearest existing ancestor."""
        while path and path not in self.offsets:
            path = path[:-1]
        return bisect_left(self._line_ends, self.offsets.get(path, 0)) + 1

    @cached_property
    def _line_ends(self) -> list[int]:
        return [match.start() for match in re.finditer("\n", self.text)]


def parse(text: str, budget: Budget | None = None) -> Document:
    """Parse a JSON document.

    Raises:
        JsonError: the text is not exactly one valid JSON value.
        LimitError: it has too many values.
    """
    parser = _Parser(text, budget or Budget())
    tree, end = parser.value(parser.skip(0), ())
    end = parser.skip(end)
    if end < len(text):
        raise parser.error(end, "after top-level value")
    return Document(text, tree, parser.offsets, tuple(parser.duplicates))


def replace_surrogates(text: str) -> str:
    """Replace lone surrogates, which escapes can produce but UTF-8 cannot encode, with U+FFFD."""
    return text if text.isascii() else _SURROGATE.sub("\ufffd", text)


class _Parser:
    def __init__(self, text: str, budget: Budget) -> None:
        self._text = text
        self._budget = budget
        self.offsets: dict[Path, int] = {}
        self.duplicates: list[Path] = []

    def skip(self, offset: int) -> int:
        """Return the offset of the next character that is not whitespace."""
        match = _SPACE.match(self._text, offset)
        return match.end() if match else offset

    def error(self, offset: int, context: str) -> JsonError:
        """Return the error for an unexpected character. `context` describes the parser's state."""
        line = self._text.count("\n", 0, offset) + 1
        if offset >= len(self._text):
            return JsonError(line, "unexpected end of JSON input", "the config is truncated")
        character = self._text[offset]
        causes = (
            cause
            for place, characters, cause in _CAUSES
            if place in ("", context) and character in characters
        )
        return JsonError(line, f"invalid character {character!r} {context}", next(causes, ""))

    def value(self, offset: int, path: Path) -> tuple[Any, int]:
        """Parse the value at an offset, and return it with its end offset."""
        self._budget.values.spend()
        if len(path) > MAX_DEPTH:
            raise JsonError(
                self._text.count("\n", 0, offset) + 1,
                f"exceeded max depth: nested deeper than {MAX_DEPTH} levels",
            )
        character = self._text[offset : offset + 1]
        if character == '"':
            return self._string(offset)
        if character == "{":
            return self._object(offset, path)
        if character == "[":
            return self._list(offset, path)
        match = _ATOM.match(self._text, offset)
        if not match:
            raise self.error(offset, _VALUE)
        number = match[1]
        if not number:
            return _LITERALS[match[0]], match.end()
        is_int = number.lstrip("-").isdigit() and len(number) <= _MAX_DIGITS
        return (int(number) if is_int else float(number)), match.end()

    def _string(self, offset: int) -> tuple[str, int]:
        try:
            value, end = _strings(self._text, offset)
            return replace_surrogates(value), end
        except JSONDecodeError as error:
            line = self._text.count("\n", 0, error.pos) + 1
            if error.msg.startswith("Unterminated"):
                raise self.error(len(self._text), "in string literal") from error
            if error.msg.startswith("Invalid control"):
                hint = "write line breaks in strings as \\n"
                character = self._text[error.pos]
                raise JsonError(
                    line, f"invalid character {character!r} in string literal", hint
                ) from error
            raise JsonError(
                line, "invalid character in string escape code", "write a literal \\ as \\\\"
            ) from error

    def _object(self, offset: int, path: Path) -> tuple[dict[str, Any], int]:
        result: dict[str, Any] = {}
        offset = self.skip(offset + 1)
        if self._text[offset : offset + 1] == "}":
            return result, offset + 1
        while True:
            if self._text[offset : offset + 1] != '"':
                raise self.error(offset, _KEY)
            key, end = self._string(offset)
            child_path = (*path, key)
            if key in result:
                self._budget.unknown_keys.spend()
                self.duplicates.append(child_path)
            self.offsets[child_path] = offset
            offset = self.skip(end)
            if self._text[offset : offset + 1] != ":":
                raise self.error(offset, "after object key")
            result[key], offset = self.value(self.skip(offset + 1), child_path)
            offset = self.skip(offset)
            if self._text[offset : offset + 1] == "}":
                return result, offset + 1
            if self._text[offset : offset + 1] != ",":
                raise self.error(offset, _AFTER_PAIR)
            offset = self.skip(offset + 1)

    def _list(self, offset: int, path: Path) -> tuple[list[Any], int]:
        result: list[Any] = []
        offset = self.skip(offset + 1)
        if self._text[offset : offset + 1] == "]":
            return result, offset + 1
        while True:
            child_path = (*path, len(result))
            self.offsets[child_path] = offset
            value, offset = self.value(offset, child_path)
            result.append(value)
            offset = self.skip(offset)
            if self._text[offset : offset + 1] == "]":
                return result, offset + 1
            if self._text[offset : offset + 1] != ",":
                raise self.error(offset, _AFTER_ELEMENT)
            offset = self.skip(offset + 1)

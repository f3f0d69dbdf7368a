"""Read large, untrusted JSON piece by piece, with limits on size and nesting."""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Callable, Iterator
from typing import Any

MAX_VALUE = 8 << 20
"""The most characters of one record."""
MAX_DEPTH = 32

_CHUNK = 1 << 18
_SPACE = re.compile(r"[ \t\r\n]*")
_DECODER = json.JSONDecoder()
_WIDE_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


class MalformedError(ValueError):
    """A feed's content is not valid. The caller adds the feed's name."""


class JsonStream:
    """A cursor in JSON text, which `read` returns in chunks. Methods raise MalformedError."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        first = read(_CHUNK)
        encoding = "utf-16" if first.startswith(_WIDE_MARKS) else "utf-8-sig"
        self._read, self._decoder = read, codecs.getincrementaldecoder(encoding)()
        self._text, self._at, self._ended = self._decode(first), 0, not first

    def peek(self, length: int = 1) -> str:
        """Skip white space, and return the next characters. At the end there are none."""
        skipped = 0
        while True:
            space = _SPACE.match(self._text, self._at)
            assert space is not None
            skipped, self._at = skipped + space.end() - self._at, space.end()
            if self._at + length <= len(self._text) or self._ended:
                return self._text[self._at : self._at + length]
            if skipped > MAX_VALUE:
                raise MalformedError(f"it has more than {MAX_VALUE >> 20} MiB of blanks in a row")
            self._more()

    def value(self) -> Any:
        """Return the next value as a whole."""
        self.peek()
        while True:
            try:
                value, end = _DECODER.raw_decode(self._text, self._at)
            except RecursionError:
                raise _too_deep() from None
            except ValueError as error:
                if self._ended:
                    problem = getattr(error, "msg", "a number is too long")
                    raise MalformedError(f"it is not JSON, or is cut short: {problem}") from None
                if len(self._text) - self._at > MAX_VALUE:
                    raise _too_large() from None
                self._more()
                continue
            if end - self._at > MAX_VALUE:
                raise _too_large()
            brackets = self._text.count("{", self._at, end) + self._text.count("[", self._at, end)
            if brackets > MAX_DEPTH:
                _check_depth(value)
            self._at = end
            return value

    def keys(self) -> Iterator[str]:
        """Yield the keys of the next object. The caller must read the value after each."""
        for _ in self._members("{", "}"):
            if not isinstance(key := self.value(), str):
                raise MalformedError("it is not JSON: a key is not a string")
            self._expect(":")
            yield key

    def records(self) -> Iterator[Any]:
        """Yield all further values. The items of an array count as values of their own."""
        while start := self.peek():
            if start == "[":
                yield from (self.value() for _ in self._members("[", "]"))
            else:
                yield self.value()

    def _members(self, opening: str, closing: str) -> Iterator[None]:
        self._expect(opening)
        if self.peek() != closing:
            yield None
            while self.peek() == ",":
                self._at += 1
                yield None
        self._expect(closing)

    def _expect(self, char: str) -> None:
        if (found := self.peek()) != char:
            raise MalformedError(
                f"expected {char} but got {found!r}" if found else "it is cut short"
            )
        self._at += 1

    def _more(self) -> None:
        """At least double the unread text, so that a long value is parsed only a few times."""
        data = self._read(max(_CHUNK, len(self._text) - self._at))
        self._text, self._at, self._ended = self._text[self._at :] + self._decode(data), 0, not data

    def _decode(self, data: bytes) -> str:
        try:
            return self._decoder.decode(data, final=not data)
        except UnicodeError:
            raise MalformedError("it is not JSON: it is not text in UTF-8") from None


def _check_depth(value: object) -> None:
    level = [value]
    for _ in range(MAX_DEPTH + 1):
        level = [each for each in level if isinstance(each, dict | list)]
        if not level:
            return
        level = [
            child
            for each in level
            if isinstance(each, dict | list)
            for child in (each.values() if isinstance(each, dict) else each)
        ]
    raise _too_deep()


def _too_deep() -> MalformedError:
    return MalformedError(f"a record is nested more than {MAX_DEPTH} levels deep")


def _too_large() -> MalformedError:
    return MalformedError(f"it is not JSON, or a record is larger than {MAX_VALUE >> 20} MiB")

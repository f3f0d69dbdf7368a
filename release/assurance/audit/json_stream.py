"""Read large, untrusted JSON record by record with ijson, within limits on size and nesting."""

import codecs
import re
import string
from collections.abc import Callable, Iterator
from decimal import Decimal, InvalidOperation
from itertools import chain
from typing import Any

import ijson

from services.lib.text.controls import excerpt
from services.lib.text.sizes import mebibytes

MAX_VALUE = 8 << 20
"""The most characters of one record. It is checked only between chunks, so it is approximate."""
MAX_DEPTH = 32

_CHUNK = 1 << 16
_START_LENGTH = 1024
_ESCAPE = re.compile(r"(?i)\\(?:\\|ud[89ab]\w\w\\ud[c-f]\w\w|(?P<lone>ud[89a-f][0-9a-f]{2}))")
"""An escaped backslash, an escaped surrogate pair, or (as `lone`) half of such a pair.

The first two are matched only so that no part of them is mistaken for a lone surrogate.
"""

_Event = tuple[str, Any]
"""An event of ijson's parser: its kind, such as "start_map" or "string", and its value."""


class MalformedError(ValueError):
    """A feed's content is not valid. The caller adds the feed's name."""


class JsonStream:
    """A cursor in JSON text, which `read` returns in chunks. Methods raise MalformedError.

    Attributes:
        start: the beginning of the text, without leading blanks, by which to recognise a format.
    """

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._record_length = 0
        chunks = self._limited(_decoded(read))
        head = ""
        for chunk in chunks:
            head = (head + chunk).lstrip(" \t\r\n")
            if len(head) >= _START_LENGTH:
                break
        self.start = head[:_START_LENGTH]
        self._events = _parsed(chain([head], chunks)) if head else iter(())

    def value(self) -> Any:
        """Return the next value as a whole."""
        return self._record(next(self._events))

    def keys(self) -> Iterator[str]:
        """Yield the keys of the next object. The caller must read the value after each."""
        if next(self._events)[0] != "start_map":
            raise MalformedError("expected an object")
        for kind, key in self._events:
            if kind == "end_map":
                return
            self._record_length = 0
            yield key

    def records(self) -> Iterator[Any]:
        """Yield all remaining top-level values. For a top-level array, yield its items instead.

        So `[{"a": 1}, {"a": 2}]` gives the same two records as `{"a": 1} {"a": 2}`.
        """
        for event in self._events:
            if event[0] == "start_array":
                while (item := next(self._events))[0] != "end_array":
                    yield self._record(item)
            else:
                yield self._record(event)

    def is_at_end(self) -> bool:
        """Return whether only blanks follow. The stream cannot be used afterwards."""
        try:
            return next(self._events, None) is None
        except _SyntaxError:
            return False

    def _record(self, first: _Event) -> Any:
        record = self._build(first, MAX_DEPTH)
        self._record_length = 0
        return record

    def _build(self, first: _Event, levels_left: int) -> Any:
        """Return the value that begins with an event. ijson's own builder has no depth limit."""
        kind, scalar = first
        if kind not in ("start_map", "start_array"):
            return float(scalar) if isinstance(scalar, Decimal) else scalar
        if not levels_left:
            raise MalformedError(f"a record is nested more than {MAX_DEPTH} levels deep")
        if kind == "start_array":
            items = []
            while (item := next(self._events))[0] != "end_array":
                items.append(self._build(item, levels_left - 1))
            return items
        members = {}
        while (key := next(self._events))[0] != "end_map":
            members[key[1]] = self._build(next(self._events), levels_left - 1)
        return members

    def _limited(self, chunks: Iterator[str]) -> Iterator[str]:
        """Pass chunks on, and fail once more than `MAX_VALUE` characters were read for one record.

        `_record` and `keys` reset the count whenever a record or a key is complete.
        """
        for chunk in chunks:
            self._record_length += len(chunk)
            yield chunk
            if self._record_length > MAX_VALUE:
                limit = mebibytes(MAX_VALUE)
                raise MalformedError(f"a record or a run of blanks is larger than {limit}")


class _SyntaxError(MalformedError):
    """The parser has rejected the text."""


def _decoded(read: Callable[[int], bytes]) -> Iterator[str]:
    try:
        yield from codecs.iterdecode(iter(lambda: read(_CHUNK), b""), "utf-8-sig")
    except UnicodeError:
        raise MalformedError("it is not JSON: it is not text in UTF-8") from None


def _parsed(chunks: Iterator[str]) -> Iterator[_Event]:
    """Yield ijson's events. At a syntax error, yield the events before it, and then raise."""
    events = ijson.sendable_list()
    # The option `use_float` is not used, because it rejects integers of more than 64 bits.
    parser = ijson.basic_parse_coro(events, multiple_values=True)
    try:
        for chunk in filter(None, _without_lone_surrogates(chunks)):
            parser.send(chunk.encode())
            yield from events
            events.clear()
        parser.close()
    except SystemError, InvalidOperation:
        # ijson reports Python's limit on digits as a SystemError, and leaves a broken last event.
        raise MalformedError("a number has thousands of digits, or too large an exponent") from None
    except ijson.JSONError as error:
        yield from events
        problem = excerpt(str(error).partition("\n")[0])
        raise _SyntaxError(f"it is not JSON, or is cut short: {problem}") from None
    yield from events


def _without_lone_surrogates(chunks: Iterator[str]) -> Iterator[str]:
    """Replace each escape of a lone UTF-16 surrogate, such as that of U+D800, with U+FFFD.

    JSON allows such escapes, but ijson rejects or misreads them.
    """
    unfinished = ""
    for chunk in chunks:
        text = unfinished + chunk
        # A chunk may end within an escape, as in `\ud8`, or between the two halves of a pair. So
        # the escapes at its end are held back, and are put before the next chunk. They begin at the
        # first backslash of the tail, which has only characters that can occur in such escapes.
        tail_start = len(text.rstrip(f"\\u{string.hexdigits}"))
        cut = text.find("\\", tail_start)
        text, unfinished = (text, "") if cut < 0 else (text[:cut], text[cut:])
        yield _ESCAPE.sub(lambda match: "\ufffd" if match["lone"] else match[0], text)
    yield unfinished

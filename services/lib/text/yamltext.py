"""A YAML parser that records the line of every node.

Scalars are not resolved: `off`, `0644` and `1.10` remain strings, and the caller converts them
according to its schema. Duplicate keys are preserved, because formats treat them differently.
An alias is replaced by its value, and counts against the limits as a copy of it.

`parse` also expands merge keys (`<<`) and decodes `!!binary`. `parse_as_written` leaves merge keys
and tags to a format that has its own rules for them, as Compose does.

An error has the parser's familiar wording, and the likely cause as its hint if it is a common one.
"""

from __future__ import annotations

import binascii
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from typing import Any, NamedTuple, Protocol

import yaml

from services.lib.errors import StrakeError
from services.lib.text.sizes import mebibytes

MAX_CHARACTERS = 64 << 20
MAX_DEPTH = 100

_Loader = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_WHITESPACE = b" \t\n\r\v\f"
_NULL = frozenset({"", "~", "null", "Null", "NULL"})
_STANDARD_TAG = "tag:yaml.org,2002:"
_BINARY = f"{_STANDARD_TAG}binary"
_KNOWN_TAGS = frozenset(
    (None, "!", *(_STANDARD_TAG + name for name in "str int bool float null timestamp".split()))
)
_PLACEHOLDER = re.compile(
    r"\{\{.{0,200}?\}\}|\{%.{0,200}?%\}|%%?\w{2,}+%%?|\$\{\w++\}|@@?\w++@@?|<%.{0,200}?%>"
    r"|<\w[\w -]*+>|__[A-Z]\w{0,200}__"
)
"""The forms of common template tools: `{{ x }}`, `{% x %}`, `%X%`, `${X}`, `@X@`, `<% x %>`, `<x>`
and `__X__`."""
_PLACEHOLDER_RANGE = 4096
"""The number of characters at the start of a text that are searched for a placeholder."""
_TAB = "found a tab: indent with spaces"
_QUOTED_CHARACTER = re.compile(r"found character '.*' that")
"""PyYAML's own parser quotes the character in this message, and libyaml does not."""


class YamlError(StrakeError):
    """Invalid YAML. `message` is the reason without a position, and `line` is 1-based."""

    def __init__(self, line: int, message: str, hint: str = "") -> None:
        super().__init__(message, hint)
        self.line = line


class TooManyValuesError(YamlError):
    """A text has more values than its `Limits` allow."""


class Size(NamedTuple):
    """The size of a node with its aliases expanded."""

    values: int = 1
    """Keys count too."""
    characters: int = 0
    lines: int = 0
    depth: int = 0


class Budget(Protocol):
    """What a text may expand to."""

    def spend_yaml(self, size: Size, line: int) -> None:
        """Count a node, or raise an error. `size.depth` includes the collections around it."""


class Limits:
    """The budget of a text that shares none with others."""

    def __init__(self, max_values: int = 100_000) -> None:
        self._max_values = max_values
        self._values = 0
        self._characters = 0

    def spend_yaml(self, size: Size, line: int) -> None:
        """Count a node. Raises YamlError."""
        self._values += size.values
        self._characters += size.characters
        if size.depth > MAX_DEPTH:
            raise YamlError(line, f"nested deeper than {MAX_DEPTH} levels")
        if self._values > self._max_values:
            raise TooManyValuesError(line, f"more than {self._max_values} values")
        if self._characters > MAX_CHARACTERS:
            raise YamlError(line, f"its aliases expand to more than {mebibytes(MAX_CHARACTERS)}")


@dataclass(frozen=True, slots=True)
class _Located:
    line: int
    _: KW_ONLY
    tag: str = ""
    """A tag of another tool, such as `!Ref` or `!vault`. The node is then not the real value."""
    source: object = None
    """What the caller of `parse_as_written` has given to tell its files apart."""


@dataclass(frozen=True, slots=True)
class Scalar(_Located):
    """An unresolved scalar, which the caller converts to a string, number or boolean."""

    text: str
    plain: bool = True
    """Whether the scalar is unquoted. Only then can `off` be a boolean, or an empty value null."""
    data: bytes | None = None
    """The decoded content of a `!!binary` scalar."""

    @property
    def null(self) -> bool:
        """Whether the scalar is YAML's null."""
        return self.plain and self.text in _NULL

    @property
    def content(self) -> bytes:
        """The value as bytes, for use as file content."""
        return self.text.encode() if self.data is None else self.data


@dataclass(frozen=True, slots=True)
class Sequence(_Located):
    """A YAML sequence."""

    items: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Entry:
    """A key-value pair of a mapping. `line` is the line of the key."""

    line: int
    key: str
    value: Node


@dataclass(frozen=True, slots=True)
class Mapping(_Located):
    """A YAML mapping, with its entries in document order."""

    entries: tuple[Entry, ...]

    def get(self, key: str) -> Node | None:
        """Return the value of a key. If the key is duplicated, return the last value."""
        return next((entry.value for entry in reversed(self.entries) if entry.key == key), None)

    def duplicates(self) -> Iterator[tuple[Entry, Entry]]:
        """Yield each duplicate entry together with the first entry that has the same key."""
        first: dict[str, Entry] = {}
        for entry in self.entries:
            if (before := first.setdefault(entry.key, entry)) is not entry:
                yield entry, before


Node = Scalar | Sequence | Mapping


@dataclass(frozen=True, slots=True)
class Document:
    """The first document of a YAML stream. An empty document is a null scalar."""

    root: Node
    next_line: int = 0
    """The line where a second, ignored document starts, or 0 if there is none."""


def placeholder(text: str) -> str:
    """Return the first unexpanded template placeholder in `text`, such as `{{ name }}`, or ""."""
    match = _PLACEHOLDER.search(text, 0, _PLACEHOLDER_RANGE)
    return match[0] if match else ""


def parse(text: str, budget: Budget | None = None) -> Document:
    """Parse the first YAML document in `text`.

    Raises:
        YamlError: the text is not valid YAML, or exceeds `Limits`. A `budget` replaces those, and
            raises its own errors.
    """
    if len(text) > MAX_CHARACTERS:
        raise YamlError(1, f"longer than {mebibytes(MAX_CHARACTERS)}")
    with _explained(text):
        builder = _ExpandingBuilder(_Loader(_Reader(text)), budget or Limits())
        root = builder.document() if builder.next_line() else Scalar(1, "")
        return Document(root, builder.next_line())


def parse_as_written(text: str, budget: Budget, source: object) -> list[Node]:
    """Return the root of each document in `text`. Every node gets `source`. Raises like `parse`."""
    roots = []
    with _explained(text):
        # libyaml is faster, but refuses `{name:}`, which Compose files may have.
        builder = _Builder(yaml.BaseLoader(_Reader(text)), budget, source)
        while builder.next_line():
            roots.append(builder.document())
    return roots


class _Reader:
    """Hands a text to the parser in pieces. Given the whole text, the parser would copy it."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._offset = 0

    def read(self, size: int = 1 << 16, /) -> str:
        self._offset += size
        return self._text[self._offset - size : self._offset]


class _Builder:
    """Builds nodes from parser events. It is iterative, because the input controls the depth."""

    def __init__(self, parser: Any, budget: Budget, source: object = None) -> None:
        self._parser = parser
        self._budget = budget
        self._source = source
        self._anchors: dict[str, tuple[Node, Size] | None] = {}
        parser.get_event()  # StreamStartEvent

    def next_line(self) -> int:
        """Return the line where the next document starts, or 0 if there is none."""
        event = self._parser.peek_event()
        return _line(event) if isinstance(event, yaml.DocumentStartEvent) else 0

    def document(self) -> Node:
        """Consume the events of the next document, and return its root."""
        self._anchors.clear()
        self._parser.get_event()  # DocumentStartEvent
        root = self._tree()
        self._parser.get_event()  # DocumentEndEvent
        return root

    def _tree(self) -> Node:
        # Two stacks: the start event of each open collection, and its children so far.
        open_starts: list[yaml.CollectionStartEvent] = []
        open_children: list[list[tuple[Node, Size]]] = [[]]
        while True:
            event = self._parser.get_event()
            line = _line(event)
            if isinstance(event, yaml.CollectionStartEvent):
                self._budget.spend_yaml(Size(depth=len(open_starts) + 1), line)
                if event.anchor:
                    self._anchors[event.anchor] = None  # Not complete yet; see `_alias`.
                open_starts.append(event)
                open_children.append([])
                continue
            if isinstance(event, yaml.CollectionEndEvent):
                start = open_starts.pop()
                children = open_children.pop()
                anchor = start.anchor
                node = self._collection(start, [child for child, _ in children])
                size = _total([size for _, size in children])
            elif isinstance(event, yaml.AliasEvent):
                anchor = None
                node, size = self._alias(event)
                self._budget.spend_yaml(size._replace(depth=len(open_starts) + size.depth), line)
            else:
                anchor = event.anchor
                node = self._scalar(event)
                size = Size(characters=len(event.value), lines=event.value.count("\n"))
                # Characters count against the budget only when an alias repeats them.
                self._budget.spend_yaml(Size(), line)
            if anchor:
                self._anchors[anchor] = node, size
            open_children[-1].append((node, size))
            if not open_starts:
                return node

    def _scalar(self, event: yaml.ScalarEvent) -> Scalar:
        plain = not event.style
        return Scalar(_line(event), event.value, plain, tag=_tag(event), source=self._source)

    def _collection(self, start: yaml.CollectionStartEvent, parts: list[Node]) -> Node:
        line = _line(start)
        if isinstance(start, yaml.SequenceStartEvent):
            return Sequence(line, tuple(parts), tag=_tag(start), source=self._source)
        entries = self._entries(_pairs(parts))
        return Mapping(line, entries, tag=_tag(start), source=self._source)

    def _entries(self, pairs: Iterator[tuple[Scalar, Node]]) -> tuple[Entry, ...]:
        return tuple(Entry(key.line, key.text, value) for key, value in pairs)

    def _alias(self, event: yaml.AliasEvent) -> tuple[Node, Size]:
        if event.anchor not in self._anchors:
            raise YamlError(
                _line(event),
                f"Unknown anchor '{event.anchor}' referenced",
                "quote a value that begins with *",
            )
        anchored = self._anchors[event.anchor]
        if anchored is None:
            raise YamlError(_line(event), f"anchor '{event.anchor}' value contains itself")
        return anchored


class _ExpandingBuilder(_Builder):
    """Also expands merge keys, and decodes `!!binary`. A scalar with a tag is not plain."""

    def _scalar(self, event: yaml.ScalarEvent) -> Scalar:
        line = _line(event)
        if event.tag != _BINARY:
            plain = not event.style and event.tag in (None, "!")
            return Scalar(line, event.value, plain, tag=_tag(event))
        encoded = event.value.encode().translate(None, _WHITESPACE)
        try:
            data = binascii.a2b_base64(encoded, strict_mode=True)
        except ValueError as error:
            raise YamlError(line, "!!binary value contains invalid base64 data") from error
        return Scalar(line, data.decode("utf-8", "replace"), plain=False, data=data)

    def _entries(self, pairs: Iterator[tuple[Scalar, Node]]) -> tuple[Entry, ...]:
        entries: list[Entry] = []
        merged: list[tuple[int, Entry]] = []
        for key, value in pairs:
            if key.text == "<<" and key.plain:
                merged += [(len(entries), entry) for entry in _merged(value)]
            else:
                entries.append(Entry(key.line, key.text, value))
        return _with_merged(entries, merged)


def _total(sizes: list[Size]) -> Size:
    """Return the size of a collection whose children have the given sizes."""
    # The extra `Size()` counts the collection itself as one value.
    values, characters, lines, depths = zip(Size(), *sizes, strict=True)
    return Size(sum(values), sum(characters), sum(lines), max(depths) + 1)


def _line(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 1


def _tag(event: yaml.ScalarEvent | yaml.CollectionStartEvent) -> str:
    return "" if event.tag in _KNOWN_TAGS else str(event.tag)


def _pairs(parts: list[Node]) -> Iterator[tuple[Scalar, Node]]:
    """Yield the keys and values of a mapping, whose nodes alternate between the two."""
    for key, value in zip(parts[::2], parts[1::2], strict=True):
        if not isinstance(key, Scalar):
            hint = "a template placeholder was not filled in, or a value needs quotes"
            raise YamlError(key.line, "invalid map key", hint)
        yield key, value


def _merged(value: Node) -> Iterator[Entry]:
    """Yield the entries of a merge key (`<<`). Earlier mappings take precedence."""
    for mapping in value.items if isinstance(value, Sequence) else (value,):
        if not isinstance(mapping, Mapping):
            raise YamlError(
                value.line,
                "map merge requires map or sequence of maps as the value",
                "want <<: *name",
            )
        yield from mapping.entries


def _with_merged(entries: list[Entry], merged: list[tuple[int, Entry]]) -> tuple[Entry, ...]:
    """Insert merged entries at the position of their `<<`, unless the mapping defines the key.

    Each of `merged` comes with that position, as an index into `entries`.
    """
    known = {entry.key for entry in entries}
    result = []
    start = 0
    for position, entry in merged:
        if entry.key not in known:
            known.add(entry.key)
            result += [*entries[start:position], entry]
            start = position
    return (*result, *entries[start:])


@contextmanager
def _explained(text: str) -> Iterator[None]:
    """Convert the errors that PyYAML raises about `text`."""
    try:
        yield
    except yaml.MarkedYAMLError as error:
        raise _convert_error(error, text) from error
    except yaml.reader.ReaderError as error:
        raise _unreadable(error, text) from error


def _convert_error(error: yaml.MarkedYAMLError, text: str) -> YamlError:
    """Convert a PyYAML error to a `YamlError` that points to the line to fix.

    The parser notices a key without a colon only at the next token, which may be past the last
    line.
    """
    problem = _QUOTED_CHARACTER.sub("found character that", error.problem or "cannot be read")
    mark = error.problem_mark or error.context_mark
    if error.context == "while scanning a simple key":
        mark = error.context_mark
    line = min(mark.line if mark else 0, text.count("\n")) + 1
    start = 0
    for _ in range(line - 1):  # splitting the text would copy all of it
        start = text.index("\n", start) + 1
    excerpt = text[start : start + _PLACEHOLDER_RANGE].partition("\n")[0]
    if "'\\t'" in str(error.problem):
        return YamlError(line, problem, _TAB)
    return YamlError(line, problem, _cause(excerpt))


def _cause(line: str) -> str:
    """Return the most likely cause of a syntax error in `line`, or ""."""
    indentation = line[: len(line) - len(line.lstrip())]
    if "\t" in indentation or re.match(r" *-\t", line):
        return _TAB
    if found := placeholder(line):
        return f"{found} was not filled in, or needs quotes"
    if re.search(r"[:-]\s+[%@`]", line):
        return "a value that begins with this character needs quotes"
    return ""


def _unreadable(error: yaml.reader.ReaderError, text: str) -> YamlError:
    """Return the error for a character that YAML does not allow."""
    character = error.character if isinstance(error.character, int) else ord(error.character)
    before = text.partition(chr(character))[0]
    return YamlError(
        before.count("\n") + 1, "control characters are not allowed", f"remove U+{character:04X}"
    )

"""A YAML parser that records the line of every node.

Scalars are not resolved: `off`, `0644` and `1.10` remain strings, and the caller converts them
according to its schema. Only `!!binary` is decoded. Aliases and merge keys (`<<`) are expanded.
Duplicate keys are preserved, because the config formats treat them differently.

Errors use libyaml's familiar wording, followed by the likely cause if it is a common one. An alias
counts against the limits as a copy of its value.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import yaml

from services.config.encodings import from_base64
from services.config.limits import MAX_BYTES, MAX_DEPTH, Budget, LimitError
from services.lib.errors import StrakeError
from services.lib.text.sizes import mebibytes

_Loader = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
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
_PLACEHOLDER_RANGE = 4096
_QUOTED_CHARACTER = re.compile(r"found character '.*' that")


class YamlError(StrakeError):
    """Invalid YAML. `message` is the reason without a position, and `line` is 1-based."""

    def __init__(self, line: int, message: str, hint: str = "") -> None:
        super().__init__(message, hint)
        self.line = line


@dataclass(frozen=True, slots=True)
class Scalar:
    """An unresolved scalar, which the caller converts to a string, number or boolean."""

    line: int
    text: str
    plain: bool = True
    """Whether the scalar is unquoted. Only then can `off` be a boolean, or an empty value null."""
    data: bytes | None = None
    """The decoded content of a `!!binary` scalar."""
    tag: str = ""
    """A tag of another tool, such as `!Ref` or `!vault`. The text is then not the real value."""

    @property
    def null(self) -> bool:
        """Whether the scalar is YAML's null."""
        return self.plain and self.text in _NULL

    @property
    def content(self) -> bytes:
        """The value as bytes, for use as file content."""
        return self.text.encode() if self.data is None else self.data


@dataclass(frozen=True, slots=True)
class Sequence:
    """A YAML sequence."""

    line: int
    items: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Entry:
    """A key-value pair of a mapping. `line` is the line of the key."""

    line: int
    key: str
    value: Node


@dataclass(frozen=True, slots=True)
class Mapping:
    """A YAML mapping, with its entries in document order."""

    line: int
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
        YamlError: the text is not valid YAML, or exceeds a limit and no `budget` was given.
        LimitError: the text exceeds `budget`.
    """
    if len(text) > MAX_BYTES:
        raise YamlError(1, f"longer than {mebibytes(MAX_BYTES)}")
    try:
        return _Builder(text, budget or Budget()).document()
    except LimitError as error:
        if budget:
            raise
        raise YamlError(error.line, error.message) from error
    except yaml.MarkedYAMLError as error:
        raise _convert_error(error, text) from error
    except yaml.reader.ReaderError as error:
        raise _unreadable(error, text) from error


class _Size(NamedTuple):
    """The size of a node with its aliases expanded."""

    values: int = 1
    characters: int = 0
    lines: int = 0
    depth: int = 0


class _Reader:
    """Hands a text to the parser in pieces. Given the whole text, the parser would copy it."""

    def __init__(self, text: str) -> None:
        self._text, self._offset = text, 0

    def read(self, size: int = 1 << 16, /) -> str:
        self._offset += size
        return self._text[self._offset - size : self._offset]


class _Builder:
    """Builds nodes from parser events. It is iterative, because the input controls the depth."""

    def __init__(self, text: str, budget: Budget) -> None:
        self._parser = _Loader(_Reader(text))
        self._budget = budget
        self._anchors: dict[str, tuple[Node, _Size] | None] = {}

    def document(self) -> Document:
        root: Node = Scalar(1, "")
        while self._parser.check_event():
            event = self._parser.get_event()
            if isinstance(event, yaml.DocumentStartEvent):
                root = self._tree()
                self._parser.get_event()  # DocumentEndEvent
                break
        following = 0
        if self._parser.check_event(yaml.DocumentStartEvent):
            following = _line(self._parser.get_event())
        return Document(root, following)

    def _tree(self) -> Node:
        """Consume the events of one node and return the node."""
        starts: list[yaml.CollectionStartEvent] = []
        parts: list[list[tuple[Node, _Size]]] = [[]]
        while True:
            event = self._parser.get_event()
            line = _line(event)
            if isinstance(event, yaml.CollectionStartEvent):
                self._spend(_Size(depth=1), len(starts), line)
                if event.anchor:
                    self._anchors[event.anchor] = None
                starts.append(event)
                parts.append([])
                continue
            if isinstance(event, yaml.CollectionEndEvent):
                start, children = starts.pop(), parts.pop()
                node = _collection(start, [child for child, _ in children])
                anchor, size = start.anchor, _total([size for _, size in children])
            elif isinstance(event, yaml.AliasEvent):
                anchor, (node, size) = None, self._alias(event)
                self._spend(size, len(starts), line)
            else:
                node = _scalar(event)
                anchor, size = event.anchor, _Size(1, len(event.value), event.value.count("\n"))
                self._budget.values.spend(1, line)
            if anchor:
                self._anchors[anchor] = node, size
            parts[-1].append((node, size))
            if not starts:
                return node

    def _spend(self, size: _Size, depth: int, line: int) -> None:
        if depth + size.depth > MAX_DEPTH:
            raise LimitError(f"nested deeper than {MAX_DEPTH} levels", line)
        self._budget.values.spend(size.values, line)
        self._budget.content.spend(size.characters, line)
        self._budget.lines.spend(size.lines, line)

    def _alias(self, event: yaml.AliasEvent) -> tuple[Node, _Size]:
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


def _total(sizes: list[_Size]) -> _Size:
    """Return the size of a collection whose children have the given sizes."""
    values, characters, lines, depths = zip(_Size(), *sizes, strict=True)
    return _Size(sum(values), sum(characters), sum(lines), max(depths) + 1)


def _line(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 1


def _scalar(event: yaml.ScalarEvent) -> Scalar:
    line = _line(event)
    if event.tag != _BINARY:
        plain = not event.style and event.tag in (None, "!")
        return Scalar(
            line, event.value, plain, tag="" if event.tag in _KNOWN_TAGS else str(event.tag)
        )
    try:
        data = from_base64(event.value.encode())
    except ValueError as error:
        raise YamlError(line, "!!binary value contains invalid base64 data") from error
    return Scalar(line, data.decode("utf-8", "replace"), plain=False, data=data)


def _collection(start: yaml.Event, parts: list[Node]) -> Node:
    line = _line(start)
    if isinstance(start, yaml.SequenceStartEvent):
        return Sequence(line, tuple(parts))
    entries: list[Entry] = []
    merged: list[tuple[int, Entry]] = []
    for key, value in zip(parts[::2], parts[1::2], strict=True):
        if not isinstance(key, Scalar):
            raise YamlError(key.line, "invalid map key", _UNFILLED)
        if key.text == "<<" and key.plain:
            merged += [(len(entries), entry) for entry in _merged(value)]
        else:
            entries.append(Entry(key.line, key.text, value))
    return Mapping(line, _with_merged(entries, merged))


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
    """Insert merged entries at the position of their `<<`, unless the mapping defines the key."""
    known = {entry.key for entry in entries}
    result, start = [], 0
    for position, entry in merged:
        if entry.key not in known:
            known.add(entry.key)
            result += [*entries[start:position], entry]
            start = position
    return (*result, *entries[start:])


_UNFILLED = "a template placeholder was not filled in, or a value needs quotes"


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
    return YamlError(line, problem, _cause(excerpt))


def _cause(line: str) -> str:
    """Return the most likely cause of a syntax error in `line`, or ""."""
    if "\t" in line[: len(line) - len(line.lstrip())] or re.match(r" *-\t", line):
        return "found a tab: indent with spaces"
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

"""Parse unit files and drop-ins, as systemd.syntax(7) describes them.

The parser reports malformed lines as entries, so each caller can word its own error.

fleet has a second parser, `services.fleet.unit`, because a unit's hash depends on fleet 1.0's
different rules for comments and line continuation.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple


class Kind(Enum):
    """The kind of a logical line."""

    SECTION = auto()
    ASSIGNMENT = auto()
    BAD_SECTION = auto()
    """The line starts with `[` and does not end with `]`."""
    BAD_ASSIGNMENT = auto()
    """The line has no `=`."""


class UnitFileLine(NamedTuple):
    """A logical line: continuation lines are joined, and surrounding whitespace is removed."""

    kind: Kind
    line_number: int
    """The number of the first physical line, counted from 1."""
    line: str
    section: str
    """The current section, without brackets. It is empty before the first section header."""
    key: str = ""
    value: str = ""


def entries(contents: str) -> Iterator[UnitFileLine]:
    """Yield the logical lines of a unit file, without comments and empty lines."""
    section = ""
    for line_number, line in _logical_lines(contents):
        key, equals, value = line.partition("=")
        if line.startswith("["):
            section = line.strip("[]")
            kind = Kind.SECTION if line.endswith("]") else Kind.BAD_SECTION
            yield UnitFileLine(kind, line_number, line, section)
        elif equals:
            yield UnitFileLine(
                Kind.ASSIGNMENT, line_number, line, section, key.strip(), value.strip()
            )
        else:
            yield UnitFileLine(Kind.BAD_ASSIGNMENT, line_number, line, section)


def settings(contents: str) -> dict[str, dict[str, str]]:
    """Return the settings by section and key. If a key is repeated, the last value wins."""
    sections: dict[str, dict[str, str]] = {}
    for entry in entries(contents):
        if entry.section:
            section = sections.setdefault(entry.section, {})
            if entry.kind is Kind.ASSIGNMENT:
                section[entry.key] = entry.value
    return sections


def _logical_lines(contents: str) -> Iterator[tuple[int, str]]:
    first_number = 0
    pending = ""
    for line_number, physical in enumerate(contents.splitlines(), 1):
        line = physical.strip()
        if line.startswith(("#", ";")) or not (line or pending):
            continue
        first_number = first_number or line_number
        if line.endswith("\\"):
            pending += f"{line[:-1].rstrip()} "
            continue
        if joined := (pending + line).strip():
            yield first_number, joined
        first_number = 0
        pending = ""
    if pending.strip():
        yield first_number, pending.strip()

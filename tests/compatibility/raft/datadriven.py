"""Parser for the datadriven file format of recorded traces.

    # comment
    command arg key=value key=(value, value)
    input lines, if any
    ----
    expected output, up to the next blank line

Expected output that contains blank lines is enclosed in doubled `----` lines. A backslash at the
end of a command line continues the command on the next line.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

_FENCE = "----"
_ARGUMENT = re.compile(r"([^\s=]+)(?:=(\([^)]*\)|\S*))?")


@dataclass(frozen=True, slots=True)
class Argument:
    """A command argument: either a bare word, or a key with values."""

    key: str
    values: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Case:
    """A test case: a command, its input and its expected output. `line` is 1-based."""

    line: int
    command: str
    arguments: tuple[Argument, ...]
    input: str
    expected: str

    @property
    def words(self) -> tuple[str, ...]:
        """The positional arguments, which have no values."""
        return tuple(arg.key for arg in self.arguments if not arg.values)

    @property
    def options(self) -> dict[str, tuple[str, ...]]:
        """The `key=value` arguments."""
        return {arg.key: arg.values for arg in self.arguments if arg.values}

    def option(self, key: str, default: str = "") -> str:
        """Return the first value of `key`, or `default` if the key is absent."""
        return self.options.get(key, (default,))[0]


def parse(text: str) -> Iterator[Case]:
    """Yield the test cases of a trace in order. Raises ValueError if a command has no `----`."""
    lines = text.splitlines()
    at = 0
    while at < len(lines):
        line = lines[at].strip()
        if not line or line.startswith("#"):
            at += 1
            continue
        start = at
        while line.endswith("\\"):
            at += 1
            line = line[:-1] + " " + lines[at].strip()
        fence = _find(lines, _FENCE, at + 1, start)
        body, end = _expected(lines, fence + 1, start)
        command, arguments = _directive(line)
        given = "\n".join(lines[at + 1 : fence])
        yield Case(start + 1, command, arguments, given, body)
        at = end


def _find(lines: list[str], marker: str, start: int, case: int) -> int:
    try:
        return lines.index(marker, start)
    except ValueError:
        raise ValueError(f"line {case + 1}: no {marker} after the command") from None


def _expected(lines: list[str], start: int, case: int) -> tuple[str, int]:
    if start < len(lines) and lines[start] == _FENCE:
        end = _find(lines, _FENCE, start + 1, case)
        while lines[end + 1 : end + 2] != [_FENCE]:
            end = _find(lines, _FENCE, end + 1, case)
        return "\n".join(lines[start + 1 : end]), end + 2
    end = start
    while end < len(lines) and lines[end].strip():
        end += 1
    return "\n".join(lines[start:end]), end


def _directive(line: str) -> tuple[str, tuple[Argument, ...]]:
    command, *rest = line.split(None, 1)
    arguments = []
    for match in _ARGUMENT.finditer(rest[0] if rest else ""):
        key = match.group(1)
        value = match.group(2)
        values = () if value is None else tuple(re.split(r"[,\s]+", value.strip("()").strip()))
        arguments.append(Argument(key, values))
    return command, tuple(arguments)

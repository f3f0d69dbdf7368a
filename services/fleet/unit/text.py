"""The unit file parser and serializer, byte-compatible with fleet 1.0 so that unit hashes match.

A unit's hash is the SHA-1 of its normalized form. That form has no comments, merges repeated
sections, and has blank lines only between sections. Values keep their line continuations, but lose
leading and trailing whitespace.

systemd reads comments differently from fleet 1.0, and it allows longer lines. A user's file is
therefore read with `source=True`, which follows systemd and yields options that every version of
fleet parses alike.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from services.fleet.model import Option
from services.fleet.unit.errors import UnitError
from services.lib.text import textfile
from services.lib.text.sizes import mebibytes

MAX_LINE_BYTES = 2047
"""The limit of older systemd versions, which silently truncated longer lines."""
MAX_FILE_BYTES = 1 << 20
"""Keeps a unit below etcd's request size limit of 1.5 MB."""

_WHITESPACE = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)
"""Unicode whitespace. A plain `str.strip()` would also remove some control characters."""
_SECTION = re.compile(r"\[([^\]]*)\](.*)", re.DOTALL)
_FOLDABLE = re.compile(r"(?<=[^\s\\]) (?=[^\s#;])")
"""A single space that does not follow a backslash, and after which no comment would begin."""
_FOLD_AFTER = 100
"""A line that is too long is split into parts of at least this many characters."""


def parse(text: str) -> tuple[Option, ...]:
    """Parse a unit file into its options, in file order. Raises UnitError."""
    return tuple(option for _, option in scan(text))


def dump(options: Iterable[Option]) -> str:
    """Serialize options as a normalized unit file."""
    sections: dict[str, list[str]] = {}
    for option in options:
        lines = sections.setdefault(option.section, [f"[{option.section}]\n"])
        lines.append(f"{option.name}={option.value}\n")
    return "\n".join("".join(lines) for lines in sections.values())


def joined(value: str) -> str:
    """Return a value as systemd sees it: on one line, and without comment lines."""
    first, *others = value.split("\n")
    if not others:
        return value
    lines = (first, *(line for line in others if not _is_comment(line)))
    return " ".join(line.removesuffix("\\") for line in lines).strip()


def scan(text: str, source: bool = False) -> Iterator[tuple[int, Option]]:
    """Yield each option with the number of its first line. Raises UnitError."""
    if len(text.encode("utf-8", "surrogatepass")) > MAX_FILE_BYTES:
        raise UnitError(
            f"the unit file is larger than {mebibytes(MAX_FILE_BYTES)}",
            "move data to separate files",
        )
    lines = _Lines(textfile.normalize(text), source)
    section = None
    while (line := lines.next()) is not None:
        line = line.lstrip(_WHITESPACE)
        if not line:
            continue
        if line[0] in "#;":
            lines.skip_comment(line)
        elif line[0] == "[":
            section = _section(line, lines.number)
        elif section is None:
            raise UnitError(
                f"{_excerpt(line)} appears before the first section",
                "begin with a section such as [Unit] or [Service]",
                lines.number,
            )
        else:
            number = lines.number
            name, first = _split_option(line, number)
            yield number, Option(section, name, lines.value(first))


def _split_option(line: str, number: int) -> tuple[str, str]:
    """Return an option's name, and the first line of its value."""
    name, equals, first = line.partition("=")
    if not equals or not name.strip(_WHITESPACE):
        raise UnitError(
            f"{_excerpt(line)} is not a valid option",
            "write NAME=VALUE, continue a line with \\, or start a comment with #",
            number,
        )
    return name.strip(_WHITESPACE), first


def _section(line: str, number: int) -> str:
    match = _SECTION.fullmatch(line)
    if match is None:
        raise UnitError(
            f"{_excerpt(line)} is an unterminated section header", "add the closing ]", number
        )
    name: str = match[1]
    rest = match[2]
    if rest.strip(_WHITESPACE):
        raise UnitError(
            f"{_excerpt(rest)} follows the section header [{name}]",
            "move it to a separate line",
            number,
        )
    return name


def _is_comment(line: str) -> bool:
    return line.lstrip(_WHITESPACE).startswith(("#", ";"))


def _fits(line: str) -> bool:
    # A character has at most 4 bytes, so a short line need not be encoded.
    return (
        len(line) <= MAX_LINE_BYTES // 4 or len(line.encode("utf-8", "replace")) <= MAX_LINE_BYTES
    )


def _fold(line: str) -> Iterator[str]:
    """Split a long line at spaces. systemd turns each added line continuation back into a space."""
    if _fits(line):
        yield line
        return
    start = 0
    value_start = line.find("=") + 1
    for space in _FOLDABLE.finditer(line, value_start + 1):
        if space.start() - start > _FOLD_AFTER:
            yield f"{line[start : space.start()]}\\"
            start = space.end()
    yield line[start:]


def _excerpt(text: str) -> str:
    text = text.strip(_WHITESPACE)
    return repr(text if len(text) <= 40 else f"{text[:40]}…")


class _Lines:
    """A line reader that handles backslash continuations. `number` is the current line number."""

    def __init__(self, text: str, source: bool) -> None:
        self._lines = text.removesuffix("\n").split("\n")
        self._source = source
        self.number = 0

    def next(self) -> str | None:
        """Return the next line, or None at the end. Raises UnitError if the line is too long.

        With `source`, a long line is first split into continuation lines that fleet 1.0 accepts.
        They are returned together, with their backslashes and newlines.
        """
        if self.number == len(self._lines):
            return None
        line = self._lines[self.number]
        self.number += 1
        if self._source and _is_comment(line):
            return line if _fits(line) else "#"  # A comment may have any length.
        parts = list(_fold(line)) if self._source else [line]
        if not all(map(_fits, parts)):
            raise UnitError(
                f"line too long (max {MAX_LINE_BYTES + 1} bytes)",
                "split the line with a trailing \\, or move the long word to a file",
                self.number,
            )
        return "\n".join(parts)

    def skip_comment(self, line: str | None) -> None:
        """Skip the continuation lines of a comment. For systemd, a comment has none."""
        while not self._source and line is not None and line.removesuffix(" ").endswith("\\"):
            line = self.next()

    def value(self, line: str | None) -> str:
        """Return the value that starts with `line`, including its continuation lines."""
        value = ""
        while line is not None and line.strip(_WHITESPACE):
            value += line
            if not line.endswith("\\"):
                return value.strip(_WHITESPACE)
            value += "\n"
            line = self.next()
            # systemd skips a comment inside a value, so with `source` it is dropped. One that ends
            # in a backslash stays, because it is part of fleet 1.0's hash.
            while self._source and line and _is_comment(line) and not line.endswith("\\"):
                line = self.next()
        # A blank line, or the end of the file, has ended the value. If it ends in a backslash, it
        # keeps its newline, so that it does not swallow the next option once it is serialized.
        final_newline = "\n" if value.endswith("\n") else ""
        return value.strip(_WHITESPACE) + final_newline


def quoted(argument: str) -> str:
    """Quote one argument for a systemd `ExecStart=` line."""
    argument = argument.replace("%", "%%").replace("$", "$$")
    if re.fullmatch(r"[\w@+=:,./-]+", argument, re.ASCII):
        return argument
    escaped = argument.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'

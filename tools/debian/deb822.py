"""The deb822(5) format of Debian's indices: stanzas of `Field: value` lines.

Field names are case-insensitive and are returned in lowercase. Values keep their line breaks. The
leading space of a continuation line is removed, and a lone `.` becomes an empty line.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from tools.debian.errors import DebianError

Stanza = Mapping[str, str]


class Deb822Error(DebianError):
    """A stanza is not valid deb822."""


def parse(text: str) -> dict[str, str]:
    """Parse one stanza.

    Raises:
        Deb822Error: a line is not a field, continuation or comment, or a field is duplicated.
    """
    fields: dict[str, list[str]] = {}
    current: list[str] | None = None
    for line in text.split("\n"):
        if line.startswith("#") or not line:
            continue
        if line[0] in " \t":
            if current is None:
                raise Deb822Error(f"continuation line before any field: {line.strip()!r}")
            current.append("" if line[1:] == "." else line[1:])
            continue
        name, colon, value = line.partition(":")
        key = name.lower()
        if not colon or not name or " " in name:
            raise Deb822Error(f"not a field: {line!r}")
        if key in fields:
            raise Deb822Error(f"duplicate field {name}")
        current = fields[key] = [value.strip()]
    return {key: "\n".join(lines) for key, lines in fields.items()}


def stanzas(text: str) -> Iterator[dict[str, str]]:
    """Parse every stanza of a file. Raises Deb822Error."""
    for block in blocks(text):
        yield parse(block)


def blocks(text: str) -> Iterator[str]:
    """Yield the text of each stanza without parsing it, which is faster for large indices."""
    has_plain_separators = "\r" not in text and "\n \n" not in text and "\n\t\n" not in text
    if has_plain_separators:
        yield from (block for block in text.split("\n\n") if _has_field(block))
        return
    lines: list[str] = []
    for line in (*text.replace("\r\n", "\n").split("\n"), ""):
        if line.strip():
            lines.append(line)
            continue
        if _has_field(block := "\n".join(lines)):
            yield block
        lines = []


def dump(fields: Mapping[str, str]) -> str:
    """Serialize fields as a stanza. This is the inverse of `parse`."""
    lines = []
    for name, value in fields.items():
        first, *rest = value.split("\n")
        lines.append(f"{name}: {first}".rstrip())
        lines += [f" {line}" if line else " ." for line in rest]
    return "\n".join(lines) + "\n"


def _has_field(block: str) -> bool:
    return any(line and not line.startswith("#") for line in block.split("\n"))

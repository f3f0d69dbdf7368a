"""The layout of help texts: sections with a title, and lists of commands and flags."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Mapping

from services.lib.cli.flags import Flag
from services.lib.cli.table import table_lines

_GAP = 2
_MIN_TEXT_WIDTH = 20


def sections(parts: Mapping[str, str | Iterable[str]], indent: str = "  ") -> str:
    """Return `TITLE:` and the indented lines of each part that has any, without a final newline."""
    bodies = {
        title: body.splitlines() if isinstance(body, str) else list(body)
        for title, body in parts.items()
    }
    return "\n\n".join(
        "\n".join([f"{title}:", *(indent + line if line else "" for line in lines)])
        for title, lines in bodies.items()
        if lines
    )


def columns(rows: Iterable[tuple[str, str]], width: int = 0) -> list[str]:
    """Align names and their descriptions. With a `width`, longer descriptions are wrapped."""
    pairs = list(rows)
    if not (width and pairs):
        return table_lines(pairs)
    name_width = max(len(name) for name, _ in pairs)
    text_width = max(width - name_width - _GAP, _MIN_TEXT_WIDTH)
    return table_lines(
        (name if index == 0 else "", line)
        for name, text in pairs
        for index, line in enumerate(textwrap.wrap(text, text_width) or [""])
    )


def flag_lines(flags: Iterable[Flag], width: int = 0) -> list[str]:
    """List the flags that have a help text, as `-s, --name=VALUE  Help (default: 1; $NAME)`."""
    return columns((_describe(flag) for flag in flags if flag.help), width)


def _describe(flag: Flag) -> tuple[str, str]:
    notes = []
    if flag.required:
        notes.append("required")
    if flag.repeated:
        notes.append("may be repeated")
    if flag.default:
        notes.append(f"default: {flag.default_text}")
    if flag.variable:
        notes.append(f"${flag.variable}")
    short = f"-{flag.short}, " if flag.short else ""
    syntax = f"{short}--{flag.name}{'=VALUE' if flag.takes_value else ''}"
    return syntax, f"{flag.help} ({'; '.join(notes)})" if notes else flag.help

"""Escaping of plain text for Markdown."""

import re
from collections.abc import Iterable

_SPECIAL = re.compile(r"[\\`*_<>\[\]&~#|$]")
_CODE = re.compile(r"(`[^`]+`)")


def escape(text: str) -> str:
    """Backslash-escape special characters, so that CommonMark renders the text literally."""
    return _SPECIAL.sub(r"\\\g<0>", text)


def escape_prose(text: str) -> str:
    """Escape text like `escape`, but keep code spans in backticks. Used for commit subjects."""
    # The pattern has a group, so the parts at odd indexes are the code spans.
    parts = enumerate(_CODE.split(text))
    return "".join(part if index % 2 else escape(part) for index, part in parts)


def sections_as_markdown(sections: Iterable[tuple[str, Iterable[str]]]) -> str:
    """Render each section, a title with lines of plain text, as a heading and a bullet list."""
    return "\n\n".join(
        "\n".join([f"## {title}", "", *(f"- {_list_item(line)}" for line in lines)])
        for title, lines in sections
    )


def _list_item(line: str) -> str:
    """Escape a line, but leave the arrow in `1.0 -> 1.1` readable: Markdown ignores its `>`."""
    return " -> ".join(map(escape_prose, line.split(" -> ")))

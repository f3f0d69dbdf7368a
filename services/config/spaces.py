"""Repairs the Unicode spaces that web pages and word processors put into a config.

Only spaces that belong to the syntax are replaced: indentation, and the space after a key or a
dash. The text of a value, such as the content of a file, stays as it is.
"""

from __future__ import annotations

import re

from services.config.limits import MAX_VALUES

_PLAIN = {0xA0: " ", 0x2007: " ", 0x202F: " ", 0x3000: "  ", 0x200B: "", 0xFEFF: ""}
"""The plain replacement for each odd space: three no-break, one wide, and two zero-width spaces."""
_ODD = "".join(map(chr, _PLAIN))
_BLANK = f"[ \t{_ODD}]"
_DOUBLE_QUOTED = r'"(?:[^"\\]++|\\.)*+"?'
_QUOTED = rf"{_DOUBLE_QUOTED}|'[^']*+'?"

_ANY = re.compile(f"[{_ODD}]")
_INDENT = re.compile(f"{_BLANK}*+")
_ODD_INDENT = re.compile(rf"^[ \t]*+[{_ODD}]", re.MULTILINE)
_LINE = re.compile(r"^.+", re.MULTILINE)
_SYNTAX = re.compile(
    rf"({_BLANK}*+(?:-(?:{_BLANK}++|$))*+)([\"']?[\w<./-]++[\"']?:(?:{_BLANK}++|$))?"
    rf"(?:[&!][^\s{_ODD}]*+{_BLANK}*+)*+"
)
"""The indentation with its dashes, the key, and the anchor or tag of a YAML line."""
# These two match either a quoted string, which stays as it is, or syntax to repair, in group 1.
_FLOW = re.compile(rf"{_QUOTED}|((?:^|[\[{{,]){_BLANK}*+(?:[\w-]++:{_BLANK}++)?)")
_JSON = re.compile(rf"{_DOUBLE_QUOTED}|([{_ODD}]++)")


def has_odd_spaces(text: str) -> bool:
    return not text.isascii() and _ANY.search(text) is not None


def odd_indentation(text: str) -> int:
    """Return the first line that is indented with a Unicode space, or 0."""
    match = _ODD_INDENT.search(text)
    return text.count("\n", 0, match.end()) + 1 if match else 0


def repair_json(text: str) -> tuple[str, int]:
    """Replace the spaces outside strings. Return the text and the first changed line, or 0."""
    repaired = _JSON.sub(_repair_group, text, count=4 * MAX_VALUES)
    return repaired, _first_difference(text, repaired)


def repair_yaml(text: str) -> tuple[str, int]:
    """Replace the spaces outside values. Return the text and the first changed line, or 0."""
    repaired = _LINE.sub(_YamlLines().repair, text)
    return repaired, _first_difference(text, repaired)


class _YamlLines:
    """Repairs YAML line by line, and tracks whether a line continues a value."""

    def __init__(self) -> None:
        self._parent: int | None = None
        """The column of the key or dash whose value the next lines may continue."""
        self._in_flow = False
        """That value is in flow style: it begins with `{` or `[`."""
        self._pasted = False
        """That line was indented with Unicode spaces, so the lines of its value are as well."""

    def repair(self, match: re.Match[str]) -> str:
        line = match[0]
        indent = _prefix(_INDENT, line)
        plain = indent.translate(_PLAIN)
        is_blank = indent == line
        if self._parent is not None and (len(plain) > self._parent or is_blank):
            # The line continues a value.
            if self._in_flow:
                return _FLOW.sub(_repair_group, line, count=MAX_VALUES)
            # If plain spaces alone indent it enough, any Unicode spaces after them are content.
            plain_spaces = len(line) - len(line.lstrip(" "))
            is_content = plain_spaces > self._parent and not self._pasted
            return line if is_content else plain + line[len(indent) :]
        return self._repair_first_line(line, indent)

    def _repair_first_line(self, line: str, indent: str) -> str:
        """Repair a line that continues no value, and note how the next lines may continue it."""
        plain = indent.translate(_PLAIN)
        syntax = _SYNTAX.match(line)
        assert syntax is not None
        value = line[syntax.end() :]
        self._in_flow = value.startswith(("{", "["))
        self._pasted = plain != indent
        indent_and_dashes, key = syntax.groups()
        # In `- a: b`, the value belongs to the key `a`. In `- b`, it belongs to the dash.
        column = len(indent_and_dashes.translate(_PLAIN)) if key else len(plain)
        self._parent = column if value and not value.startswith("#") else None
        if self._in_flow:
            value = _FLOW.sub(_repair_group, value, count=MAX_VALUES)
        return syntax[0].translate(_PLAIN) + value


def _prefix(pattern: re.Pattern[str], text: str) -> str:
    match = pattern.match(text)
    return match[0] if match else ""


def _repair_group(match: re.Match[str]) -> str:
    return match[1].translate(_PLAIN) if match[1] else match[0]


def _first_difference(before: str, after: str) -> int:
    if before == after:
        return 0
    pairs = zip(before.split("\n"), after.split("\n"), strict=True)
    return next(number for number, (old, new) in enumerate(pairs, 1) if old != new)

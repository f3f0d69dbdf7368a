"""Converts YAML to a tree of lists, dicts and scalars, and records the line of each value."""

from __future__ import annotations

import re
from typing import Any

from services.config.ignition.jsontext import replace_surrogates
from services.config.ignition.report import Path
from services.config.limits import Budget
from services.lib.text import yamltext

_NUMBER = re.compile(r"([-+]?)(0x[0-9a-fA-F]+|0o?[0-7]+|0b[01]+|[1-9]\d*|0)", re.ASCII)
_MAX_DIGITS = 40
_BOOLEANS = {
    **dict.fromkeys(
        ("true", "True", "TRUE", "yes", "Yes", "YES", "on", "On", "ON", "y", "Y"), True
    ),
    **dict.fromkeys(
        ("false", "False", "FALSE", "no", "No", "NO", "off", "Off", "OFF", "n", "N"), False
    ),
}


class Document:
    """A parsed YAML document.

    `tree` is its content. Scalars stay YAML nodes there, until `scalar` converts them to the type
    that the schema wants. `duplicates` lists the duplicate keys. `next_line` is the line on which a
    second document starts, or 0.
    """

    def __init__(self, text: str, budget: Budget) -> None:
        """Parse `text`. Raises yamltext.YamlError or LimitError."""
        self._lines: dict[Path, int] = {}
        self.duplicates: list[Path] = []
        parsed = yamltext.parse(text, budget)
        self.next_line = parsed.next_line
        self.tree = self._plain(parsed.root, ())
        budget.unknown_keys.spend(len(self.duplicates))

    def line(self, path: Path) -> int:
        """Return the line of the value at `path`, or of its nearest existing ancestor."""
        while path and path not in self._lines:
            path = path[:-1]
        return self._lines.get(path, 1)

    def _plain(self, node: yamltext.Node, path: Path) -> Any:
        self._lines.setdefault(path, node.line)
        if isinstance(node, yamltext.Sequence):
            return [self._plain(item, (*path, index)) for index, item in enumerate(node.items)]
        if isinstance(node, yamltext.Mapping):
            self.duplicates += [
                (*path, replace_surrogates(entry.key)) for entry, _ in node.duplicates()
            ]
            result = {}
            for entry in node.entries:
                key = replace_surrogates(entry.key)
                self._lines[*path, key] = entry.line
                result[key] = self._plain(entry.value, (*path, key))
            return result
        return None if node.null else node


def scalar(value: Any, kind: str) -> Any:
    """Convert a scalar to `kind` ("str", "int" or "bool"). Return None if that is not possible."""
    if not isinstance(value, yamltext.Scalar) or value.tag:
        return None
    if kind == "str" and value.data is not None:
        return value.data.decode("utf-8", "surrogateescape")
    if kind == "str":
        return replace_surrogates(value.text)
    if kind == "bool":
        return _BOOLEANS.get(value.text) if value.plain else None
    return parse_int(value.text) if value.plain else None


def parse_int(text: str) -> int | None:
    """Parse a YAML 1.1 integer, in which 0644 is octal. Return None if it is not an integer."""
    match = _NUMBER.fullmatch(text.replace("_", ""))
    if not match or len(text) > _MAX_DIGITS:
        return None
    sign, digits = match.groups()
    octal = digits.startswith("0") and digits.isdigit()
    return int(sign + digits, 8 if octal else 0)

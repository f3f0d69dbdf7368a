"""Reads the mappings of a network config, and names every key that has no effect.

A converter takes a value as text, and returns it as systemd-networkd spells it or raises
ValueError. Every value that reaches a networkd file has passed one, because networkd would ignore
an invalid value with only a line in its journal.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping

from services.config.sources.decoding import get_str

Converter = Callable[[str], str]
Table = Mapping[str, tuple[str, Converter]]
"""For each key of a config, the `Section.Key` of systemd and the converter of the value."""

_TRUE = ("true", "yes", "on", "y", "t", "1")
_FALSE = ("false", "no", "off", "n", "f", "0")


class Entry:
    """A mapping of a config at `path`. It remembers which of its keys have been read."""

    def __init__(self, value: object, path: str, notes: list[str]) -> None:
        self.path = path
        self._notes = notes
        self._values: dict[str, object] = value if isinstance(value, dict) else {}
        self._unread = dict.fromkeys(self._values)
        self._children: list[Entry] = []
        if value and not isinstance(value, dict):
            notes.append(f"{path} is ignored: it is not a mapping")

    def names(self) -> list[str]:
        """Return the keys, in the order of the config."""
        return list(self._values)

    def raw(self, key: str) -> object:
        """Return the value of `key` as parsed, or None."""
        self._unread.pop(key, None)
        return self._values.get(key)

    def text(self, *keys: str) -> str:
        """Return the first scalar value among alternative spellings of a key, or ""."""
        for key in keys:
            if isinstance(self.raw(key), list | dict):
                self.ignore(key, "it is not a single value")
        return next(filter(None, (get_str(self._values, key) for key in keys)), "")

    def get(self, key: str, convert: Converter) -> str:
        """Return the converted value of `key`, or "" if it is missing or invalid."""
        text = self.text(key)
        try:
            return convert(text) if text else ""
        except ValueError as error:
            self.ignore(key, str(error))
            return ""

    def require(self, key: str, convert: Converter) -> str:
        """Return the converted value of `key`. Raises ValueError if it is missing or invalid."""
        if not self.text(key):
            raise ValueError(f"{self.at(key)} is missing")
        try:
            return convert(self.text(key))
        except ValueError as error:
            raise ValueError(f"{self.at(key)}: {error}") from error

    def flag(self, key: str) -> bool | None:
        """Return a boolean, or None if it is missing or invalid."""
        return {"yes": True, "no": False}.get(self.get(key, boolean))

    def words(self, key: str, convert: Converter) -> tuple[str, ...]:
        """Return the valid items of a list, or of a string separated by spaces or commas."""
        value = self.raw(key)
        result = []
        for item in value if isinstance(value, list) else [value]:
            for text in ("" if item is None else str(item)).replace(",", " ").split():
                try:
                    result.append(convert(text))
                except ValueError as error:
                    self.note(f"an item of {self.at(key)} is ignored: {error}")
        return tuple(result)

    def options(self, table: Table) -> dict[str, str]:
        """Translate the keys that are in `table`."""
        values = ((name, self.get(key, convert)) for key, (name, convert) in table.items())
        return {name: value for name, value in values if value}

    def child(self, key: str) -> Entry:
        """Return the mapping at `key`, which is empty if it is missing."""
        return self.adopt(self.raw(key), self.at(key))

    def children(self, key: str) -> Iterator[Entry]:
        """Yield the mappings of the list at `key`."""
        value = self.raw(key)
        if value and not isinstance(value, list):
            self.ignore(key, "it is not a list")
        for index, item in enumerate(value if isinstance(value, list) else ()):
            yield self.adopt(item, f"{self.at(key)}[{index}]")

    def adopt(self, value: object, path: str) -> Entry:
        """Return an entry for a nested value, which `finish` will check too."""
        self._children.append(Entry(value, path, self._notes))
        return self._children[-1]

    def accept(self, *keys: str) -> None:
        """Mark keys as read, so that `finish` does not name them. Use it for keys such as an ID."""
        for key in keys:
            self.raw(key)

    def ignore(self, key: str, reason: str) -> None:
        """Name `key` in a note, if it has a value."""
        if self.raw(key) not in (None, "", [], {}):
            self.note(f"{self.at(key)} is ignored: {reason}")

    def skip(self, reason: str) -> None:
        """Name the whole entry in a note."""
        self._unread.clear()
        self.note(f"{self.path} is ignored: {reason}")

    def note(self, text: str) -> None:
        """Add a note for the user."""
        self._notes.append(text)

    def finish(self) -> None:
        """Name the keys of this entry and of nested entries that nothing has read."""
        for key in list(self._unread):
            self.ignore(key, "it is not supported")
        for child in self._children:
            child.finish()

    def at(self, key: str) -> str:
        """Return the path of `key`, for messages."""
        shown = key if key.isprintable() else repr(key)
        return f"{self.path}.{shown}" if self.path else shown


def boolean(text: str) -> str:
    """Convert any of YAML's booleans."""
    if text.lower() not in (*_TRUE, *_FALSE):
        raise ValueError(f"{text!r} is neither true nor false")
    return "yes" if text.lower() in _TRUE else "no"


def number(low: int = 0, high: int = 2**32 - 1) -> Converter:
    """Return a converter for decimal or hexadecimal integers in a range."""

    def convert(text: str) -> str:
        if re.fullmatch(r"[0-9]{1,10}|0x[0-9a-fA-F]{1,8}", text):
            value = int(text, 16 if "x" in text else 10)
            if low <= value <= high:
                return str(value)
        raise ValueError(f"{text!r} is not a number from {low} to {high}")

    return convert


def one_of(*names: str, numbered: bool = False) -> Converter:
    """Return a converter for keywords. With `numbered`, a keyword's index is accepted for it."""
    choices = {name: name for name in names}
    if numbered:
        choices |= {str(index): name for index, name in enumerate(names)}

    def convert(text: str) -> str:
        if text.lower() not in choices:
            raise ValueError(f"{text!r} is not one of {', '.join(names)}")
        return choices[text.lower()]

    return convert


def duration(unit: str) -> Converter:
    """Return a converter for times, whose unit is `unit` unless they end in "s" or "ms"."""

    def convert(text: str) -> str:
        match = re.fullmatch(r"([0-9]{1,10}(?:\.[0-9]+)?)(m?s)?", text)
        if not match:
            raise ValueError(f"{text!r} is not a time, such as 100ms or 2s")
        return match[1] + (match[2] or unit)

    return convert


def matching(pattern: str, what: str) -> Converter:
    """Return a converter for text that matches a regular expression. `what` describes it."""

    def convert(text: str) -> str:
        if not re.fullmatch(pattern, text, re.ASCII):
            raise ValueError(f"{text!r} is not {what}")
        return text

    return convert


def mac_address(text: str) -> str:
    """Convert an Ethernet address to lowercase with colons."""
    if not re.fullmatch(r"[0-9a-fA-F]{2}([:-][0-9a-fA-F]{2}){5}", text):
        raise ValueError(f"{text!r} is not a MAC address")
    return text.lower().replace("-", ":")


def routing_table(text: str) -> str:
    """Convert the number of a routing table, or the name of a built-in one."""
    return text if text in ("main", "local", "default") else number(1)(text)


interface_name = matching(r"(?!\d+$)\w[\w.-]{0,14}", "an interface name of at most 15 characters")
glob = matching(r"[\w.*?\[][\w.*?\[\]!-]*", "a name or a pattern")
domain = matching(r"~?[\w.-]+", "a domain name")
mtu = number(68, 65535)
metric = number()
vlan_id = number(0, 4094)

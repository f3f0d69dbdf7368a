"""Debian versions, `[epoch:]upstream[-revision]`, ordered as in Debian Policy 5.6.12.

Like dpkg, the comparison splits a version into alternating runs of non-digits and digits. Digits
compare numerically. Among non-digits, `~` sorts first, then the end of the run, then letters, then
all other characters.
"""

from __future__ import annotations

import functools
import re

_PARTS = re.compile(r"([^0-9]*)([0-9]*)")
_VALID = re.compile(r"(?:[0-9]+:[0-9A-Za-z.+:~-]+|[0-9A-Za-z.+~-]+)\Z")

_Run = tuple[tuple[int, ...], int]
"""The ranks of a run of non-digits, and the number that follows it."""
_END: _Run = ((0,), 0)
"""An empty run followed by 0, which is how dpkg treats the end of a version."""


@functools.total_ordering
class Version:
    """A Debian version. Equality follows dpkg, so `0:1.0-0` equals `1.0`."""

    __slots__ = ("_key", "text")

    def __init__(self, text: str) -> None:
        """Raises ValueError when `text` is not a version."""
        if not _VALID.match(text):
            raise ValueError(f"not a Debian version: {text!r}")
        self.text = text
        epoch, _, rest = text.partition(":") if ":" in text else ("", "", text)
        upstream, _, revision = rest.rpartition("-") if "-" in rest else (rest, "", "")
        self._key = (int(epoch or 0), _part_key(upstream), _part_key(revision))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Version) and self._key == other._key

    def __lt__(self, other: Version) -> bool:
        return self._key < other._key

    def __hash__(self) -> int:
        return hash(self._key)

    def __repr__(self) -> str:
        return f"Version({self.text!r})"


def compare(left: str, right: str) -> int:
    """Return -1, 0 or 1 if `left` is older than, equal to or newer than `right`."""
    a = Version(left)
    b = Version(right)
    return (a > b) - (a < b)


def _part_key(part: str) -> tuple[_Run, ...]:
    # Each run ends with rank 0, which sorts between `~` (-1) and letters. The key ends with an
    # empty run, so that "1" has an element to compare with the "~" of "1~". The empty runs that
    # `findall` leaves at the end are dropped, so that "" and "0" get the same key.
    runs = [(_order(text), int(digits or 0)) for text, digits in _PARTS.findall(part)]
    while len(runs) > 1 and runs[-1] == _END:
        runs.pop()
    return (*runs, _END)


def _order(text: str) -> tuple[int, ...]:
    return (*(_rank(char) for char in text), 0)


def _rank(char: str) -> int:
    if char == "~":
        return -1
    return ord(char) if char.isalpha() else ord(char) + 256

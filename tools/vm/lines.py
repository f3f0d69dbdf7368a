"""Split serial console output into timestamped lines, without doing any I/O.

ANSI escape sequences are removed, even if they span two reads. A prompt has no newline, so the
incomplete last line is available as `pending`.
"""

import re
from dataclasses import dataclass

_ESCAPE = re.compile(
    rb"\x1b\[[0-?]*[ -/]*[@-~]"  # CSI: colours, cursor, erase
    rb"|\x1b[\]P^_X][^\x07\x1b]*(?:\x07|\x1b\\)"  # OSC, DCS, …: window titles, markers
    rb"|\x1b[ -/]+[0-~]"  # character sets
    rb"|\x1b[0-OQ-WYZ\\`-~]"  # two-byte functions
)
_UNFINISHED = re.compile(
    rb"\x1b(?:\[[0-?]*[ -/]*|[\]P^_X][^\x07\x1b]*\x1b?|[ -/]*)\Z",
)
_CONTROL = re.compile(rb"[\x00-\x08\x0b-\x1f\x7f]")
MAX_LINE = 8192
"""Longer lines are split, which bounds the buffer if a guest never sends a newline."""


@dataclass(frozen=True, slots=True)
class Line:
    """One line of the console. `at` is in seconds since power-on."""

    at: float
    text: str

    def __str__(self) -> str:
        return f"{self.at:8.3f} {self.text}"


class LineSplitter:
    """An incremental line splitter. Each line gets the arrival time of its first byte."""

    def __init__(self) -> None:
        self._rest = b""
        self._line_time = 0.0

    @property
    def pending(self) -> str:
        """The text since the last newline, without escape sequences."""
        return _clean(_UNFINISHED.sub(b"", self._rest))

    def feed(self, data: bytes, now: float) -> list[Line]:
        """Add data that arrived at `now`, and return the non-blank lines that it completes."""
        if not self._rest:
            self._line_time = now
        *complete, rest = (self._rest + data).split(b"\n")
        lines = []
        for raw in complete:
            lines += self._stamp(raw)
            self._line_time = now
        while len(rest) > MAX_LINE:
            # A firmware screen has no newlines. Its words stay whole if it is split at an escape.
            escape = rest.rfind(b"\x1b[", 0, MAX_LINE)
            end = escape if escape > 0 else MAX_LINE
            lines += self._stamp(rest[:end])
            rest = rest[end:]
            self._line_time = now
        self._rest = rest
        return lines

    def close(self) -> list[Line]:
        """Flush and return the incomplete last line, if there is one."""
        rest, self._rest = self._rest, b""
        return self._stamp(rest)

    def _stamp(self, raw: bytes) -> list[Line]:
        text = _clean(raw)
        return [Line(self._line_time, text)] if text.strip() else []


def _clean(raw: bytes) -> str:
    return _CONTROL.sub(b"", _ESCAPE.sub(b"", raw)).decode("utf-8", "replace").rstrip()

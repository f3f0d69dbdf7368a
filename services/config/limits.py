"""The limits on a config's size, which count totals.

Compression, YAML aliases, MIME parts and referenced configs all let a small text describe a large
one. A `Budget` is shared by everything that one piece of user data expands to. The first limit that
is exceeded ends the parsing, so the user sees a single error.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, BinaryIO

from services.config.errors import ConfigError
from services.lib.text.sizes import mebibytes

if TYPE_CHECKING:
    from services.lib.text.yamltext import Size

MAX_BYTES = 64 << 20
"""Cloud user data is at most 256 KiB, but a config from a file or a URL can be larger."""
MAX_LINES = 1_000_000
MAX_VALUES = 100_000
MAX_DEPTH = 100
MAX_UNKNOWN_KEYS = 1000
MAX_REFERENCES = 200
MAX_DOWNLOAD_BYTES = 1 << 30
"""The size of all remote files together, after decompression."""

_FOUR_BYTE_LEADS = range(0xF0, 0xF5)
"""The first bytes of the characters beyond U+FFFF in UTF-8."""
_ESCAPE = re.compile(rb"\\(?:u(?!00)|U0000)")
"""An escaped character that may be beyond U+00FF."""
_WIDE_ESCAPE = re.compile(rb"\\(?:u[dD][89abAB]|U00(?!00))")
"""A character beyond U+FFFF, as JSON and YAML escape it."""


class LimitError(ConfigError):
    """A config exceeds a limit. `line` is 1-based."""

    def __init__(self, message: str, line: int = 1) -> None:
        super().__init__(message)
        self.line = line


class RemainingLimit:
    """What remains of one limit."""

    def __init__(self, limit: int, problem: str) -> None:
        self.remaining = limit
        self._problem = problem

    def spend(self, amount: int = 1, line: int = 1) -> None:
        """Count `amount` against the limit. Raises LimitError."""
        self.remaining -= amount
        if self.remaining < 0:
            raise LimitError(self._problem, line)


class Budget:
    """The allowances of one piece of user data."""

    def __init__(self) -> None:
        size = mebibytes(MAX_BYTES)
        self.text = RemainingLimit(
            MAX_BYTES, f"the config is longer than {size} in total, with its parts and references"
        )
        self.content = RemainingLimit(
            MAX_BYTES,
            f"the content is larger than {size} in total, after aliases are expanded and gzip is "
            "decompressed: download large files from a URL",
        )
        self.lines = RemainingLimit(
            MAX_LINES, f"the config has more than {MAX_LINES} lines in total"
        )
        self.values = RemainingLimit(
            MAX_VALUES, f"the config has more than {MAX_VALUES} values in total"
        )
        self.unknown_keys = RemainingLimit(
            MAX_UNKNOWN_KEYS,
            f"the config has more than {MAX_UNKNOWN_KEYS} unknown or duplicate keys",
        )
        self.references = RemainingLimit(
            MAX_REFERENCES, f"the config refers to more than {MAX_REFERENCES} other configs"
        )

    def spend_text(self, data: bytes, line: int = 1) -> None:
        """Count a document's bytes and lines, including escaped line breaks. Raises LimitError.

        The limit is on memory, so the bytes count two or four times if the text has wide
        characters. See `_character_width`.
        """
        self.text.spend(len(data), line)
        width = _character_width(data)
        if width > 1:
            self.text.remaining -= (width - 1) * len(data)
            if self.text.remaining < 0:
                kind = "an emoji or a similar character" if width == 4 else "non-ASCII characters"
                size = (MAX_BYTES // width) >> 20
                raise LimitError(
                    f"the config is longer than {size} MiB in total, the limit for text with "
                    f"{kind}: download large files from a URL",
                    line,
                )
        self.lines.spend(data.count(b"\n" if b"\n" in data else b"\r"), line)
        self.lines.spend(data.count(b"\\n") if b"\\" in data else 0, line)

    def spend_yaml(self, size: Size, line: int) -> None:
        """Count a YAML node. Raises LimitError."""
        if size.depth > MAX_DEPTH:
            raise LimitError(f"nested deeper than {MAX_DEPTH} levels", line)
        self.values.spend(size.values, line)
        self.content.spend(size.characters, line)
        self.lines.spend(size.lines, line)


def _character_width(data: bytes) -> int:
    """Return how many bytes of memory each character of a text may need.

    Python stores all characters of a string in the width of the widest one.
    """
    has_escapes = b"\\" in data
    if has_escapes and _WIDE_ESCAPE.search(data):
        return 4
    if data.isascii():
        return 2 if has_escapes and _ESCAPE.search(data) else 1
    return 4 if any(lead in data for lead in _FOUR_BYTE_LEADS) else 2


def read_bounded(file: BinaryIO) -> bytes:
    """Read a config, but only so much of an oversized one that parsing it exceeds the limit."""
    return file.read(MAX_BYTES + 1)

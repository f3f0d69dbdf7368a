"""Local config files, for the `config` commands. The server decodes and validates them."""

from __future__ import annotations

import codecs
import gzip
import io
import sys
import zlib

from services.fleet.client.errors import FleetError
from services.fleet.cluster.group_config.model import MAX_CONFIG_BYTES, too_large
from services.lib.text import textfile

_GZIP = b"\x1f\x8b"
_MAX_TEXT_BYTES = 64 << 20
_BYTE_ORDER_MARKS = {
    "utf-32": (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE),
    "utf-16": (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE),
}


def label(name: str) -> str:
    """Return what messages call a file."""
    return "standard input" if name == "-" else name


def read(name: str) -> bytes:
    """Read a file, or standard input for `-`. Raises FleetError."""
    try:
        if name == "-":
            data = sys.stdin.buffer.read(MAX_CONFIG_BYTES + 1)
        else:
            with open(name, "rb") as file:
                data = file.read(MAX_CONFIG_BYTES + 1)
    except OSError as error:
        raise FleetError(f"{label(name)}: cannot be read: {error.strerror}") from error
    if len(data) > MAX_CONFIG_BYTES:
        message, hint = too_large(count=1)
        raise FleetError(f"{label(name)}: {message}", hint)
    return data


def to_text(data: bytes) -> str:
    """Return a config for display, whatever its compression, encoding and line endings."""
    if data.startswith(_GZIP):
        try:
            data = gzip.GzipFile(fileobj=io.BytesIO(data)).read(_MAX_TEXT_BYTES)
        except (OSError, EOFError, zlib.error) as error:
            raise FleetError(f"the config cannot be decompressed: {error}") from error
    encoding = next(
        (name for name, marks in _BYTE_ORDER_MARKS.items() if data.startswith(marks)), ""
    )
    # UTF-16 without a byte order mark: one byte of the first, ASCII character is zero.
    if not encoding and b"\0" in data[:2]:
        encoding = "utf-16-le" if data[0] else "utf-16-be"
    return textfile.normalize(data.decode(encoding or "utf-8", "backslashreplace"))

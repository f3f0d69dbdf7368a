"""Read hand-edited UTF-8 text files.

A byte-order mark and CRLF or CR line endings are accepted. A file that is not UTF-8 raises a
one-line error with the position and, if it can be guessed, the intended character. A file of more
than `MAX_BYTES` raises an error too, and is not read to its end.
"""

from __future__ import annotations

import codecs
import re
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text.sizes import mebibytes

MAX_BYTES = 16 << 20

_OTHER_BOMS = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)
"""Byte-order marks of other encodings. Order matters: UTF-32 LE's starts with UTF-16 LE's."""

_LINE_END = re.compile(r"\r\n?")


class TextError(StrakeError):
    """A file is missing, unreadable, too large or not UTF-8 text."""


def read(
    path: Path, error: type[StrakeError] = TextError, missing: StrakeError | None = None
) -> str:
    """Return the contents of a text file, with line endings normalized to LF.

    Args:
        error: the exception class to raise if the file is unreadable, too large or not UTF-8.
        missing: an exception to raise instead if the file does not exist.
    """
    try:
        with path.open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as cause:
        # A dangling link is reported as unreadable, not as missing.
        if missing and isinstance(cause, FileNotFoundError) and not path.is_symlink():
            raise missing from cause
        reason = (cause.strerror or "input error").lower()
        raise error(f"{path}: cannot be read: {reason}") from cause
    if len(data) > MAX_BYTES:
        raise error(f"{path}: larger than {mebibytes(MAX_BYTES)}, the limit for a text file")
    return decode(data, str(path), error)


def decode(data: bytes, where: str, error: type[StrakeError] = TextError) -> str:
    """Decode and normalize a file's contents. Raises `error`, with `where` as the file name."""
    for bom, encoding in _OTHER_BOMS:
        if data.startswith(bom):
            raise error(f"{where}: {encoding}, not UTF-8 (at line 1, column 1): save it as UTF-8")
    if b"\0" in data:
        position = _position(data[: data.index(b"\0")])
        raise error(f"{where}: UTF-16 or binary data, not UTF-8 ({position}): save it as UTF-8")
    try:
        return normalize(data.decode("utf-8"))
    except UnicodeDecodeError as cause:
        position = _position(data[: cause.start])
        byte = data[cause.start : cause.start + 1]
        guess = byte.decode("cp1252", "ignore")
        likely = f", which is {guess} in Windows-1252" if guess else ""
        raise error(
            f"{where}: not UTF-8 ({position}): byte 0x{byte.hex().upper()}{likely}:"
            " save it as UTF-8"
        ) from cause


def normalize(text: str) -> str:
    """Remove a byte-order mark and normalize line endings to LF."""
    return _LINE_END.sub("\n", text.removeprefix("\ufeff"))


def _position(before: bytes) -> str:
    """Describe the line and column of the character that follows `before`."""
    lines = normalize(before.decode("utf-8", "replace")).split("\n")
    return f"at line {len(lines)}, column {len(lines[-1]) + 1}"

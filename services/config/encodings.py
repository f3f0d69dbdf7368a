"""Decodes raw user data to text: gzip, base64, character encodings and line endings.

gzip is accepted silently. Base64, UTF-16 and similar encodings are decoded with a warning, because
other implementations reject them. Line numbers are preserved.
"""

from __future__ import annotations

import binascii
import re

from services.config import compression
from services.config.desired import Finding, Level
from services.config.limits import MAX_BYTES, Budget, LimitError, RemainingLimit
from services.lib.text.sizes import mebibytes

_MAX_LAYERS = 8


class DecodeError(Exception):
    """The data is corrupt or is not text. `line` is 1-based."""

    def __init__(self, reason: str, line: int = 1) -> None:
        super().__init__(reason)
        self.line = line


def warning(text: str, line: int = 1) -> Finding:
    """Return a finding with the level WARNING."""
    return Finding(Level.WARNING, line, text)


_BASE64 = re.compile(rb"[A-Za-z0-9+/_\s-]{8,}+={0,2}\s*+")
_URL_SAFE = bytes.maketrans(b"-_", b"+/")
_WHITESPACE = b" \t\n\r\v\f"
_CONTROLS = "".join(map(chr, (*range(0x09), *range(0x0E, 0x1B))))
"""The control characters that mark data as binary. Whitespace and ESC are not among them."""
_SAMPLE_BYTES = 16384
_BINARY_FORMATS = (
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"BZh", "compressed with bzip2"),
    (b"PK\x03\x04", "a ZIP archive"),
    (b"\x7fELF", "an executable"),
)
_UTF8_MARK = b"\xef\xbb\xbf"
_BYTE_ORDER_MARKS = (
    (b"\xff\xfe\0\0", "utf-32"),
    (b"\0\0\xfe\xff", "utf-32"),
    (b"\xff\xfe", "utf-16"),
    (b"\xfe\xff", "utf-16"),
)


def unwrap(data: bytes, notes: list[Finding], budget: Budget) -> bytes:
    """Remove nested layers of gzip and base64. Raises DecodeError or LimitError."""
    base64_layers = 0
    size = min(MAX_BYTES, budget.text.remaining)
    unpacked = RemainingLimit(
        size, f"longer than {mebibytes(MAX_BYTES)} in total after decompression"
    )
    for _ in range(_MAX_LAYERS):
        if data.startswith(compression.MAGIC):
            data = gunzip(data, unpacked)
        elif len(data) <= MAX_BYTES and (inner := _decode_base64(data)):
            data = inner
            base64_layers += 1
        else:
            break
    if base64_layers:
        times = {1: "", 2: " twice"}.get(base64_layers, f" {base64_layers} times")
        notes.append(warning(f"encoded in base64{times}: pass it unencoded"))
    return data


def gunzip(data: bytes, allowance: RemainingLimit | None = None) -> bytes:
    """Decompress user data. Raises DecodeError, or LimitError if `allowance` is exceeded.

    Without `allowance`, the limit for a whole config applies, and exceeding it is a DecodeError.
    """
    try:
        return compression.gunzip(data, allowance or Budget().text)
    except compression.GzipError as error:
        raise DecodeError(str(error)) from error
    except LimitError as error:
        if allowance:
            raise
        raise DecodeError(error.message) from error


def from_base64(data: bytes) -> bytes:
    """Decode base64 that may contain whitespace. Raises ValueError."""
    return binascii.a2b_base64(data.translate(None, _WHITESPACE), strict_mode=True)


def _decode_base64(data: bytes) -> bytes:
    """Decode base64. Return b"" unless the result looks like user data."""
    is_utf16 = data.startswith((b"\xff\xfe", b"\xfe\xff")) or data[1:2] == b"\0"
    if is_utf16:  # Base64 is ASCII, so it is enough to drop the zero bytes and the byte-order mark.
        data = data.replace(b"\0", b"").strip(b"\xff\xfe")
    data = data.removeprefix(_UTF8_MARK)
    # Rule out long data by its start, before all of it is scanned.
    if len(data) > _SAMPLE_BYTES and not _decode_base64(_sample(data)):
        return b""
    if not _BASE64.fullmatch(data):
        return b""
    try:
        # The decoder ignores padding that is not needed.
        result = binascii.a2b_base64(data.translate(_URL_SAFE, _WHITESPACE + b"=") + b"==")
    except binascii.Error:
        return b""
    # The result looks like user data if it is gzip, has a byte-order mark, is base64 again, or
    # begins like a script, JSON or YAML.
    marks = (compression.MAGIC, *(mark for mark, _ in _BYTE_ORDER_MARKS))
    if result.startswith(marks) or _decode_base64(_sample(result)):
        return result
    start = result[:512].replace(b"\0", b"").removeprefix(_UTF8_MARK).lstrip()
    return result if re.match(rb"[#{]|---|[\w\"'-]+ *:", start) else b""


def _sample(data: bytes) -> bytes:
    """Return enough of the start of possible base64 text to recognize what it encodes."""
    return data[:_SAMPLE_BYTES].translate(None, _WHITESPACE + b"\0")[:4096]


def to_text(data: bytes, notes: list[Finding]) -> str:
    """Decode bytes to text and normalize line endings to LF. Raises DecodeError."""
    for magic, description in _BINARY_FORMATS:
        if data.startswith(magic):
            raise DecodeError(
                f"{description}: pass the config as plain text, or compress it with gzip"
            )
    result = _decode(data, notes)
    if result.startswith("\ufeff"):
        notes.append(warning("begins with a byte-order mark: save it as UTF-8 without one"))
    if controls := [offset for offset in map(result.find, _CONTROLS) if offset >= 0]:
        line = result.count("\n", 0, min(controls)) + 1
        control = result[min(controls)]
        raise DecodeError(f"not text: it contains the character U+{ord(control):04X}", line)
    result = result.removeprefix("\ufeff")
    return result.replace("\r\n", "\n").replace("\r", "\n") if "\r" in result else result


def _decode(data: bytes, notes: list[Finding]) -> str:
    """Detect the character encoding, and decode. Raises DecodeError."""
    encoding = next((name for mark, name in _BYTE_ORDER_MARKS if data.startswith(mark)), "")
    if not encoding and b"\0" in data[:2]:  # In UTF-16, an ASCII character has one zero byte.
        encoding = "utf-16-le" if data[1:2] == b"\0" else "utf-16-be"
    shown_encoding = encoding[:6].upper()  # UTF-16 or UTF-32, without the byte order
    if encoding:
        notes.append(warning(f"saved as {shown_encoding}: save it as UTF-8"))
    else:
        data = data.rstrip(b"\0")  # padding of a block or a fixed-size field
    try:
        return data.decode(encoding or "utf-8")
    except UnicodeDecodeError as error:
        if encoding:
            raise DecodeError(f"not valid {shown_encoding}: save it as UTF-8") from error
        return _decode_cp1252(data, error, notes)


def _decode_cp1252(data: bytes, error: UnicodeDecodeError, notes: list[Finding]) -> str:
    """Decode text that is not valid UTF-8 as Windows-1252, with a warning."""
    line = data.count(b"\n", 0, error.start) + 1
    try:
        text = data.decode("cp1252")
    except UnicodeDecodeError:
        raise DecodeError("not valid UTF-8: save it as UTF-8", line) from error
    message = f"not valid UTF-8, and a byte was read as “{text[error.start]}”: save it as UTF-8"
    notes.append(warning(message, line))
    return text

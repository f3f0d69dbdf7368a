"""Go-compatible parsing and formatting of numbers and quoted strings.

Scripts parse etcdctl's output, and its error messages include Go's. These functions therefore match
Go's `strconv` and `encoding/json` byte for byte.
"""

from __future__ import annotations

import json
import re

_ESCAPES = dict(zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True))
"""Maps a character to the letter of its backslash escape."""
_HTML = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}
"""Characters that Go escapes so that JSON can be embedded in HTML and JavaScript."""

INVALID = "invalid syntax"
TOO_BIG = "value out of range"


class GoError(ValueError):
    """Input that Go would reject. The message is the same as Go's."""


def quote(data: bytes) -> str:
    """Quote a string like Go's `%q`."""
    return '"' + "".join(map(escape_char, data.decode(errors="surrogateescape"))) + '"'


def quote_text(text: str) -> str:
    """Quote a word of a command line, which may contain bytes that are not UTF-8."""
    return '"' + "".join(map(escape_char, text)) + '"'


def escape_char(char: str) -> str:
    """Escape a character for use in a double-quoted Go string."""
    if char in _ESCAPES:
        return f"\\{_ESCAPES[char]}"
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # a byte that is not UTF-8
        return f"\\x{code - 0xDC00:02x}"
    if char.isprintable():
        return char
    if code < 0x20 or code == 0x7F:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


_UNQUOTE = re.compile(
    rb"""[^\\"\n]|\\(?:([abfnrtv\\"'])|x([0-9a-fA-F]{2})|([0-7]{3})"""
    rb"""|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))"""
)
"""One plain byte or one escape of a string literal."""
_UNESCAPES = {name.encode(): char.encode() for char, name in _ESCAPES.items()} | {b"'": b"'"}


def unquote(data: bytes) -> tuple[bytes, bytes]:
    """Parse a leading Go string literal, and return its value and the remaining input.

    The literal can be in double quotes or in backquotes.

    Raises:
        GoError: `data` does not start with a valid literal.
    """
    if data[:1] == b"`":
        body, end, rest = data[1:].partition(b"`")
        if not end:
            raise GoError("unexpected EOF")
        return body, rest
    if data[:1] != b'"':
        raise GoError("expected quoted string")
    value = bytearray()
    position = 1
    while data[position : position + 1] != b'"':
        match = _UNQUOTE.match(data, position)
        if match is None:
            raise GoError("unexpected EOF" if position >= len(data) else INVALID)
        value += _unquoted(match)
        position = match.end()
    return bytes(value), data[position + 1 :]


def _unquoted(match: re.Match[bytes]) -> bytes:
    letter, hex_byte, octal, short_unicode, long_unicode = match.groups()
    if letter:
        return _UNESCAPES[letter]
    if hex_byte:
        return bytes([int(hex_byte, 16)])
    if octal:
        if int(octal, 8) > 255:
            raise GoError(INVALID)
        return bytes([int(octal, 8)])
    if short_unicode or long_unicode:
        code = int(short_unicode or long_unicode, 16)
        if code > 0x10FFFF or 0xD800 <= code <= 0xDFFF:
            raise GoError(INVALID)
        return chr(code).encode()
    return match[0]


def json_string(text: str) -> str:
    """Encode a string like Go's `encoding/json`."""
    return json.dumps(text, ensure_ascii=False).translate(_HTML)


_DIGITS = {0: "0-9a-z_", 10: "0-9", 16: "0-9a-f"}


def parse_int(text: str, base: int = 10, bits: int = 64, *, signed: bool = True) -> int:
    """Parse an integer like Go's ParseInt or ParseUint. Base 0 allows prefixes and underscores.

    Raises:
        GoError: the input is not an integer, or is out of range.
    """
    name = "ParseInt" if signed else "ParseUint"
    sign = "[+-]?" if signed else ""
    if not re.fullmatch(f"{sign}[{_DIGITS[base]}]+", text, re.IGNORECASE | re.ASCII):
        raise _number_error(name, text, INVALID)
    try:
        value = int(_go_octal(text) if base == 0 else text, base)
    except ValueError:
        raise _number_error(name, text, INVALID) from None
    limit = 1 << (bits - 1) if signed else 1 << bits
    lowest = -limit if signed else 0
    if not lowest <= value < limit:
        raise _number_error(name, text, TOO_BIG)
    return value


def _go_octal(text: str) -> str:
    """Convert Go's octal syntax `017`, which Python rejects, to `0o17`."""
    return re.sub(r"^([+-]?)0_?(?=[0-7])", r"\g<1>0o", text)


def parse_bool(text: str) -> bool:
    """Parse a boolean like Go's ParseBool. Raises GoError."""
    if text in ("1", "t", "T", "TRUE", "true", "True"):
        return True
    if text in ("0", "f", "F", "FALSE", "false", "False"):
        return False
    raise _number_error("ParseBool", text, INVALID)


def _number_error(name: str, text: str, reason: str) -> GoError:
    return GoError(f"strconv.{name}: parsing {quote_text(text)}: {reason}")

"""Lossless conversion between etcd's bytes and the text that a browser can edit."""

from __future__ import annotations

import base64
import re

from services.lib.errors import StrakeError

_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(\\))?")
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")
"""This includes the carriage return, which a text field would turn into a line feed."""


class InputError(StrakeError):
    """The page sent something that cannot be used."""


def show_key(key: bytes) -> str:
    r"""Return a key as text, with \\ for a backslash and \xNN for a byte that is not printable."""
    return "".join(map(_show_character, key.decode(errors="surrogateescape")))


def _show_character(character: str) -> str:
    if character.isprintable():
        return "\\\\" if character == "\\" else character
    return "".join(f"\\x{byte:02x}" for byte in character.encode(errors="surrogateescape"))


def read_key(text: str) -> bytes:
    """Invert `show_key`. Raises InputError."""

    def unescape(match: re.Match[bytes]) -> bytes:
        if not match.lastindex:
            raise InputError("the key has a lone backslash", r"write \\ for it, or \xNN for a byte")
        return match[2] or bytes.fromhex(match[1].decode())

    return _ESCAPE.sub(unescape, _encoded(text))


def show_value(value: bytes) -> tuple[str, str]:
    """Return a value and its encoding, which is "text" or "base64"."""
    try:
        if not _CONTROL.search(text := value.decode()):
            return text, "text"
    except UnicodeDecodeError:
        pass
    return base64.b64encode(value).decode(), "base64"


def read_value(text: str, encoding: str) -> bytes:
    """Invert `show_value`. Raises InputError."""
    if encoding == "text":
        return _encoded(text)
    try:
        return base64.b64decode("".join(text.split()), validate=True)
    except ValueError:
        raise InputError("the value is not valid Base64") from None


def _encoded(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise InputError("the text is not valid Unicode") from None

"""Make foreign text printable, so that it cannot forge a line or steer a terminal."""

from __future__ import annotations

import re

_CONTROLS = "[\x00-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]"
_TERMINAL_CODES = r"\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x08\x0a-\x1f\x7f-\x9f]"
"""An escape sequence such as that of a colour, or a control character other than the tab."""
_EXCERPT_LENGTH = 80


def printable(text: str) -> str:
    r"""Write each character that is not printable as an escape, such as \n or \x1b."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def replace_unprintable(text: str, replacement: str = " ") -> str:
    """Replace each character that is not printable."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else replacement for char in text)


def drop_unprintable(text: str) -> str:
    """Remove each character that is not printable."""
    return replace_unprintable(text, "")


def excerpt(text: str) -> str:
    """Return the printable part of the start of a server's text, for an error message."""
    return drop_unprintable(text[:_EXCERPT_LENGTH])


def blank_controls(text: str) -> str:
    """Put spaces in place of control characters, and of what UTF-8 or XML cannot encode.

    Use it for values that are stored. Unlike `replace_unprintable`, it keeps no-break spaces,
    joiners, and characters that Python's Unicode tables do not know yet.
    """
    return text if text.isprintable() else re.sub(_CONTROLS, " ", text)


def terminal_line(text: str) -> str:
    """Return what a terminal would finally show of a line, without colours and control codes."""
    return re.sub(_TERMINAL_CODES, "", text.replace("\n", " ").rstrip("\r").rpartition("\r")[2])


def valid_utf8(text: str) -> str:
    """Replace the bytes of a file name or file that are not UTF-8. Control characters stay."""
    return text.encode(errors="surrogateescape").decode(errors="replace")

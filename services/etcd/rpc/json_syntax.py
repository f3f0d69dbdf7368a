"""JSON syntax errors with the messages of Go's `encoding/json`.

Clients show these messages to users, who search for them, so they must match upstream's.
"""

from __future__ import annotations

import re
from typing import NoReturn

from services.lib.text.gotext import escape_char

_MAX_DEPTH = 10_000
_SPACE = re.compile(r"[ \t\r\n]*")
_PLAIN = re.compile(r'[^"\\\x00-\x1f]*')
_DIGITS = re.compile(r"[0-9]*")
_LITERALS = {"t": "true", "f": "false", "n": "null"}
_AFTER_VALUE = {"}": "after object key:value pair", "]": "after array element"}


class _InvalidCharacterError(Exception):
    """An invalid character. The exception's text is Go's error message."""


def syntax_error(text: str) -> str:
    """Return Go's error message for the first JSON value in `text`, or "" if it is valid."""
    try:
        _walk(text)
    except IndexError:
        return "unexpected EOF"
    except _InvalidCharacterError as error:
        return str(error)
    return ""


def _walk(text: str) -> None:
    """Scan one JSON value. Raises IndexError if it is truncated, or _InvalidCharacterError."""
    closing: list[str] = []  # the bracket that each open object or array still needs
    pos = _skip(text, 0)
    while True:
        if text[pos] in "{[" and len(closing) == _MAX_DEPTH:
            _fail(text, pos, "exceeded max depth")
        if text[pos] == "{":
            closing.append("}")
            pos = _skip(text, pos + 1)
            if text[pos] != "}":
                pos = _key(text, pos)
                continue
        elif text[pos] == "[":
            closing.append("]")
            pos = _skip(text, pos + 1)
            if text[pos] != "]":
                continue
        else:
            pos = _skip(text, _scalar(text, pos))
        # A value has ended. Close the containers that end with it, and go on to the next value.
        while closing and text[pos] == closing[-1]:
            closing.pop()
            pos = _skip(text, pos + 1)
        if not closing:
            return
        if text[pos] != ",":
            _fail(text, pos, _AFTER_VALUE[closing[-1]])
        pos = _skip(text, pos + 1)
        if closing[-1] == "}":
            pos = _key(text, pos)


def _skip(text: str, pos: int) -> int:
    match = _SPACE.match(text, pos)
    return match.end() if match else pos


def _key(text: str, pos: int) -> int:
    """Scan an object key and its colon. Return the offset of the value."""
    if text[pos] != '"':
        _fail(text, pos, "looking for beginning of object key string")
    pos = _skip(text, _string(text, pos))
    if text[pos] != ":":
        _fail(text, pos, "after object key")
    return _skip(text, pos + 1)


def _scalar(text: str, pos: int) -> int:
    """Scan a string, number or literal. Return the offset after it."""
    char = text[pos]
    if char == '"':
        return _string(text, pos)
    if char == "-" or char in "0123456789":
        return _number(text, pos)
    word = _LITERALS.get(char)
    if word is None:
        _fail(text, pos, "looking for beginning of value")
    for index, expected in enumerate(word, pos):
        if text[index] != expected:
            _fail(text, index, f"in literal {word} (expecting '{expected}')")
    return pos + len(word)


def _string(text: str, pos: int) -> int:
    """Scan the string whose opening quote is at `pos`. Return the offset after it."""
    while True:  # `pos` is the last character that has been accepted.
        match = _PLAIN.match(text, pos + 1)
        pos = match.end() if match else pos + 1
        if text[pos] == '"':
            return pos + 1
        if text[pos] != "\\":
            _fail(text, pos, "in string literal")
        pos += 1
        if text[pos] == "u":
            for index in range(pos + 1, pos + 5):
                if text[index] not in "0123456789abcdefABCDEF":
                    _fail(text, index, "in \\u hexadecimal character escape")
            pos += 4
        elif text[pos] not in 'bfnrt\\/"':
            _fail(text, pos, "in string escape code")


def _number(text: str, pos: int) -> int:
    if text[pos] == "-":
        pos += 1
    pos = pos + 1 if text[pos] == "0" else _digits(text, pos, "in numeric literal")
    if text[pos : pos + 1] == ".":
        pos = _digits(text, pos + 1, "after decimal point in numeric literal")
    if text[pos : pos + 1] in ("e", "E"):
        pos += 1
        if text[pos] in "+-":
            pos += 1
        pos = _digits(text, pos, "in exponent of numeric literal")
    return pos


def _digits(text: str, pos: int, where: str) -> int:
    match = _DIGITS.match(text, pos)
    end = match.end() if match else pos
    if end == pos:
        _fail(text, pos, where)
    return end


def _fail(text: str, pos: int, where: str) -> NoReturn:
    # Go scans bytes, and prints the offending byte as the code point with that value.
    char = chr(text[pos].encode("utf-8", "surrogatepass")[0])
    if char == "'":
        shown = "\\'"
    elif char == '"':
        shown = char
    else:
        shown = escape_char(char)
    raise _InvalidCharacterError(f"invalid character '{shown}' {where}")

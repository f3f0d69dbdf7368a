"""URL-encoded forms and query strings, with the rules and error texts of Go's `ParseForm`."""

from __future__ import annotations

import re
from typing import Final

from services.lib.text.gotext import GoError, quote

Form = dict[bytes, bytes]

MAX_FORM_BYTES: Final = 10 << 20
_MAX_FIELDS: Final = 10_000
_SEMICOLON: Final = ord(";")
_PERCENT: Final = ord("%")
"""Searching bytes for a number is several times as fast as searching them for bytes."""
_FORM_TYPE: Final = "application/x-www-form-urlencoded"
_BROKEN_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})[^&]{0,2}")
_TOKEN: Final = r"[!#$%&'*+\-.^_`{|}~0-9A-Za-z]"
_MEDIA_TYPE: Final = re.compile(f"({_TOKEN}*)(/?)({_TOKEN}*)(.*)", re.DOTALL)
_PARAMETER: Final = re.compile(rf'\s*;\s*({_TOKEN}+)\s*=\s*(?:{_TOKEN}+|"(?:[^"\\]|\\.)*")')


def add_fields(form: Form, data: bytes) -> None:
    """Add the fields of `data` to `form`. The first value of a name wins. Raises GoError."""
    if len(data) > MAX_FORM_BYTES:
        raise GoError("http: POST too large")
    if _SEMICOLON in data:
        raise GoError("invalid semicolon separator in query")
    escaped = _PERCENT in data
    if escaped:
        _check_escapes(data)
    fields = data.replace(b"+", b" ").split(b"&", _MAX_FIELDS)
    if len(fields) > _MAX_FIELDS:
        raise GoError("number of URL query parameters exceeded limit")
    for field in fields:
        name, _, value = field.partition(b"=")
        if escaped:
            name = _unescape(name)
            value = _unescape(value)
        if name not in form:
            form[name] = value


def _check_escapes(data: bytes) -> None:
    broken = _BROKEN_ESCAPE.search(data)
    if broken is not None:
        at = broken.start()
        # The escape is in a name if its field has had no "=" yet.
        in_name = data.rfind(b"=", 0, at) <= data.rfind(b"&", 0, at)
        text = broken[0].partition(b"=")[0] if in_name else broken[0]
        raise GoError(f"invalid URL escape {quote(text)}")


def _unescape(data: bytes) -> bytes:
    """Decode valid percent escapes. `urllib` would create an object for each of them."""
    if _PERCENT not in data:
        return data
    # Turn each %41 into \x41, which the codec decodes.
    backslashed = data.replace(b"\\", b"\\\\").replace(b"%", b"\\x")
    return backslashed.decode("unicode_escape").encode("latin-1")


def is_form(content_type: str) -> bool:
    """Return whether a body of this type is a form. Any other body is ignored, even multipart.

    Raises:
        GoError: the type is malformed.
    """
    if content_type == _FORM_TYPE:
        return True
    if not content_type:
        return False
    base = content_type.partition(";")[0]
    media_type = base.strip().lower()
    _check_media_type(media_type)
    names: set[str] = set()
    at = len(base)
    while (parameter := _PARAMETER.match(content_type, at)) is not None:
        name = parameter[1].lower()
        at = parameter.end()
        if name in names:
            raise GoError("mime: duplicate parameter name")
        names.add(name)
    if content_type[at:].strip() not in ("", ";"):
        raise GoError("mime: invalid media parameter")
    return media_type == _FORM_TYPE


def _check_media_type(media_type: str) -> None:
    match = _MEDIA_TYPE.match(media_type)
    assert match is not None, "every part of the pattern is optional"
    kind, slash, subtype, rest = match.groups()
    if not kind:
        raise GoError("mime: no media type")
    if rest and not slash:
        raise GoError("mime: expected slash after first token")
    if slash and not subtype:
        raise GoError("mime: expected token after slash")
    if rest:
        raise GoError("mime: unexpected content after media subtype")

"""The framing of DER values (X.690), for programs that do not load `cryptography`.

It validates nothing: truncated data gives shorter contents.
"""

from __future__ import annotations

_LONG_FORM = 0x80
"""If the length byte has this bit, its other bits count the bytes that hold the length."""
_VERSION_TAG = 0xA0
"""The tag of a certificate's optional first field, its version."""


def split(data: bytes) -> tuple[bytes, bytes]:
    """Return the content of the first value, and what follows that value."""
    start = 2  # After the tag and the length byte.
    length = int.from_bytes(data[1:2])
    if length & _LONG_FORM:
        start += length & ~_LONG_FORM
        length = int.from_bytes(data[2:start])
    return data[start : start + length], data[start + length :]


def elements(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tags and contents of consecutive values."""
    found = []
    while data:
        tag = data[0]
        content, data = split(data)
        found.append((tag, content))
    return found


def certificate_fields(certificate: bytes) -> list[bytes]:
    """Return the contents of an X.509 certificate's fields, from the serial number on."""
    body, _ = split(certificate)
    signed, _ = split(body)
    return [content for tag, content in elements(signed) if tag != _VERSION_TAG]


def encode(tag: int, *parts: bytes) -> bytes:
    """Return the value whose content is the concatenated parts."""
    body = b"".join(parts)
    if len(body) < _LONG_FORM:
        return bytes((tag, len(body))) + body
    length = len(body).to_bytes((len(body).bit_length() + 7) // 8)
    return bytes((tag, _LONG_FORM | len(length))) + length + body

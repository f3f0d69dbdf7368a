"""The GVariant serialization format, version 1.0, for the types that OSTree uses.

A type is a signature such as `a(say)`. Numbers are `int`, `s` is `str`, `ay` is `bytes`, other
arrays are lists, structures and dictionary entries are tuples, and `v` is (signature, value).

A container is its items, each padded to its alignment, and then its *framing offsets*: the end of
each item whose size varies. An offset has 1, 2, 4 or 8 bytes, depending on the container's size.
"""

import functools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

_NUMBERS = {"b": 1, "y": 1, "u": 4, "t": 8}
_OFFSET_SIZES = (1, 2, 4, 8)


@dataclass(frozen=True, slots=True)
class _Type:
    """A parsed signature. `size` is 0 if the size depends on the value."""

    code: str
    alignment: int
    size: int = 0
    members: tuple[_Type, ...] = ()


def encode(signature: str, value: object) -> bytes:
    """Serialize a value in normal form."""
    return _encode(_parse(signature)[0], value)


def decode(signature: str, data: bytes) -> Any:
    """Deserialize a value that is in normal form."""
    return _decode(_parse(signature)[0], data)


def swapped(number: int, size: int) -> int:
    """Reverse the bytes of a number. GVariant is little-endian, and OSTree stores big-endian."""
    return int.from_bytes(number.to_bytes(size, "big"), "little")


@functools.cache
def _parse(signature: str) -> tuple[_Type, str]:
    """Return the first type of a signature, and the rest of the signature."""
    code = signature[0]
    rest = signature[1:]
    if code in _NUMBERS:
        return _Type(code, _NUMBERS[code], _NUMBERS[code]), rest
    if code in "sv":
        return _Type(code, 8 if code == "v" else 1), rest
    if code == "a":
        element, rest = _parse(rest)
        return _Type(code, element.alignment, members=(element,)), rest
    members: list[_Type] = []
    size = 0
    while rest[0] not in ")}":
        member, rest = _parse(rest)
        members.append(member)
        size = _aligned(size, member.alignment) + member.size
    alignment = max(member.alignment for member in members)
    size = _aligned(size, alignment) if all(member.size for member in members) else 0
    return _Type("(", alignment, size, tuple(members)), rest[1:]


def _encode(kind: _Type, value: Any) -> bytes:
    if kind.code in _NUMBERS:
        return int(value).to_bytes(kind.size, "little")
    if kind.code == "s":
        return str(value).encode() + b"\0"
    if kind.code == "v":
        signature, inner = value
        return encode(signature, inner) + b"\0" + str(signature).encode()
    if kind.code == "a" and kind.members[0].code == "y":
        return bytes(value)
    return _encode_container(kind, value)


def _encode_container(kind: _Type, value: Any) -> bytes:
    is_array = kind.code == "a"
    members = kind.members * len(value) if is_array else kind.members
    body = bytearray()
    ends = []
    for member, item in zip(members, value, strict=True):
        body += bytes(-len(body) % member.alignment) + _encode(member, item)
        if not member.size:
            ends.append(len(body))
    if kind.size:
        return bytes(body).ljust(kind.size, b"\0")
    if not is_array:  # a structure stores its offsets in reverse, without that of its last member
        if not members[-1].size:
            ends.pop()
        ends.reverse()
    return _framed(bytes(body), ends)


def _framed(body: bytes, ends: Sequence[int]) -> bytes:
    width = next(size for size in _OFFSET_SIZES if len(body) + size * len(ends) < 256**size)
    return body + b"".join(end.to_bytes(width, "little") for end in ends)


def _decode(kind: _Type, data: bytes) -> Any:
    if kind.code in _NUMBERS:
        return int.from_bytes(data, "little")
    if kind.code == "s":
        return data[:-1].decode()
    if kind.code == "v":
        value, _, signature = data.rpartition(b"\0")
        return signature.decode(), decode(signature.decode(), value)
    if kind.code == "a":
        return _decode_array(kind.members[0], data)
    return _decode_structure(kind, data)


def _decode_structure(kind: _Type, data: bytes) -> tuple[Any, ...]:
    width = _offset_size(data)
    items = []
    end = 0
    offsets_start = len(data)
    for index, member in enumerate(kind.members, 1):
        start = _aligned(end, member.alignment)
        if member.size:
            end = start + member.size
        elif index == len(kind.members):
            end = offsets_start
        else:
            offsets_start -= width
            end = int.from_bytes(data[offsets_start : offsets_start + width], "little")
        items.append(_decode(member, data[start:end]))
    return tuple(items)


def _decode_array(element: _Type, data: bytes) -> bytes | list[Any]:
    if element.code == "y":
        return data
    ends: Sequence[int]
    if element.size:
        ends = range(element.size, len(data) + 1, element.size)
    else:
        width = _offset_size(data)
        # The last offset is the end of the last item, and so the start of the offsets.
        offsets_start = int.from_bytes(data[-width:], "little")
        places = range(offsets_start, len(data), width)
        ends = [int.from_bytes(data[at : at + width], "little") for at in places]
    starts = (_aligned(end, element.alignment) for end in (0, *ends))
    return [_decode(element, data[start:end]) for start, end in zip(starts, ends, strict=False)]


def _offset_size(data: bytes) -> int:
    return next(size for size in _OFFSET_SIZES if len(data) < 256**size)


def _aligned(offset: int, alignment: int) -> int:
    return offset + -offset % alignment

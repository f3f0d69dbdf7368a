"""Minimal protobuf encoding and decoding for configuration changes: varint and bytes fields."""

from __future__ import annotations

from collections.abc import Iterator

from services.etcd.raft.errors import ConfChangeError

_VARINT = 0
_FIXED64 = 1
_LENGTH_DELIMITED = 2
_FIXED32 = 5
_VARINT_BYTES = 10
_UINT64_MASK = (1 << 64) - 1
_FIXED_SIZES = {_FIXED64: 8, _FIXED32: 4}


def _varint(value: int) -> bytes:
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def varint_field(field: int, value: int) -> bytes:
    """Encode an unsigned integer as a varint field."""
    return _varint(field << 3 | _VARINT) + _varint(value)


def bytes_field(field: int, value: bytes) -> bytes:
    """Encode a byte string as a length-delimited field."""
    return _varint(field << 3 | _LENGTH_DELIMITED) + _varint(len(value)) + value


def fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield each field's number and value in order. Raises ConfChangeError on malformed data."""
    at = 0
    while at < len(data):
        key, at = _read_varint(data, at)
        number = key >> 3
        kind = key & 7
        if kind == _VARINT:
            value, at = _read_varint(data, at)
            yield number, value
            continue
        if kind == _LENGTH_DELIMITED:
            size, at = _read_varint(data, at)
        elif kind in _FIXED_SIZES:
            size = _FIXED_SIZES[kind]
        else:
            raise ConfChangeError(f"configuration change has unsupported wire type {kind}")
        if at + size > len(data):
            raise ConfChangeError("configuration change is truncated")
        yield number, data[at : at + size]
        at += size


def as_varint(value: int | bytes) -> int:
    """Return the value of a varint field. Raises ConfChangeError for a bytes field."""
    if isinstance(value, bytes):
        raise ConfChangeError("configuration change has a bytes field where a varint is expected")
    return value


def as_bytes(value: int | bytes) -> bytes:
    """Return the value of a bytes field. Raises ConfChangeError for a varint field."""
    if isinstance(value, int):
        raise ConfChangeError("configuration change has a varint where a bytes field is expected")
    return value


def _read_varint(data: bytes, start: int) -> tuple[int, int]:
    value = 0
    for at, byte in enumerate(data[start : start + _VARINT_BYTES]):
        value |= (byte & 0x7F) << (7 * at)
        if byte < 0x80:
            return value & _UINT64_MASK, start + at + 1
    raise ConfChangeError("configuration change has an unterminated varint")

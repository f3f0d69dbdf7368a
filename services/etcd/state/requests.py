"""Protobuf parsing that accepts and rejects the same input as upstream etcd, with its messages.

Python's protobuf runtime and upstream's generated Go code disagree on malformed input:
- Upstream rejects a known field with the wrong wire type. The runtime skips it as unknown.
- Upstream accepts invalid UTF-8 in strings and mismatched group ends. The runtime rejects both.
- If a oneof message occurs twice, upstream keeps the last. The runtime merges equal types.

Any input that the runtime does not parse as a canonical message is therefore re-parsed with
upstream's rules. One difference remains: messages nested beyond the runtime's limit are rejected.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import NoReturn, TypeVar, cast

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import DecodeError, Message
from google.protobuf.unknown_fields import UnknownFieldSet

from services.etcd.api.raw_text import decode_replacing
from services.etcd.mvcc.record import varint

_M = TypeVar("_M", bound=Message)

_EOF = "unexpected EOF"
_OVERFLOW = "proto: integer overflow"
_NEGATIVE = "proto: negative length found during unmarshaling"

# Protobuf wire types.
_VARINT = 0
_FIXED64 = 1
_LENGTH = 2
_START_GROUP = 3
_END_GROUP = 4
_FIXED32 = 5

_INT64 = (1 << 63) - 1
_MAX_DEPTH = 100
"""The nesting limit of the protobuf runtime."""


def parser(
    kind: type[_M], text: Callable[[bytes], str] = decode_replacing, deep: bool = True
) -> Callable[[bytes], _M]:
    """Return a parser for `kind` that raises DecodeError with upstream's messages.

    `text` decodes string fields that are not valid UTF-8. If `deep` is false, nested messages are
    not checked for wrong wire types.
    """
    from_string = kind.FromString
    descriptor = cast(Descriptor, kind.DESCRIPTOR)
    flat = all(field.message_type is None for field in descriptor.fields)
    # A field with a wrong wire type shows up as an unknown field, so those prompt the second parse.
    needs_reparse = _any_unknown if flat or not deep else _any_unknown_inside

    def parse(raw: bytes) -> _M:
        try:
            message = from_string(raw)
            if not needs_reparse(message, raw):
                return message
        except DecodeError:
            pass
        return from_string(_canonical(descriptor, raw, text))

    return parse


def _any_unknown(message: Message, raw: bytes) -> bool:
    return len(UnknownFieldSet(message)) > 0


def _any_unknown_inside(message: Message, raw: bytes) -> bool:
    """Return whether the message has another size without its unknown fields, at any depth."""
    message.DiscardUnknownFields()
    return message.ByteSize() != len(raw)


@dataclass(frozen=True, slots=True)
class _Field:
    name: str
    """The field name in Go spelling, for error messages."""
    wire_type: int
    message: Descriptor | None
    is_text: bool
    packable: bool
    oneof: str
    """The name of the oneof that the field belongs to, or empty."""


@cache
def _fields(descriptor: Descriptor) -> dict[int, _Field]:
    return {field.number: _field(field) for field in descriptor.fields}


def _field(field: FieldDescriptor) -> _Field:
    is_text = field.type == FieldDescriptor.TYPE_STRING
    is_bytes = field.type == FieldDescriptor.TYPE_BYTES
    has_length = is_text or is_bytes or field.message_type is not None
    return _Field(
        _go_name(field.name),
        _LENGTH if has_length else _VARINT,
        field.message_type,
        is_text,
        field.is_repeated and not has_length,
        field.containing_oneof.name if field.containing_oneof else "",
    )


def _go_name(name: str) -> str:
    return "".join(word[:1].upper() + word[1:] for word in name.split("_"))


def _canonical(
    descriptor: Descriptor, raw: bytes, text: Callable[[bytes], str], depth: int = 0
) -> bytes:
    """Re-encode the known fields of a message in canonical form. Raises DecodeError."""
    if depth > _MAX_DEPTH:
        _fail("the message is nested too deeply")
    fields = _fields(descriptor)
    pos = 0
    parts: list[bytes] = []
    oneof_parts: dict[str, int] = {}  # each oneof's index in `parts`; only its last value is kept
    while pos < len(raw):
        start = pos
        tag, pos = _varint(raw, pos)
        number = _int32(tag >> 3)
        wire_type = tag & 7
        if wire_type == _END_GROUP:
            _fail(f"proto: {descriptor.name}: wiretype end group for non-group")
        if number <= 0:
            _fail(f"proto: {descriptor.name}: illegal tag {number} (wire type {tag})")
        field = fields.get(number)
        if field is None:
            pos = _skip_unknown(raw, start)
            continue
        if field.oneof:
            if field.oneof in oneof_parts:
                parts[oneof_parts[field.oneof]] = b""
            oneof_parts[field.oneof] = len(parts)
        if wire_type == _LENGTH and field.packable:
            size, pos = _length(raw, pos)
            content, pos = _packed(raw, pos, pos + size)
        elif wire_type != field.wire_type:
            _fail(f"proto: wrong wireType = {wire_type} for field {field.name}")
        elif wire_type == _VARINT:
            value, pos = _varint(raw, pos)
            parts.append(varint(number << 3) + varint(value))
            continue
        else:
            size, pos = _length(raw, pos)
            content = raw[pos : pos + size]
            pos = pos + size
        if field.message is not None:
            content = _canonical(field.message, content, text, depth + 1)
        elif field.is_text:
            content = text(content).encode()
        parts.append(b"".join((varint(number << 3 | _LENGTH), varint(len(content)), content)))
    return b"".join(parts)


def _packed(raw: bytes, pos: int, end: int) -> tuple[bytes, int]:
    """Re-encode a packed varint field. As in upstream, the last varint may run past `end`."""
    parts: list[bytes] = []
    while pos < end:
        value, pos = _varint(raw, pos)
        parts.append(varint(value))
    return b"".join(parts), pos


def _skip_unknown(raw: bytes, pos: int) -> int:
    """Return the offset after an unknown field or group. Raises DecodeError."""
    depth = 0
    while pos < len(raw):
        tag, pos = _varint(raw, pos)
        wire_type = tag & 7
        if wire_type == _VARINT:
            _, pos = _varint(raw, pos)
        elif wire_type == _FIXED64:
            pos += 8
        elif wire_type == _LENGTH:
            size, pos = _length(raw, pos, bounded=False)
            pos += size
        elif wire_type == _START_GROUP:
            depth += 1
        elif wire_type == _END_GROUP:
            depth -= 1  # never negative: an unknown field cannot start with END_GROUP
        elif wire_type == _FIXED32:
            pos += 4
        else:
            _fail(f"proto: illegal wireType {wire_type}")
        if not depth:
            break
    if depth or pos > len(raw):
        _fail(_EOF)
    return pos


def _length(raw: bytes, pos: int, bounded: bool = True) -> tuple[int, int]:
    """Read a length prefix. If `bounded`, it must fit in the message. Raises DecodeError."""
    size, pos = _varint(raw, pos)
    if size > _INT64 - pos:
        _fail(_NEGATIVE)
    if bounded and pos + size > len(raw):
        _fail(_EOF)
    return size, pos


def _varint(raw: bytes, pos: int) -> tuple[int, int]:
    """Read an unsigned varint, truncated to 64 bits. Raises DecodeError."""
    value = 0
    for shift in range(0, 64, 7):
        if pos >= len(raw):
            _fail(_EOF)
        byte = raw[pos]
        pos += 1
        value |= (byte & 127) << shift
        if byte < 128:
            return value & ((1 << 64) - 1), pos
    raise DecodeError(_OVERFLOW)


def _int32(number: int) -> int:
    number &= (1 << 32) - 1
    return number - (1 << 32) if number >> 31 else number


def _fail(message: str) -> NoReturn:
    raise DecodeError(message)

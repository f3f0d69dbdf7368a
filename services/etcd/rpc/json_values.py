"""Conversion of JSON requests to protobuf messages, with upstream's error messages.

Python's protobuf JSON parser accepts values that upstream rejects, its errors mention Python types,
and it takes several times as long as the transaction that it parses.
"""

from __future__ import annotations

import json
import re
from base64 import urlsafe_b64decode
from binascii import a2b_base64
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, cast

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

_MAX_DEPTH = 100
_INT32 = range(-(1 << 31), 1 << 31)
_BASE64 = re.compile(r"[A-Za-z0-9+/_-]*(={0,2})")
_STANDARD_BASE64 = re.compile(r"[A-Za-z0-9+/]*={0,2}")
_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")


def to_message(kind: type[Message], value: Any) -> Message:
    """Convert a JSON value. Unknown fields and unknown names of enum values are ignored.

    Raises ValueError if it is not an object, or if a field has a value of the wrong type.
    """
    return kind(**_arguments(cast(Descriptor, kind.DESCRIPTOR), value, 1))


@dataclass(frozen=True, slots=True)
class _Field:
    """What a conversion needs from a field's descriptor, whose attributes are slow to read."""

    name: str
    json_name: str
    is_repeated: bool
    oneof: str
    type: Descriptor | _Scalar


@dataclass(frozen=True, slots=True)
class _Scalar:
    """A scalar type. `parse` raises ValueError for a wrong value, or returns None to skip it."""

    name: str
    parse: Callable[[Any], object]


def _arguments(descriptor: Descriptor, value: Any, depth: int) -> dict[str, object]:
    """Return the keyword arguments of a message's constructor."""
    if not isinstance(value, dict):
        raise ValueError(f"syntax error: unexpected token {_token(value)}")
    if depth > _MAX_DEPTH:
        raise ValueError("exceeded max recursion depth")
    fields = _fields(descriptor)
    arguments: dict[str, object] = {}
    oneofs: list[str] = []
    for name, item in value.items():
        field = fields.get(name)
        if field is None or item is None:
            continue
        if field.oneof:
            if field.oneof in oneofs:
                raise ValueError(f'error parsing "{name}", oneof {field.oneof} is already set')
            oneofs.append(field.oneof)
        if not field.is_repeated:
            arguments[field.name] = _convert(field, item, depth)
        elif isinstance(item, list):
            arguments[field.name] = _convert_all(field, item, depth)
        else:
            raise ValueError(f"syntax error: unexpected token {_token(item)}")
    return arguments


def _convert_all(field: _Field, items: list[Any], depth: int) -> list[object]:
    return [each for item in items if (each := _convert(field, item, depth)) is not None]


def _convert(field: _Field, item: Any, depth: int) -> object:
    if not isinstance(field.type, _Scalar):
        return _arguments(field.type, item, depth + 1)
    try:
        return field.type.parse(item)
    except ValueError:
        where = f"{field.type.name} field {field.json_name}"
        raise ValueError(f"invalid value for {where}: {_token(item)}") from None


@cache
def _fields(descriptor: Descriptor) -> Mapping[str, _Field]:
    """Return a message's fields, by both of their names."""
    found = {}
    for each in descriptor.fields:
        oneof = each.containing_oneof.full_name if each.containing_oneof else ""
        kind = each.message_type or _scalar(each)
        field = _Field(each.name, each.json_name, each.is_repeated, oneof, kind)
        found[each.name] = found[each.json_name] = field
    return found


def _scalar(field: FieldDescriptor) -> _Scalar:
    if field.enum_type is not None:
        numbers = {value.name: value.number for value in field.enum_type.values}
        return _Scalar("enum", partial(_enum, numbers))
    return {
        field.TYPE_BYTES: _Scalar("bytes", _bytes),
        field.TYPE_STRING: _Scalar("string", _string),
        field.TYPE_BOOL: _Scalar("bool", _bool),
        field.TYPE_INT32: _Scalar("int32", partial(_integer, _INT32)),
        field.TYPE_INT64: _Scalar("int64", partial(_integer, range(-(1 << 63), 1 << 63))),
        field.TYPE_UINT32: _Scalar("uint32", partial(_integer, range(1 << 32))),
        field.TYPE_UINT64: _Scalar("uint64", partial(_integer, range(1 << 64))),
    }[field.type]


def _enum(numbers: Mapping[str, int], item: Any) -> int | None:
    if not isinstance(item, str):
        return _integer(_INT32, int(item) if isinstance(item, bool) else item)
    if item in numbers:
        return numbers[item]
    try:
        number = int(item)
    except ValueError:
        return None
    return _integer(_INT32, number)


def _integer(allowed: range, item: Any) -> int:
    if isinstance(item, str) and (match := _NUMBER.fullmatch(item)):
        item = float(item) if match[2] or match[3] else int(item)
    if isinstance(item, float) and item.is_integer():
        item = int(item)
    if not isinstance(item, int) or isinstance(item, bool) or item not in allowed:
        raise ValueError
    return item


def _bool(item: Any) -> bool:
    if not isinstance(item, bool):
        raise ValueError
    return item


def _string(item: Any) -> str:
    if not isinstance(item, str):
        raise ValueError
    item.encode()  # An unpaired surrogate raises a ValueError.
    return item


def _bytes(item: Any) -> bytes:
    if not isinstance(item, str):
        raise ValueError
    if len(item) % 4 == 0 and _STANDARD_BASE64.fullmatch(item):
        return a2b_base64(item)
    if not _is_base64(item):
        raise ValueError
    return urlsafe_b64decode(item + "==")


def _is_base64(text: str) -> bool:
    """Return whether `text` is standard or URL-safe base64.

    Padding is required if the length is a multiple of 4, and not allowed otherwise.
    """
    letters = text.replace("\r", "").replace("\n", "")
    match = _BASE64.fullmatch(letters)
    if match is None:
        return False
    return len(letters) % 4 == 0 if len(text) % 4 == 0 else not match[1] and len(letters) % 4 != 1


def _token(value: Any) -> str:
    """Return the first JSON token of a value, for error messages."""
    if isinstance(value, dict | list):
        return "{" if isinstance(value, dict) else "["
    return json.dumps(value, ensure_ascii=False).encode(errors="backslashreplace").decode()

"""Conversion of JSON requests to encoded protobuf messages, with upstream's error messages.

Python's protobuf JSON parser accepts values that upstream rejects, its errors mention Python types,
and it takes several times as long as the transaction that it parses. The result is the encoding
that a protobuf library would write, but no message object is built for it.
"""

from __future__ import annotations

import json
import re
from base64 import urlsafe_b64decode
from binascii import a2b_base64
from typing import Any, Final

from google.protobuf.message import Message

from services.etcd.mvcc.record import varint
from services.etcd.rpc.json_schema import Field, Schema, schema_of

_MAX_DEPTH: Final = 100
_INT32: Final = range(-(1 << 31), 1 << 31)
_INTEGERS: Final = {
    "int32": _INT32,
    "int64": range(-(1 << 63), 1 << 63),
    "uint32": range(1 << 32),
    "uint64": range(1 << 64),
}
_BASE64: Final = re.compile(r"[A-Za-z0-9+/_-]*(={0,2})")
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")


def from_json(kind: type[Message], value: Any) -> bytes:
    """Encode a JSON value as a `kind`. Unknown fields and unknown names of enum values are ignored.

    Raises ValueError if it is not an object, or if a field has a value of the wrong type.
    """
    return _message(schema_of(kind), value, 1)


def _message(schema: Schema, value: Any, depth: int) -> bytes:
    if not isinstance(value, dict):
        raise ValueError(f"syntax error: unexpected token {_token(value)}")
    if depth > _MAX_DEPTH:
        raise ValueError("exceeded max recursion depth")
    parts = [b""] * len(schema.by_number)
    oneofs: list[str] = []
    for name, item in value.items():
        field = schema.by_name.get(name)
        if field is None or item is None:
            continue
        if field.oneof:
            if field.oneof in oneofs:
                raise ValueError(f'error parsing "{name}", oneof {field.oneof} is already set')
            oneofs.append(field.oneof)
        if not field.is_repeated:
            parts[field.position] = _single(field, item, depth)
        elif isinstance(item, list):
            parts[field.position] = _repeated(field, item, depth)
        else:
            raise ValueError(f"syntax error: unexpected token {_token(item)}")
    return b"".join(parts)


def _single(field: Field, item: Any, depth: int) -> bytes:
    """Encode a field. A scalar's default value is left out, unless it selects a oneof's member."""
    content = _content(field, item, depth)
    if field.is_varint:
        is_omitted_default = content == b"\0" and not field.oneof
        if not content or is_omitted_default:  # An unknown enum name has no content.
            return b""
        return field.tag + content
    if content or field.oneof or field.type_name == "message":
        return _delimited(field, content)
    return b""


def _repeated(field: Field, items: list[Any], depth: int) -> bytes:
    if not field.is_varint:
        return b"".join([_delimited(field, _content(field, item, depth)) for item in items])
    packed = b"".join([_content(field, item, depth) for item in items])
    return _delimited(field, packed) if packed else b""


def _delimited(field: Field, content: bytes) -> bytes:
    return b"%b%b%b" % (field.tag, varint(len(content)), content)


def _content(field: Field, item: Any, depth: int) -> bytes:
    """Encode a value without tag and length. The result for an unknown enum name is empty."""
    if field.type_name == "message":
        return _message(field.schema, item, depth + 1)
    try:
        return _scalar(field, item)
    except ValueError:
        where = f"{field.type_name} field {field.json_name}"
        raise ValueError(f"invalid value for {where}: {_token(item)}") from None


def _scalar(field: Field, item: Any) -> bytes:
    if field.type_name == "bytes":
        return _bytes(item)
    if field.type_name == "string":
        return _string(item)
    if field.type_name == "bool":
        return _bool(item)
    if field.type_name == "enum":
        number = _enum(field.enum_numbers, item)
        return b"" if number is None else varint(number)
    return varint(_integer(_INTEGERS[field.type_name], item))


def _enum(numbers: dict[str, int], item: Any) -> int | None:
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
        fraction_or_exponent = match[2] or match[3]
        item = float(item) if fraction_or_exponent else int(item)
    if isinstance(item, float) and item.is_integer():
        item = int(item)
    if not isinstance(item, int) or isinstance(item, bool) or item not in allowed:
        raise ValueError
    return item


def _bool(item: Any) -> bytes:
    if not isinstance(item, bool):
        raise ValueError
    return b"\1" if item else b"\0"


def _string(item: Any) -> bytes:
    if not isinstance(item, str):
        raise ValueError
    return item.encode()  # An unpaired surrogate raises a ValueError.


def _bytes(item: Any) -> bytes:
    if not isinstance(item, str):
        raise ValueError
    if len(item) % 4 == 0 and not item.endswith("==="):
        try:
            return a2b_base64(item, strict_mode=True)
        except ValueError:
            pass  # It may still be URL-safe base64, or contain line breaks.
    if not _is_base64(item):
        raise ValueError
    return urlsafe_b64decode(item + "==")  # It needs padding, and ignores any excess.


def _is_base64(text: str) -> bool:
    """Return whether `text` is standard or URL-safe base64.

    Line breaks are ignored, except that they count in the length that selects the form. If that is
    a multiple of 4, the text must be fully padded. Otherwise it must have no padding.
    """
    letters = text.replace("\r", "").replace("\n", "")
    match = _BASE64.fullmatch(letters)
    if match is None:
        return False
    if len(text) % 4 == 0:
        return len(letters) % 4 == 0
    padding = match[1]
    return not padding and len(letters) % 4 != 1  # a single last letter cannot encode a byte


def _token(value: Any) -> str:
    """Return the first JSON token of a value, for error messages."""
    if isinstance(value, dict | list):
        return "{" if isinstance(value, dict) else "["
    return json.dumps(value, ensure_ascii=False).encode(errors="backslashreplace").decode()

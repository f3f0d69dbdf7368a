"""JSON encoding of protobuf messages as Go's `encoding/json` does it.

This differs from the canonical protobuf JSON mapping. Fields keep their .proto names and are
ordered by field number. Fields with default values are omitted. 64-bit integers and enums are JSON
numbers, and bytes are base64. A oneof becomes a nested object with a capitalised name.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable

from google.protobuf.message import Message

from services.lib.text.gotext import json_string


def encode(value: object) -> str:
    """Encode a message, a scalar, or a sequence or dict of these as JSON."""
    if isinstance(value, Message):
        value = fields_of(value)
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(value)
    if isinstance(value, bytes):
        return f'"{b64encode(value).decode()}"'
    if isinstance(value, str):
        return json_string(value)
    if isinstance(value, dict):
        pairs = (f"{json_string(key)}:{encode(item)}" for key, item in value.items())
        return f"{{{','.join(pairs)}}}"
    if isinstance(value, Iterable):
        return f"[{','.join(encode(item) for item in value)}]"
    raise TypeError(f"cannot encode {type(value).__name__} as JSON")


def fields_of(message: Message) -> dict[str, object]:
    """Return the set fields of a message as a dict, which callers can extend before encoding."""
    fields: dict[str, object] = {}
    for field, value in message.ListFields():
        oneof = field.containing_oneof
        if oneof is None:
            fields[field.name] = value
        elif field.message_type is not None:
            fields[oneof.name.capitalize()] = {field.name: value}
    return fields

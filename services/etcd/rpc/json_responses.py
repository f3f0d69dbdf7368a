"""Conversion of responses to JSON, with the mapping of protobuf's `MessageToDict`.

That function takes longer than the transaction whose response it converts. This module reads the
encoded message instead, in which the fields are in order and default values are left out.
"""

from __future__ import annotations

import json
from binascii import b2a_base64
from time import sleep
from typing import Final

from google.protobuf.message import Message

from services.etcd.mvcc.record import read_varint
from services.etcd.rpc.json_schema import Field, Schema, schema_of
from services.etcd.state.wire import signed

_FIELDS_PER_TURN: Final = 500


def to_json(message: Message) -> bytes:
    """Return a message as compact JSON, with the .proto file's names. It loses unknown fields."""
    message.DiscardUnknownFields()
    data = message.SerializeToString()
    out: list[bytes] = []
    _add_object(out, schema_of(type(message)), data, 0, len(data))
    return b"".join(out)


def _add_object(out: list[bytes], schema: Schema, data: bytes, at: int, end: int) -> None:
    """Append the message that is encoded in `data[at:end]`."""
    out.append(b"{")
    previous: Field | None = None
    count = 0
    while at < end:
        count += 1
        if count % _FIELDS_PER_TURN == 0:
            # This may run in a worker thread, and compiled code does not release the GIL itself.
            sleep(0)
        tag, at = read_varint(data, at)
        field = schema.by_number[tag >> 3]
        # The values of a repeated field are adjacent, and form one JSON array.
        if previous is not None:
            out.append(b"]," if previous.is_repeated and field is not previous else b",")
        if field is not previous:
            out.append(field.json_start)
        at = _add_value(out, field, data, at)
        previous = field
    out.append(b"]}" if previous is not None and previous.is_repeated else b"}")


def _add_value(out: list[bytes], field: Field, data: bytes, at: int) -> int:
    """Append the value that follows a field's tag, and return the offset after it."""
    number, at = read_varint(data, at)
    if field.is_varint and not field.is_repeated:
        out.append(_number(field, number))
        return at
    end = at + number  # for all other fields, the varint is the length
    if field.type_name == "message":
        # A list of millions of pieces would take long to join, without letting other threads run.
        inner: list[bytes] = []
        _add_object(inner, field.schema, data, at, end)
        out.append(b"".join(inner))
    elif field.type_name == "bytes":
        out.append(b'"%b"' % b2a_base64(data[at:end], newline=False))
    elif field.type_name == "string":
        out.append(json.dumps(data[at:end].decode(), ensure_ascii=False).encode())
    else:
        out.append(_packed_numbers(field, data[at:end]))
    return end


def _packed_numbers(field: Field, data: bytes) -> bytes:
    numbers: list[bytes] = []
    at = 0
    while at < len(data):
        number, at = read_varint(data, at)
        numbers.append(_number(field, number))
    return b",".join(numbers)


def _number(field: Field, unsigned: int) -> bytes:
    """Convert a varint's value. 64-bit integers become strings, which JavaScript cannot round."""
    if field.type_name == "int64":
        return b'"%d"' % signed(unsigned)
    if field.type_name == "uint64":
        return b'"%d"' % unsigned
    if field.type_name == "bool":
        return b"true" if unsigned else b"false"
    name = field.enum_names.get(signed(unsigned))
    return b"%d" % signed(unsigned) if name is None else b'"%b"' % name.encode()

"""What the JSON gateway needs from protobuf's descriptors, whose attributes are slow to read."""

from __future__ import annotations

from functools import cache
from typing import Final, cast, final

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from services.etcd.mvcc.record import varint

_TYPE_NAMES: Final = {
    FieldDescriptor.TYPE_MESSAGE: "message",
    FieldDescriptor.TYPE_BYTES: "bytes",
    FieldDescriptor.TYPE_STRING: "string",
    FieldDescriptor.TYPE_BOOL: "bool",
    FieldDescriptor.TYPE_ENUM: "enum",
    FieldDescriptor.TYPE_INT32: "int32",
    FieldDescriptor.TYPE_INT64: "int64",
    FieldDescriptor.TYPE_UINT32: "uint32",
    FieldDescriptor.TYPE_UINT64: "uint64",
}
"""The types that the API uses."""


@final
class Field:
    """A field of a message. `position` is its place among the fields, in the order of numbers."""

    def __init__(self, descriptor: FieldDescriptor, position: int) -> None:
        self.position: Final = position
        self.name: Final[str] = descriptor.name
        self.json_name: Final[str] = descriptor.json_name
        self.number: Final[int] = descriptor.number
        self.type_name: Final = _TYPE_NAMES[descriptor.type]
        self.is_repeated: Final[bool] = descriptor.is_repeated
        self.is_varint: Final = self.type_name not in ("message", "bytes", "string")
        is_delimited = self.is_repeated or not self.is_varint
        self.tag: Final = varint(self.number << 3 | (2 if is_delimited else 0))
        """The encoded number and wire type. Repeated varints are packed."""
        self.json_start: Final = f'"{self.name}":{"[" if self.is_repeated else ""}'.encode()
        """The JSON text before the field's first value."""
        oneof = descriptor.containing_oneof
        self.oneof: Final[str] = "" if oneof is None else oneof.full_name
        values = [] if descriptor.enum_type is None else list(descriptor.enum_type.values)
        self.enum_numbers: Final[dict[str, int]] = {value.name: value.number for value in values}
        self.enum_names: Final[dict[int, str]] = {value.number: value.name for value in values}
        self._descriptor = descriptor
        self._schema: Schema | None = None

    @property
    def schema(self) -> Schema:
        """The schema of a field of type message. It is found late, as messages can be recursive."""
        if self._schema is None:
            self._schema = _cached_schema(self._descriptor.message_type)
        return self._schema


@final
class Schema:
    """The fields of a message type."""

    def __init__(self, descriptor: Descriptor) -> None:
        self.by_number: Final[dict[int, Field]] = {}
        self.by_name: Final[dict[str, Field]] = {}
        """By the name in the .proto file, and by that in camelCase."""
        for position, number in enumerate(sorted(descriptor.fields_by_number)):
            field = Field(descriptor.fields_by_number[number], position)
            self.by_number[number] = field
            self.by_name[field.name] = field
            self.by_name[field.json_name] = field


_cached_schema: Final = cache(Schema)


def schema_of(kind: type[Message]) -> Schema:
    """Return the schema of a message class."""
    return _cached_schema(cast(Descriptor, kind.DESCRIPTOR))

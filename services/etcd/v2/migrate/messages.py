"""Reads the protobuf messages in upstream's files by field number."""

from __future__ import annotations

from services.etcd.raft.confchange.wire import fields
from services.etcd.raft.errors import ConfChangeError


class Message:
    """A decoded message. The constructor and the methods raise ValueError if it is malformed."""

    __slots__ = ("_fields",)

    def __init__(self, data: bytes) -> None:
        try:
            self._fields = dict(fields(data))
        except ConfChangeError:
            raise ValueError("malformed protobuf message") from None

    def has(self, field: int) -> bool:
        """Return whether the field is present."""
        return field in self._fields

    def number(self, field: int) -> int:
        """Return an unsigned integer or boolean field, or 0."""
        value = self._fields.get(field, 0)
        if isinstance(value, bytes):
            raise ValueError(f"protobuf field {field} is not a number")
        return value

    def data(self, field: int) -> bytes:
        """Return a string, bytes or message field, or b""."""
        value = self._fields.get(field, b"")
        if isinstance(value, int):
            raise ValueError(f"protobuf field {field} is a number")
        return value

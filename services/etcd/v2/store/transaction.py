"""An encoder for v3 transactions. It writes the bytes directly, which is faster than protobuf."""

from __future__ import annotations

from typing import Final, final

from services.etcd.mvcc.record import mod_revision, varint
from services.etcd.rpc.service_base import KV_OVERHEAD
from services.etcd.state.results import Result

# The `result` and `target` fields of a Compare, and the start of its operand.
_VERSION_IS_ZERO: Final = b"\x20\x00"
_VERSION_IS_POSITIVE: Final = b"\x08\x01\x20\x00"
_CREATE_REVISION_IS: Final = b"\x10\x01\x28"
_MOD_REVISION_IS: Final = b"\x10\x02\x30"
_VALUE_IS: Final = b"\x10\x03\x3a"

# The protobuf tags of the fields that have a length, each named after its message and field.
_COMPARE_KEY: Final = b"\x1a"
_COMPARE_RANGE_END: Final = b"\x82\x04"
_TXN_COMPARE: Final = b"\x0a"
_TXN_SUCCESS: Final = b"\x12"
_OP_PUT: Final = b"\x12"
_OP_DELETE: Final = b"\x1a"
_OP_TXN: Final = b"\x22"
_DELETE_KEY: Final = b"\x0a"
_DELETE_RANGE_END: Final = b"\x12"

_SUCCEEDED_IS_TRUE: Final = b"\x10\x01"
"""The `succeeded` field of a TxnResponse, with its value."""


def _field(tag: bytes, payload: bytes) -> bytes:
    return b"%b%b%b" % (tag, varint(len(payload)), payload)


@final
class Transaction:
    """A TxnRequest with comparisons and a success branch.

    "Below `key`" means all the v3 keys that start with `key` and a slash. Their range ends at
    `key + b"0"`, because "0" is the character after the slash.
    """

    __slots__ = ("_fields", "growth", "size")

    def __init__(self) -> None:
        self._fields: list[bytes] = []
        self.size = 0
        """The length of the encoding."""
        self.growth = 0
        """The most that the puts can add to the store, for the quota."""

    def encode(self) -> bytes:
        """Return the serialised request."""
        return b"".join(self._fields)

    def _add(self, tag: bytes, payload: bytes) -> None:
        field = _field(tag, payload)
        self._fields.append(field)
        self.size += len(field)

    # --- comparisons

    def _require(self, key: bytes, condition: bytes) -> None:
        self._add(_TXN_COMPARE, _field(_COMPARE_KEY, key) + condition)

    def require_exists(self, key: bytes, exists: bool) -> None:
        """Require that a key exists, or that it does not."""
        self._require(key, _VERSION_IS_POSITIVE if exists else _VERSION_IS_ZERO)

    def require_below(self, key: bytes, exists: bool) -> None:
        """Require that some key exists below `key`, or that none does."""
        condition = _VERSION_IS_POSITIVE if exists else _VERSION_IS_ZERO
        self._require(key + b"/", condition + _field(_COMPARE_RANGE_END, key + b"0"))

    def require_unchanged(self, key: bytes, record: bytes | None) -> None:
        """Require that a key still has this record, or with None that it does not exist."""
        self._require(key, _MOD_REVISION_IS + varint(0 if record is None else mod_revision(record)))

    def require_created(self, key: bytes, revision: int) -> None:
        """Require that a key was created at `revision`, or with 0 that it does not exist."""
        self._require(key, _CREATE_REVISION_IS + varint(revision))

    def require_value(self, key: bytes, value: bytes) -> None:
        """Require that a key exists and has this value."""
        self._require(key, _field(_VALUE_IS, value))

    # --- operations

    def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        # A PutRequest: 0x0a is the tag of its key, and 0x12 that of its value.
        request = b"\x0a%b%b\x12%b%b" % (varint(len(key)), key, varint(len(value)), value)
        self._add(_TXN_SUCCESS, _field(_OP_PUT, request))
        self.growth += KV_OVERHEAD + len(key) + len(value)

    def delete(self, key: bytes) -> None:
        """Delete a key, if it exists."""
        self._add(_TXN_SUCCESS, _field(_OP_DELETE, _field(_DELETE_KEY, key)))

    def delete_below(self, key: bytes) -> None:
        """Delete all keys below `key`."""
        bounds = _field(_DELETE_KEY, key + b"/") + _field(_DELETE_RANGE_END, key + b"0")
        self._add(_TXN_SUCCESS, _field(_OP_DELETE, bounds))

    def nest(self, inner: Transaction) -> None:
        """Run `inner` if its comparisons hold. This transaction succeeds either way."""
        self._add(_TXN_SUCCESS, _field(_OP_TXN, inner.encode()))
        self.growth += inner.growth


def succeeded(result: Result) -> bool:
    """Return whether the comparisons of an applied transaction held."""
    return result.body.startswith(_SUCCEEDED_IS_TRUE)

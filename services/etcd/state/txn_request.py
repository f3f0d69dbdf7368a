"""A TxnRequest as plain objects, and its decoder.

A transaction is checked, authorized and executed, and each access to a protobuf message's field
costs more than the work that it serves. So the request is decoded in one pass. The decoder takes
only the encoding that protobuf libraries produce, on which all of them agree. Anything else is
first rewritten or rejected by `requests`. The field numbers are those of `api/rpc.proto`.
"""

from __future__ import annotations

from typing import Final, TypeAlias, final

from services.etcd.api import rpc_pb2
from services.etcd.mvcc.query import RangeQuery
from services.etcd.state.requests import parser
from services.etcd.state.wire import Put, Range

VERSION: Final = 0
CREATE: Final = 1
MOD: Final = 2
VALUE: Final = 3
LEASE: Final = 4
"""The values of `Compare.CompareTarget`."""

_FIRST_OPERAND: Final = 4
"""The field number of VERSION's operand. Those of the other targets follow in the same order."""

# Protobuf wire types.
_VARINT: Final = 0
_LENGTH_DELIMITED: Final = 2

_USUAL_DEPTH: Final = 8
"""Deeper nesting is left to the protobuf runtime, which has the limit."""


@final
class Comparison:
    """A condition on a key or a range. An operand that does not match `target` is ignored."""

    def __init__(self) -> None:
        self.key = b""
        self.end = b""
        self.result = 0
        self.target = VERSION
        self.number = 0
        """The operand of every target but VALUE."""
        self.value = b""


@final
class Delete:
    """The fields of a DeleteRangeRequest."""

    def __init__(self, key: bytes = b"", end: bytes = b"", prev_kv: bool = False) -> None:
        self.key = key
        self.end = end
        self.prev_kv = prev_kv


@final
class Txn:
    """The fields of a TxnRequest."""

    def __init__(self) -> None:
        self.raw = b""
        """The encoding for the Raft log. It is empty in a nested transaction."""
        self.comparisons: list[Comparison] = []
        self.success: list[Operation] = []
        self.failure: list[Operation] = []

    @property
    def operations(self) -> list[Operation]:
        """The operations of both branches."""
        return self.success + self.failure


Operation: TypeAlias = Put | Range | Delete | Txn | None
"""A RequestOp. None is one without a request, which `validation` rejects."""

_parse = parser(rpc_pb2.TxnRequest)


def read_txn(raw: bytes) -> Txn:
    """Parse a TxnRequest. Raises DecodeError if it is malformed."""
    try:
        txn = _txn(_Fields(raw, 0, len(raw)), _USUAL_DEPTH)
    except _UnusualEncoding:
        raw = _parse(raw).SerializeToString()
        # The runtime has checked the nesting, so pass a depth that cannot be reached.
        txn = _txn(_Fields(raw, 0, len(raw)), max_depth=len(raw))
    txn.raw = raw
    return txn


class _UnusualEncoding(Exception):
    """The input is malformed, or has something that a protobuf library would not write."""


@final
class _Fields:
    """A cursor over one message. After `next`, the caller reads the value by the field's type."""

    def __init__(self, data: bytes, start: int, end: int) -> None:
        self._data = data
        self._at = start
        self._end = end
        self._wire_type = 0

    def next(self) -> int:
        """Return the number of the next field, or 0 at the end of the message."""
        if self._at == self._end:
            return 0
        tag = self._varint()
        if tag < 8:  # the field number is not positive
            raise _UnusualEncoding
        self._wire_type = tag & 7
        return tag >> 3

    def int64(self) -> int:
        if self._wire_type != _VARINT:
            raise _UnusualEncoding
        return self._varint()

    def enum(self) -> int:
        number = self.int64()
        if not -(1 << 31) <= number < 1 << 31:
            raise _UnusualEncoding
        return number

    def flag(self) -> bool:
        return self.int64() != 0

    def content(self) -> bytes:
        start = self._skip_content()
        return self._data[start : self._at]

    def message(self) -> _Fields:
        start = self._skip_content()
        return _Fields(self._data, start, self._at)

    def _skip_content(self) -> int:
        """Move past a length-delimited value, and return the offset at which it starts."""
        size = self._varint()
        start = self._at
        if self._wire_type != _LENGTH_DELIMITED or size < 0 or start + size > self._end:
            raise _UnusualEncoding
        self._at = start + size
        return start

    def _varint(self) -> int:
        """Read a signed 64-bit varint that has no padding."""
        at = self._at
        if at < self._end and self._data[at] < 128:
            self._at = at + 1
            return self._data[at]
        number = 0
        shift = 0
        while self._at < self._end:
            byte = self._data[self._at]
            self._at += 1
            if shift == 63 and byte == 1:  # the tenth byte holds only the sign bit
                return number - (1 << 63)
            is_padding = shift > 0 and byte == 0
            if shift == 63 or is_padding:
                break
            number |= (byte & 127) << shift
            if byte < 128:
                return number
            shift += 7
        raise _UnusualEncoding


def _txn(fields: _Fields, max_depth: int) -> Txn:
    txn = Txn()
    while field := fields.next():
        if field == 1:
            txn.comparisons.append(_comparison(fields.message()))
        elif field == 2:
            txn.success.append(_operation(fields.message(), max_depth))
        elif field == 3:
            txn.failure.append(_operation(fields.message(), max_depth))
        else:
            raise _UnusualEncoding
    return txn


def _comparison(fields: _Fields) -> Comparison:
    comparison = Comparison()
    operand_for = -1  # the target whose operand was read, or -1
    while field := fields.next():
        if field == 1:
            comparison.result = fields.enum()
        elif field == 2:
            comparison.target = fields.enum()
        elif field == 3:
            comparison.key = fields.content()
        elif field == 64:
            comparison.end = fields.content()
        elif field > _FIRST_OPERAND + LEASE or operand_for >= 0:
            raise _UnusualEncoding  # an unknown field, or a second operand
        else:
            operand_for = field - _FIRST_OPERAND
            if operand_for == VALUE:
                comparison.value = fields.content()
            else:
                comparison.number = fields.int64()
    if operand_for != comparison.target:
        comparison.number = 0
    return comparison


def _operation(fields: _Fields, max_depth: int) -> Operation:
    field = fields.next()
    if not field:
        return None
    request = fields.message()
    if fields.next():  # a RequestOp has only one request
        raise _UnusualEncoding
    if field == 1:
        return _range(request)
    if field == 2:
        return _put(request)
    if field == 3:
        return _delete(request)
    if field == 4 and max_depth:
        return _txn(request, max_depth - 1)
    raise _UnusualEncoding


def _put(fields: _Fields) -> Put:
    key = value = b""
    lease = 0
    prev_kv = ignore_value = ignore_lease = False
    while field := fields.next():
        if field == 1:
            key = fields.content()
        elif field == 2:
            value = fields.content()
        elif field == 3:
            lease = fields.int64()
        elif field == 4:
            prev_kv = fields.flag()
        elif field == 5:
            ignore_value = fields.flag()
        elif field == 6:
            ignore_lease = fields.flag()
        else:
            raise _UnusualEncoding
    # The put needs no encoding of its own, because the whole transaction goes into the log.
    return Put(b"", key, value, lease, prev_kv, ignore_value, ignore_lease)


def _delete(fields: _Fields) -> Delete:
    deletion = Delete()
    while field := fields.next():
        if field == 1:
            deletion.key = fields.content()
        elif field == 2:
            deletion.end = fields.content()
        elif field == 3:
            deletion.prev_kv = fields.flag()
        else:
            raise _UnusualEncoding
    return deletion


def _range(fields: _Fields) -> Range:
    key = end = b""
    options: dict[int, int] = {}  # the numeric fields, by field number
    while field := fields.next():
        if field == 1:
            key = fields.content()
        elif field == 2:
            end = fields.content()
        elif field in (5, 6):  # sort_order and sort_target
            options[field] = fields.enum()
        elif field <= 13:
            options[field] = fields.int64()
        else:
            raise _UnusualEncoding
    if not options:
        return Range(RangeQuery(key, end))
    query = RangeQuery(
        key,
        end,
        limit=options.get(3, 0),
        revision=options.get(4, 0),
        sort_order=options.get(5, 0),
        sort_target=options.get(6, 0),
        keys_only=bool(options.get(8)),
        count_only=bool(options.get(9)),
        min_mod_revision=options.get(10, 0),
        max_mod_revision=options.get(11, 0),
        min_create_revision=options.get(12, 0),
        max_create_revision=options.get(13, 0),
    )
    return Range(query, serializable=bool(options.get(7)))

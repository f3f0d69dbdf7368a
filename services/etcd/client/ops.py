"""Immutable key-value operations, to pass to `Kv.do` or to combine into transactions.

    txn = (
        Txn()
        .when(Compare.create_revision("lock").equals(0))
        .then(Put("lock", "mine", lease=lease.id))
        .otherwise(Get("lock"))
    )
    result = await client.kv.do(txn)

A `Txn` is itself an operation, so transactions can be nested.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum

from services.etcd.api import rpc_pb2 as pb

Text = bytes | str
"""A key or value. A `str` is encoded as UTF-8."""

ALL_FROM = b"\0"
"""As a range end, "no upper bound". As a range start, the smallest possible key."""


def as_bytes(text: Text) -> bytes:
    """Encode a `str` as UTF-8. Return `bytes` unchanged."""
    return text.encode() if isinstance(text, str) else text


def prefix_end(prefix: bytes) -> bytes:
    """Return the exclusive range end that covers all keys starting with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else ALL_FROM


def key_range(key: Text, range_end: Text, prefix: bool, from_key: bool) -> tuple[bytes, bytes]:
    """Return the `key` and `range_end` fields of a request.

    With `prefix` or `from_key`, an empty key selects all keys.

    Raises:
        ValueError: more than one of `range_end`, `prefix` and `from_key` is set.
    """
    start = as_bytes(key)
    end = as_bytes(range_end)
    if (bool(end), prefix, from_key).count(True) > 1:
        raise ValueError("only one of range_end, prefix and from_key may be set")
    if from_key or (prefix and not start):
        return start or ALL_FROM, ALL_FROM
    return start, prefix_end(start) if prefix else end


class SortTarget(Enum):
    """The field to sort the results of a `Get` by."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MODIFY = 3
    VALUE = 4


class SortOrder(Enum):
    """The sort direction for the results of a `Get`."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


@dataclass(frozen=True, slots=True)
class Get:
    """A read of one key, the range `[key, range_end)`, a prefix, or all keys >= `key`."""

    key: Text
    range_end: Text = b""
    prefix: bool = False
    from_key: bool = False
    limit: int = 0
    """The maximum number of keys to return, or 0 for no limit."""
    revision: int = 0
    """The revision to read at, or 0 for the latest."""
    order: SortOrder = SortOrder.NONE
    target: SortTarget = SortTarget.KEY
    serializable: bool = False
    """Read the member's local state. This needs no quorum, but the result may be stale."""
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0

    def message(self) -> pb.RangeRequest:
        """Return the protobuf request."""
        start, end = key_range(self.key, self.range_end, self.prefix, self.from_key)
        order = self.order
        if self.target is SortTarget.KEY and order is SortOrder.ASCEND:
            order = SortOrder.NONE  # keys are already in ascending order, so skip the sort
        return pb.RangeRequest(
            key=start,
            range_end=end,
            limit=self.limit,
            revision=self.revision,
            sort_order=pb.RangeRequest.SortOrder.ValueType(order.value),
            sort_target=pb.RangeRequest.SortTarget.ValueType(self.target.value),
            serializable=self.serializable,
            keys_only=self.keys_only,
            count_only=self.count_only,
            min_mod_revision=self.min_mod_revision,
            max_mod_revision=self.max_mod_revision,
            min_create_revision=self.min_create_revision,
            max_create_revision=self.max_create_revision,
        )

    def request_op(self) -> pb.RequestOp:
        """Return the request as a `RequestOp`, for use in a transaction."""
        return pb.RequestOp(request_range=self.message())


@dataclass(frozen=True, slots=True)
class Put:
    """A write of one key."""

    key: Text
    value: Text = b""
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    """Keep the key's value and change only its lease; the key must exist."""
    ignore_lease: bool = False

    def message(self) -> pb.PutRequest:
        """Return the protobuf request."""
        return pb.PutRequest(
            key=as_bytes(self.key),
            value=as_bytes(self.value),
            lease=self.lease,
            prev_kv=self.prev_kv,
            ignore_value=self.ignore_value,
            ignore_lease=self.ignore_lease,
        )

    def request_op(self) -> pb.RequestOp:
        """Return the request as a `RequestOp`, for use in a transaction."""
        return pb.RequestOp(request_put=self.message())


@dataclass(frozen=True, slots=True)
class Delete:
    """A deletion of one key, the range `[key, range_end)`, a prefix, or all keys >= `key`."""

    key: Text
    range_end: Text = b""
    prefix: bool = False
    from_key: bool = False
    prev_kv: bool = False

    def message(self) -> pb.DeleteRangeRequest:
        """Return the protobuf request."""
        start, end = key_range(self.key, self.range_end, self.prefix, self.from_key)
        return pb.DeleteRangeRequest(key=start, range_end=end, prev_kv=self.prev_kv)

    def request_op(self) -> pb.RequestOp:
        """Return the request as a `RequestOp`, for use in a transaction."""
        return pb.RequestOp(request_delete_range=self.message())


class Relation(Enum):
    """The comparison operator of a `Compare`."""

    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


@dataclass(frozen=True, slots=True)
class Compare:
    """A transaction condition on one key, or on every key in a range.

    Select a field with a class method, then apply an operator: `Compare.value("k").equals("v")`.
    For a key that does not exist, the version, revisions and lease are 0, and every comparison of
    the value fails.
    """

    field: str
    key: Text
    range_end: Text = b""
    relation: Relation = Relation.EQUAL
    operand: int | bytes = 0

    @classmethod
    def version(cls, key: Text, range_end: Text = b"") -> Compare:
        """Compare the key's version: the number of writes since the key was created."""
        return cls("version", key, range_end)

    @classmethod
    def create_revision(cls, key: Text, range_end: Text = b"") -> Compare:
        """Compare the revision that created the key. It is 0 if the key does not exist."""
        return cls("create_revision", key, range_end)

    @classmethod
    def mod_revision(cls, key: Text, range_end: Text = b"") -> Compare:
        """Compare the revision that last modified the key."""
        return cls("mod_revision", key, range_end)

    @classmethod
    def value(cls, key: Text, range_end: Text = b"") -> Compare:
        """Compare the key's value, as bytes."""
        return cls("value", key, range_end)

    @classmethod
    def lease(cls, key: Text, range_end: Text = b"") -> Compare:
        """Compare the ID of the key's lease."""
        return cls("lease", key, range_end)

    def equals(self, operand: int | Text) -> Compare:
        """Return the condition `field == operand`."""
        return self.relates(Relation.EQUAL, operand)

    def differs(self, operand: int | Text) -> Compare:
        """Return the condition `field != operand`."""
        return self.relates(Relation.NOT_EQUAL, operand)

    def greater(self, operand: int | Text) -> Compare:
        """Return the condition `field > operand`."""
        return self.relates(Relation.GREATER, operand)

    def less(self, operand: int | Text) -> Compare:
        """Return the condition `field < operand`."""
        return self.relates(Relation.LESS, operand)

    def relates(self, relation: Relation, operand: int | Text) -> Compare:
        """Return the condition with this operator and operand.

        Raises:
            TypeError: the operand's type does not match the field.
        """
        plain: int | bytes = operand if isinstance(operand, int) else as_bytes(operand)
        if isinstance(plain, int) == (self.field == "value"):
            expected = "str or bytes" if self.field == "value" else "an integer"
            raise TypeError(f"{self.field} must be compared with {expected}")
        return replace(self, relation=relation, operand=plain)

    def message(self) -> pb.Compare:
        """Return the protobuf message."""
        message = pb.Compare(
            result=pb.Compare.CompareResult.ValueType(self.relation.value),
            target=_TARGETS[self.field],
            key=as_bytes(self.key),
            range_end=as_bytes(self.range_end),
        )
        setattr(message, self.field, self.operand)
        return message


_TARGETS = {
    "version": pb.Compare.VERSION,
    "create_revision": pb.Compare.CREATE,
    "mod_revision": pb.Compare.MOD,
    "value": pb.Compare.VALUE,
    "lease": pb.Compare.LEASE,
}


@dataclass(frozen=True, slots=True)
class Txn:
    """An atomic transaction. It runs `success` if all `conditions` hold, otherwise `failure`."""

    conditions: tuple[Compare, ...] = ()
    success: tuple[Op, ...] = ()
    failure: tuple[Op, ...] = ()

    def when(self, *conditions: Compare) -> Txn:
        """Return a copy with these conditions added."""
        return replace(self, conditions=self.conditions + conditions)

    def then(self, *ops: Op) -> Txn:
        """Return a copy with these operations added to the success branch."""
        return replace(self, success=self.success + ops)

    def otherwise(self, *ops: Op) -> Txn:
        """Return a copy with these operations added to the failure branch."""
        return replace(self, failure=self.failure + ops)

    @property
    def writes(self) -> bool:
        """Whether either branch contains a write."""
        return any(
            op.writes if isinstance(op, Txn) else not isinstance(op, Get)
            for op in self.success + self.failure
        )

    def message(self) -> pb.TxnRequest:
        """Return the protobuf request."""
        return pb.TxnRequest(
            compare=[condition.message() for condition in self.conditions],
            success=[op.request_op() for op in self.success],
            failure=[op.request_op() for op in self.failure],
        )

    def request_op(self) -> pb.RequestOp:
        """Return the request as a `RequestOp`, for nesting in another transaction."""
        return pb.RequestOp(request_txn=self.message())


Op = Get | Put | Delete | Txn

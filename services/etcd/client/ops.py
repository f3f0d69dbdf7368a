"""Operations on keys, as values: what `Kv.do` carries out and transactions are built from.

    txn = (
        Txn()
        .when(Compare.create_revision("lock").equals(0))
        .then(Put("lock", "mine", lease=lease.id))
        .otherwise(Get("lock"))
    )
    result = await client.kv.do(txn)

A `Txn` is an operation too, so transactions nest.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum

from services.etcd.api import rpc_pb2 as pb

Text = bytes | str
"""A key or value; text is encoded as UTF-8."""

ALL_FROM = b"\0"
"""As a range's end: every key from its start on. As a start: the first key there can be."""


def as_bytes(text: Text) -> bytes:
    """The bytes that go on the wire."""
    return text.encode() if isinstance(text, str) else text


def prefix_end(prefix: bytes) -> bytes:
    """The first key behind all that begin with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else ALL_FROM


def key_range(key: Text, range_end: Text, prefix: bool, from_key: bool) -> tuple[bytes, bytes]:
    """Start and end of a range on the wire. An empty start means the first key.

    Raises:
        ValueError: more than one way to end the range is given.
    """
    start, end = as_bytes(key), as_bytes(range_end)
    if (bool(end), prefix, from_key).count(True) > 1:
        raise ValueError("a range ends by one of range_end, prefix and from_key")
    if from_key or (prefix and not start):
        return start or ALL_FROM, ALL_FROM
    return start, prefix_end(start) if prefix else end


class SortTarget(Enum):
    """What a range is ordered by."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MODIFY = 3
    VALUE = 4


class SortOrder(Enum):
    """The direction of a sorted range."""

    NONE = 0
    ASCEND = 1
    DESCEND = 2


@dataclass(frozen=True, slots=True)
class Get:
    """Read a key, a range `[key, range_end)`, a prefix, or all from a key on."""

    key: Text
    range_end: Text = b""
    prefix: bool = False
    from_key: bool = False
    limit: int = 0
    """Most keys to return; 0 for all."""
    revision: int = 0
    """Of the store; 0 for now."""
    order: SortOrder = SortOrder.NONE
    target: SortTarget = SortTarget.KEY
    serializable: bool = False
    """Take what the asked member has, which may lag behind; needs no majority."""
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0

    def message(self) -> pb.RangeRequest:
        """The request on the wire."""
        start, end = key_range(self.key, self.range_end, self.prefix, self.from_key)
        order = self.order
        if self.target is SortTarget.KEY and order is SortOrder.ASCEND:
            order = SortOrder.NONE  # keys come in ascending order anyway, without a sort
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
        """The request as an operation of a transaction."""
        return pb.RequestOp(request_range=self.message())


@dataclass(frozen=True, slots=True)
class Put:
    """Write a key."""

    key: Text
    value: Text = b""
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    """Keep the key's value and change only its lease; the key must exist."""
    ignore_lease: bool = False

    def message(self) -> pb.PutRequest:
        """The request on the wire."""
        return pb.PutRequest(
            key=as_bytes(self.key),
            value=as_bytes(self.value),
            lease=self.lease,
            prev_kv=self.prev_kv,
            ignore_value=self.ignore_value,
            ignore_lease=self.ignore_lease,
        )

    def request_op(self) -> pb.RequestOp:
        """The request as an operation of a transaction."""
        return pb.RequestOp(request_put=self.message())


@dataclass(frozen=True, slots=True)
class Delete:
    """Delete a key, a range `[key, range_end)`, a prefix, or all from a key on."""

    key: Text
    range_end: Text = b""
    prefix: bool = False
    from_key: bool = False
    prev_kv: bool = False

    def message(self) -> pb.DeleteRangeRequest:
        """The request on the wire."""
        start, end = key_range(self.key, self.range_end, self.prefix, self.from_key)
        return pb.DeleteRangeRequest(key=start, range_end=end, prev_kv=self.prev_kv)

    def request_op(self) -> pb.RequestOp:
        """The request as an operation of a transaction."""
        return pb.RequestOp(request_delete_range=self.message())


class Relation(Enum):
    """How a comparison relates what a key has to what is expected."""

    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


@dataclass(frozen=True, slots=True)
class Compare:
    """A condition on a key, or on all keys of a range.

    Made by `Compare.version(key)` and its siblings, then one of the relations:
    `Compare.value("k").equals("v")`. A key that does not exist has version, revisions and
    lease 0 and no value that anything compares with.
    """

    field: str
    key: Text
    range_end: Text = b""
    relation: Relation = Relation.EQUAL
    operand: int | bytes = 0

    @classmethod
    def version(cls, key: Text, range_end: Text = b"") -> Compare:
        """Number of writes since the key was made."""
        return cls("version", key, range_end)

    @classmethod
    def create_revision(cls, key: Text, range_end: Text = b"") -> Compare:
        """The revision that made the key; 0 asks whether it exists."""
        return cls("create_revision", key, range_end)

    @classmethod
    def mod_revision(cls, key: Text, range_end: Text = b"") -> Compare:
        """The revision that wrote the key last."""
        return cls("mod_revision", key, range_end)

    @classmethod
    def value(cls, key: Text, range_end: Text = b"") -> Compare:
        """The key's value, compared as bytes."""
        return cls("value", key, range_end)

    @classmethod
    def lease(cls, key: Text, range_end: Text = b"") -> Compare:
        """The id of the key's lease."""
        return cls("lease", key, range_end)

    def equals(self, operand: int | Text) -> Compare:
        """True where both are the same."""
        return self.relates(Relation.EQUAL, operand)

    def differs(self, operand: int | Text) -> Compare:
        """True where they are not."""
        return self.relates(Relation.NOT_EQUAL, operand)

    def greater(self, operand: int | Text) -> Compare:
        """True where the key's is greater."""
        return self.relates(Relation.GREATER, operand)

    def less(self, operand: int | Text) -> Compare:
        """True where the key's is less."""
        return self.relates(Relation.LESS, operand)

    def relates(self, relation: Relation, operand: int | Text) -> Compare:
        """This condition with the given relation."""
        plain: int | bytes = operand if isinstance(operand, int) else as_bytes(operand)
        if isinstance(plain, int) == (self.field == "value"):
            wanted = "text" if self.field == "value" else "a number"
            raise TypeError(f"{self.field} is compared with {wanted}")
        return replace(self, relation=relation, operand=plain)

    def message(self) -> pb.Compare:
        """The condition on the wire."""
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
    """Do one of two lists of operations at one revision, by whether all conditions hold."""

    conditions: tuple[Compare, ...] = ()
    success: tuple[Op, ...] = ()
    failure: tuple[Op, ...] = ()

    def when(self, *conditions: Compare) -> Txn:
        """This transaction with more conditions."""
        return replace(self, conditions=self.conditions + conditions)

    def then(self, *ops: Op) -> Txn:
        """This transaction with more operations for when all hold."""
        return replace(self, success=self.success + ops)

    def otherwise(self, *ops: Op) -> Txn:
        """This transaction with more operations for when one does not hold."""
        return replace(self, failure=self.failure + ops)

    @property
    def writes(self) -> bool:
        """Whether either branch may change anything."""
        return any(
            op.writes if isinstance(op, Txn) else not isinstance(op, Get)
            for op in self.success + self.failure
        )

    def message(self) -> pb.TxnRequest:
        """The request on the wire."""
        return pb.TxnRequest(
            compare=[condition.message() for condition in self.conditions],
            success=[op.request_op() for op in self.success],
            failure=[op.request_op() for op in self.failure],
        )

    def request_op(self) -> pb.RequestOp:
        """The request as an operation of an outer transaction."""
        return pb.RequestOp(request_txn=self.message())


Op = Get | Put | Delete | Txn

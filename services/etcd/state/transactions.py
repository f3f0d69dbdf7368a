"""Execution of transactions: comparisons select the branches, which then run at one revision.

All comparisons, including those of nested transactions, see the state before the transaction. Every
possible failure is checked before the first operation runs, because writes cannot be rolled back.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Final, TypeAlias

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import AuthInfo
from services.etcd.auth.store import AuthStore
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.record import create_revision, lease, mod_revision, value, version
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.txn import WriteTxn
from services.etcd.state.keys import (
    Reader,
    apply_delete,
    apply_put,
    check_key_exists,
    check_lease,
    range_body,
    read,
)
from services.etcd.state.wire import (
    Put,
    Range,
    delimited,
    inner_header,
    put_from_proto,
    range_from_proto,
)

_SUCCEEDED: Final = b"\x10\x01"

# Looking an enum value up in a message class is slow.
_VERSION: Final = rpc_pb2.Compare.VERSION
_CREATE: Final = rpc_pb2.Compare.CREATE
_MOD: Final = rpc_pb2.Compare.MOD
_VALUE: Final = rpc_pb2.Compare.VALUE
_LEASE: Final = rpc_pb2.Compare.LEASE
_EQUAL: Final = rpc_pb2.Compare.EQUAL
_GREATER: Final = rpc_pb2.Compare.GREATER
_LESS: Final = rpc_pb2.Compare.LESS
_NOT_EQUAL: Final = rpc_pb2.Compare.NOT_EQUAL


def is_read_only(request: rpc_pb2.TxnRequest) -> bool:
    """Return whether all operations are ranges, so that the transaction can bypass the log."""
    return all(op.HasField("request_range") for op in _all_ops(request))


def is_serializable(request: rpc_pb2.TxnRequest) -> bool:
    """Return whether all ranges of a read-only transaction allow a serializable (local) read."""
    return all(op.request_range.serializable for op in _all_ops(request))


def _all_ops(request: rpc_pb2.TxnRequest) -> Iterator[rpc_pb2.RequestOp]:
    yield from request.success
    yield from request.failure


def max_growth(request: rpc_pb2.TxnRequest, overhead: int) -> int:
    """Return the most bytes that either branch can add to the store, with `overhead` per put."""

    def branch_growth(ops: Iterator[rpc_pb2.RequestOp]) -> int:
        total = 0
        for op in ops:
            if op.HasField("request_put"):
                total += overhead + len(op.request_put.key) + len(op.request_put.value)
            elif op.HasField("request_txn"):
                total += max_growth(op.request_txn, overhead)
        return total

    return max(branch_growth(iter(request.success)), branch_growth(iter(request.failure)))


def check_permission(auth: AuthStore, info: AuthInfo, request: rpc_pb2.TxnRequest) -> None:
    """Raise EtcdError unless the user may perform every operation in both branches."""
    for compare in request.compare:
        auth.check_read(info, compare.key, compare.range_end)
    for op in _all_ops(request):
        kind = op.WhichOneof("request")
        if kind == "request_range":
            auth.check_read(info, op.request_range.key, op.request_range.range_end)
        elif kind == "request_put":
            auth.check_write(info, op.request_put.key)
            if op.request_put.prev_kv:
                auth.check_read(info, op.request_put.key)
        elif kind == "request_delete_range":
            deletion = op.request_delete_range
            if deletion.prev_kv:
                auth.check_read(info, deletion.key, deletion.range_end)
            auth.check_write(info, deletion.key, deletion.range_end)
        elif kind == "request_txn":
            check_permission(auth, info, op.request_txn)


# ---- comparisons


def holds(store: Store, compare: rpc_pb2.Compare) -> bool:
    """Return whether a comparison holds for every key in its range.

    For a key that does not exist, the revisions, version and lease are 0, and every comparison of
    the value fails.
    """
    key, end = compare.key, compare.range_end
    if not end:
        return _holds_for(store.get(key), compare)
    records = store.range(RangeQuery(key, end)).records
    if not records:
        return _holds_for(None, compare)
    return all(_holds_for(record, compare) for record in records)


def _holds_for(record: bytes | None, compare: rpc_pb2.Compare) -> bool:
    target, result = compare.target, compare.result
    if target != _VALUE:
        difference = _difference(record, target, compare)
    elif record is None:
        return False
    else:
        difference = _sign(value(record), compare.value)
    if result == _EQUAL:
        return difference == 0
    if result == _GREATER:
        return difference > 0
    if result == _LESS:
        return difference < 0
    if result == _NOT_EQUAL:
        return difference != 0
    return True


def _difference(record: bytes | None, target: int, compare: rpc_pb2.Compare) -> int:
    """Return an integer field of the record minus the operand. An unknown target is equal."""
    if target == _VERSION:
        return (0 if record is None else version(record)) - compare.version
    if target == _MOD:
        return (0 if record is None else mod_revision(record)) - compare.mod_revision
    if target == _CREATE:
        return (0 if record is None else create_revision(record)) - compare.create_revision
    if target == _LEASE:
        return (0 if record is None else lease(record)) - compare.lease
    return 0


def _sign(left: bytes, right: bytes) -> int:
    return (left > right) - (left < right)


# ---- execution


class Plan:
    """A transaction whose branch has been selected, including those of nested transactions."""

    __slots__ = ("steps", "succeeded")

    def __init__(self, store: Store, request: rpc_pb2.TxnRequest) -> None:
        # Slicing a repeated field is faster than iterating it, which ends with an exception.
        self.succeeded = all(holds(store, compare) for compare in request.compare[:])
        ops = request.success if self.succeeded else request.failure
        self.steps: list[_Step] = [_step(store, op) for op in ops[:]]

    def check(self, store: Store) -> None:
        """Raise EtcdError if any operation would fail. Puts are checked before ranges."""
        self._check_puts(store)
        self._check_ranges(store)

    def _check_puts(self, store: Store) -> None:
        for step in self.steps:
            if isinstance(step, Put):
                check_key_exists(store, step)
                check_lease(store, step)
            elif isinstance(step, Plan):
                step._check_puts(store)

    def _check_ranges(self, store: Store) -> None:
        for step in self.steps:
            if isinstance(step, Range):
                _check_range(store, step.query.revision)
            elif isinstance(step, Plan):
                step._check_ranges(store)

    def read(self, store: Store) -> bytes:
        """Execute a read-only transaction, and return the response body."""
        ranges = [step for step in self.steps if isinstance(step, Range)]
        return self._body([_range_in(store, store, step) for step in ranges])

    def write(self, txn: WriteTxn, store: Store) -> bytes:
        """Execute the transaction in `txn`, and return the response body."""
        return self._body([_apply_step(txn, store, step) for step in self.steps])

    def _body(self, responses: list[bytes]) -> bytes:
        """Serialise the TxnResponse without its header."""
        start = _SUCCEEDED if self.succeeded else b""
        return start + b"".join([delimited(3, response) for response in responses])


_Step: TypeAlias = Put | Range | Plan | rpc_pb2.DeleteRangeRequest
"""An operation of a transaction. Each is read from its protobuf message only once."""


def _step(store: Store, op: rpc_pb2.RequestOp) -> _Step:
    kind = op.WhichOneof("request")
    if kind == "request_put":
        return put_from_proto(op.request_put)
    if kind == "request_range":
        return range_from_proto(op.request_range)
    if kind == "request_txn":
        return Plan(store, op.request_txn)
    return op.request_delete_range


def _check_range(store: Store, revision: int) -> None:
    if revision > store.revision:
        raise EtcdError(ErrorCode.FUTURE_REVISION)
    if revision and revision < store.compacted:
        raise EtcdError(ErrorCode.COMPACTED)


def _inner(body: bytes) -> bytes:
    """Serialise the ResponseOp of a nested transaction, which has an empty header."""
    return delimited(4, delimited(1, b"") + body)


def _range_in(reader: Reader, store: Store, request: Range) -> bytes:
    result = read(reader, request.query)
    return delimited(1, inner_header(result.revision) + range_body(result, store.keyspace.pause))


@lru_cache(maxsize=1)
def _put_response(revision: int) -> bytes:
    """Serialise the ResponseOp of a put without `prev_kv`. It is equal within a transaction."""
    return delimited(2, inner_header(revision))


def _apply_step(txn: WriteTxn, store: Store, step: _Step) -> bytes:
    if isinstance(step, Put):
        body = apply_put(txn, store, step)
        return delimited(2, inner_header(txn.main) + body) if body else _put_response(txn.main)
    if isinstance(step, Range):
        return _range_in(txn, store, step)
    if isinstance(step, Plan):
        return _inner(step.write(txn, store))
    body = apply_delete(txn, step)
    return delimited(3, inner_header(txn.revision) + body)

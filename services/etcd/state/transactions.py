"""Execution of transactions: comparisons select the branches, which then run at one revision.

All comparisons, including those of nested transactions, see the state before the transaction. Every
possible failure is checked before the first operation runs, because writes cannot be rolled back.
"""

from __future__ import annotations

from typing import Final, TypeAlias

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
from services.etcd.state.txn_request import (
    CREATE,
    LEASE,
    MOD,
    VALUE,
    VERSION,
    Comparison,
    Delete,
    Operation,
    Txn,
)
from services.etcd.state.wire import (
    Put,
    Range,
    delimited,
    inner_header,
)

# The fields of TxnResponse. The first is encoded, with the value true.
_SUCCEEDED: Final = b"\x10\x01"
_RESPONSES: Final = 3

# The field numbers of ResponseOp.
_RANGE_RESPONSE: Final = 1
_PUT_RESPONSE: Final = 2
_DELETE_RESPONSE: Final = 3
_TXN_RESPONSE: Final = 4

# The values of `Compare.CompareResult`.
_EQUAL: Final = 0
_GREATER: Final = 1
_LESS: Final = 2
_NOT_EQUAL: Final = 3


def is_read_only(request: Txn) -> bool:
    """Return whether all operations are ranges, so that the transaction can bypass the log."""
    return all(isinstance(op, Range) for op in request.operations)


def is_serializable(request: Txn) -> bool:
    """Return whether all operations are ranges that allow a serializable (local) read."""
    return all(isinstance(op, Range) and op.serializable for op in request.operations)


def max_growth(request: Txn, overhead: int) -> int:
    """Return the most bytes that either branch can add to the store, with `overhead` per put."""
    return max(_growth(request.success, overhead), _growth(request.failure, overhead))


def _growth(branch: list[Operation], overhead: int) -> int:
    total = 0
    for op in branch:
        if isinstance(op, Put):
            total += overhead + len(op.key) + len(op.value)
        elif isinstance(op, Txn):
            total += max_growth(op, overhead)
    return total


def check_permission(auth: AuthStore, info: AuthInfo, request: Txn) -> None:
    """Raise EtcdError unless the user may perform every operation in both branches."""
    for comparison in request.comparisons:
        auth.check_read(info, comparison.key, comparison.end)
    for op in request.operations:
        if isinstance(op, Range):
            auth.check_read(info, op.query.key, op.query.end)
        elif isinstance(op, Put):
            auth.check_write(info, op.key)
            if op.prev_kv:
                auth.check_read(info, op.key)
        elif isinstance(op, Delete):
            if op.prev_kv:
                auth.check_read(info, op.key, op.end)
            auth.check_write(info, op.key, op.end)
        elif isinstance(op, Txn):
            check_permission(auth, info, op)


# ---- comparisons


def holds(store: Store, comparison: Comparison) -> bool:
    """Return whether a comparison holds for every key in its range.

    For a key that does not exist, the revisions, version and lease are 0, and every comparison of
    the value fails.
    """
    if not comparison.end:
        return _holds_for(store.get(comparison.key), comparison)
    records = store.range(RangeQuery(comparison.key, comparison.end)).records
    if not records:
        return _holds_for(None, comparison)
    return all(_holds_for(record, comparison) for record in records)


def _holds_for(record: bytes | None, comparison: Comparison) -> bool:
    if comparison.target != VALUE:
        difference = _number(record, comparison.target) - comparison.number
    elif record is None:
        return False
    else:
        difference = _sign(value(record), comparison.value)
    result = comparison.result
    if result == _EQUAL:
        return difference == 0
    if result == _GREATER:
        return difference > 0
    if result == _LESS:
        return difference < 0
    if result == _NOT_EQUAL:
        return difference != 0
    return True  # an unknown operator


def _number(record: bytes | None, target: int) -> int:
    """Return the integer field that `target` names, or 0 for a missing key or unknown target."""
    if record is None:
        return 0
    if target == VERSION:
        return version(record)
    if target == MOD:
        return mod_revision(record)
    if target == CREATE:
        return create_revision(record)
    return lease(record) if target == LEASE else 0


def _sign(left: bytes, right: bytes) -> int:
    """Return -1, 0 or 1 if `left` is less than, equal to or greater than `right`."""
    return (left > right) - (left < right)


# ---- execution


class Plan:
    """A transaction whose branch has been selected, including those of nested transactions."""

    __slots__ = ("steps", "succeeded")

    def __init__(self, store: Store, request: Txn) -> None:
        self.succeeded = all(holds(store, comparison) for comparison in request.comparisons)
        branch = request.success if self.succeeded else request.failure
        self.steps: list[_Step] = [_step(store, op) for op in branch]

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
        return start + b"".join([delimited(_RESPONSES, response) for response in responses])


_Step: TypeAlias = Put | Range | Delete | Plan


def _step(store: Store, op: Operation) -> _Step:
    if op is None:
        return Delete()  # deletes nothing, because no key is empty
    return Plan(store, op) if isinstance(op, Txn) else op


def _check_range(store: Store, revision: int) -> None:
    if revision > store.revision:
        raise EtcdError(ErrorCode.FUTURE_REVISION)
    if revision and revision < store.compacted:
        raise EtcdError(ErrorCode.COMPACTED)


def _inner(body: bytes) -> bytes:
    """Serialise the ResponseOp of a nested transaction, which has an empty header."""
    return delimited(_TXN_RESPONSE, delimited(1, b"") + body)


def _range_in(reader: Reader, store: Store, request: Range) -> bytes:
    result = read(reader, request.query)
    return delimited(
        _RANGE_RESPONSE, inner_header(result.revision) + range_body(result, store.keyspace.pause)
    )


def _apply_step(txn: WriteTxn, store: Store, step: _Step) -> bytes:
    if isinstance(step, Put):
        body = apply_put(txn, store, step)
        return delimited(_PUT_RESPONSE, inner_header(txn.main) + body)
    if isinstance(step, Range):
        return _range_in(txn, store, step)
    if isinstance(step, Plan):
        return _inner(step.write(txn, store))
    body = apply_delete(txn, step)
    return delimited(_DELETE_RESPONSE, inner_header(txn.revision) + body)

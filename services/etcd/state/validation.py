"""Stateless validation of requests.

All functions raise EtcdError for an invalid request.
"""

from __future__ import annotations

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.ranges import Interval, KeySet
from services.etcd.state.txn_request import Delete, Operation, Txn
from services.etcd.state.wire import Put, Range


def check_put(put: Put) -> None:
    """Check that a put has a key, and does not both set and ignore its value or lease."""
    if not put.key:
        raise EtcdError(ErrorCode.EMPTY_KEY)
    if put.ignore_value and put.value:
        raise EtcdError(ErrorCode.VALUE_PROVIDED)
    if put.ignore_lease and put.lease:
        raise EtcdError(ErrorCode.LEASE_PROVIDED)


def check_key(key: bytes) -> None:
    """Check that the key of a range or deletion is not empty."""
    if not key:
        raise EtcdError(ErrorCode.EMPTY_KEY)


def check_txn(request: Txn, max_ops: int) -> None:
    """Check the operation count, each operation, and that no key is written twice."""
    _check_ops(request, max_ops)
    for ops in (request.success, request.failure):
        # A single plain operation cannot conflict with anything.
        is_one_nested_txn = len(ops) == 1 and isinstance(ops[0], Txn)
        if len(ops) > 1 or is_one_nested_txn:
            _Writes(ops)  # raises if the writes conflict


def _check_ops(request: Txn, max_ops: int) -> None:
    used = max(len(request.comparisons), len(request.success), len(request.failure))
    if used > max_ops:
        raise EtcdError(ErrorCode.TOO_MANY_OPS)
    for comparison in request.comparisons:
        check_key(comparison.key)
    for op in request.operations:
        _check_op(op, max_ops - used)  # A nested transaction gets what is left of the limit.


def _check_op(op: Operation, max_ops: int) -> None:
    if isinstance(op, Range):
        check_key(op.query.key)
    elif isinstance(op, Put):
        check_put(op)
    elif isinstance(op, Delete):
        check_key(op.key)
    elif isinstance(op, Txn):
        _check_ops(op, max_ops)
    else:  # An operation without a request. The error is upstream's.
        raise EtcdError(ErrorCode.KEY_NOT_FOUND)


class _Writes:
    """The keys that a list of operations puts and deletes, including nested transactions.

    The constructor raises EtcdError if a key is put twice, or put inside a deleted range. The two
    branches of a transaction are mutually exclusive, so both may put the same key. Deletions may
    overlap.
    """

    def __init__(self, ops: list[Operation]) -> None:
        self.puts: set[bytes] = set()
        self._deleted: list[Interval] = []
        for op in ops:
            if isinstance(op, Delete):
                # An open-ended range (its end is a zero byte) counts as empty here, because
                # upstream allows a put inside such a range.
                end = op.end or op.key + b"\0"
                self._deleted.append((op.key, end))
        for op in ops:
            if isinstance(op, Txn):
                self._add_branches(op)
        deleted = KeySet(self._deleted)
        for op in ops:
            if isinstance(op, Put):
                self._add_put(op.key, deleted)

    def _add_branches(self, request: Txn) -> None:
        branches = _Writes(request.success), _Writes(request.failure)
        deleted = KeySet(self._deleted)
        for key in branches[0].puts | branches[1].puts:
            self._add_put(key, deleted)
        for branch in branches:
            self._deleted += branch._deleted

    def _add_put(self, key: bytes, deleted: KeySet) -> None:
        if key in self.puts or (self._deleted and deleted.covers(key)):
            raise EtcdError(ErrorCode.DUPLICATE_KEY)
        self.puts.add(key)

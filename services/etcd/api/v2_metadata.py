"""Keeps v3 users from changing v2's metadata for keys that they may not write.

The metadata holds expiration times, so whoever changes it can delete any path or keep it alive. A
permission such as "all keys from `m` on" covers it by accident. The check runs before a proposal
and not when it is applied, because older members must compute the same state.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.api.state_machine import RequestField, StateMachine
from services.etcd.auth.model import WRITE, AuthInfo
from services.etcd.auth.ranges import interval
from services.etcd.v2.store.layout import PREFIX, PREFIX_END

_OPERATIONS = {
    RequestField.PUT: "request_put",
    RequestField.DELETE_RANGE: "request_delete_range",
    RequestField.TXN: "request_txn",
}


def check_proposal(
    machine: StateMachine, info: AuthInfo, field_number: int, payload: bytes
) -> None:
    """Raise EtcdError if a request changes the metadata, unless its user may write all paths."""
    user = machine.auth.user(info.username)
    if user is None or user.is_root or field_number not in _OPERATIONS:
        return
    writable = machine.auth.keys(user.roles, WRITE)
    if not writable.overlaps(PREFIX, PREFIX_END) or writable.covers(b"/", b"0"):
        return
    request = rpc_pb2.RequestOp()
    getattr(request, _OPERATIONS[field_number]).ParseFromString(payload)
    if any(_changes_metadata(machine, operation) for operation in _flattened(request)):
        raise EtcdError(ErrorCode.PERMISSION_DENIED)


def _flattened(operation: rpc_pb2.RequestOp) -> Iterator[rpc_pb2.RequestOp]:
    yield operation
    for inner in (*operation.request_txn.success, *operation.request_txn.failure):
        yield from _flattened(inner)


def _changes_metadata(machine: StateMachine, operation: rpc_pb2.RequestOp) -> bool:
    if not operation.HasField("request_delete_range"):
        return operation.request_put.key.startswith(PREFIX)
    deletion = operation.request_delete_range
    begin, end = interval(deletion.key, deletion.range_end)
    begin, end = max(begin, PREFIX), PREFIX_END if end is None else min(end, PREFIX_END)
    return begin < end and machine.store.keyspace.index.first(begin, end) is not None

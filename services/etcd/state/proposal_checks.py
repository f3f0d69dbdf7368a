"""The permission checks that run before a proposal, because older members lack them.

All members must compute the same state. If the checks ran when the entry is applied, a member of an
older release would accept an entry that the others reject.

- A put in a transaction needs the same permission for its lease as any other put. Otherwise a user
  could attach a key to another user's lease, who could then neither use nor revoke it.
- v2's metadata holds expiration times, so changing it can delete any path or keep it alive.
  A permission such as "all keys from `m` on" covers it by accident.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import WRITE, AuthInfo
from services.etcd.auth.ranges import interval
from services.etcd.state.reserved import V2_PREFIX, V2_PREFIX_END
from services.etcd.state.state_machine import RequestField, StateMachine
from services.etcd.state.txn_request import Delete, Operation, Txn, read_txn
from services.etcd.state.wire import Put, read_put

_WRITES = (RequestField.PUT, RequestField.DELETE_RANGE, RequestField.TXN)


def check_proposal(
    machine: StateMachine, info: AuthInfo, field_number: int, payload: bytes
) -> None:
    """Raise EtcdError if the user may not propose this request."""
    user = machine.auth.user(info.username)
    if user is None or user.is_root or field_number not in _WRITES:
        return
    writable = machine.auth.keys(user.roles, WRITE)
    # A user who may write all keys under "/" may also change their metadata. "0" is the byte
    # after "/".
    reaches_metadata = writable.overlaps(V2_PREFIX, V2_PREFIX_END)
    must_protect_metadata = reaches_metadata and not writable.covers(b"/", b"0")
    is_txn = field_number == RequestField.TXN
    if not must_protect_metadata and not is_txn:
        return
    operations = _operations(field_number, payload)
    if must_protect_metadata and any(_changes_metadata(machine, op) for op in operations):
        raise EtcdError(ErrorCode.PERMISSION_DENIED)
    if is_txn:
        for lease in _leases(operations):
            machine.check_lease_keys(info, lease)


def leases_used(field_number: int, payload: bytes) -> set[int]:
    """Return the leases that a request revokes or attaches keys to."""
    if field_number == RequestField.LEASE_REVOKE:
        return {rpc_pb2.LeaseRevokeRequest.FromString(payload).ID}
    if field_number not in _WRITES:
        return set()
    return _leases(_operations(field_number, payload))


def _leases(operations: list[Operation]) -> set[int]:
    return {op.lease for op in operations if isinstance(op, Put) and op.lease}


def _operations(field_number: int, payload: bytes) -> list[Operation]:
    if field_number == RequestField.PUT:
        return [read_put(payload)]
    if field_number == RequestField.TXN:
        return list(_flattened(read_txn(payload)))
    request = rpc_pb2.DeleteRangeRequest.FromString(payload)
    return [Delete(request.key, request.range_end)]


def _flattened(txn: Txn) -> Iterator[Operation]:
    for operation in txn.operations:
        if isinstance(operation, Txn):
            yield from _flattened(operation)
        else:
            yield operation


def _changes_metadata(machine: StateMachine, operation: Operation) -> bool:
    """Return whether the operation puts a key of v2's metadata, or deletes one that exists."""
    if isinstance(operation, Put):
        return operation.key.startswith(V2_PREFIX)
    if not isinstance(operation, Delete):
        return False
    begin, end = interval(operation.key, operation.end)
    begin = max(begin, V2_PREFIX)
    end = V2_PREFIX_END if end is None else min(end, V2_PREFIX_END)
    return begin < end and machine.store.keyspace.index.first(begin, end) is not None

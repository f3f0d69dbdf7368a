"""Keeps v3 users from writing v2 metadata for paths that they may not write.

Metadata can give any path a TTL. A role whose key range happens to include the metadata prefix,
such as one granted with `--from-key`, could otherwise have other users' keys deleted.

The check runs before the proposal, because all versions must apply an entry in the same way.
"""

from __future__ import annotations

from services.etcd.api import rpc_pb2
from services.etcd.api.state_machine import RequestField
from services.etcd.auth.model import AuthInfo
from services.etcd.auth.store import AuthStore
from services.etcd.v2.store.layout import PREFIX


def check_metadata_puts(auth: AuthStore, info: AuthInfo, field_number: int, payload: bytes) -> None:
    """Raise EtcdError if a v3 request puts metadata, and its user cannot write every path."""
    if PREFIX not in payload:
        return
    if field_number == RequestField.PUT:
        puts_metadata = rpc_pb2.PutRequest.FromString(payload).key.startswith(PREFIX)
    else:
        is_txn = field_number == RequestField.TXN
        puts_metadata = is_txn and _puts_metadata(rpc_pb2.TxnRequest.FromString(payload))
    if puts_metadata:
        auth.check_write(info, b"/", b"0")


def _puts_metadata(txn: rpc_pb2.TxnRequest) -> bool:
    return any(
        _puts_metadata(op.request_txn)
        if op.HasField("request_txn")
        else op.request_put.key.startswith(PREFIX)
        for op in (*txn.success, *txn.failure)
    )

"""Execution of Put, Range and DeleteRange requests against the store.

The functions serve both standalone requests and operations in a transaction. They return the
serialised response without its header.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.mvcc.chunks import BATCH_SIZE, in_batches
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.query import RangeQuery, RangeResult
from services.etcd.mvcc.record import lease as lease_of
from services.etcd.mvcc.record import value as value_of
from services.etcd.mvcc.record import varint
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.txn import WriteTxn
from services.etcd.state.txn_request import Delete
from services.etcd.state.wire import Put, add_record_fields, record_fields, varint_field

# Protobuf encodings of the fields of RangeResponse, PutResponse and DeleteRangeResponse.
MORE: Final = b"\x18\x01"
_KVS_TAG: Final = b"\x12"
_COUNT_FIELD: Final = 4
_COUNT_IS_ONE: Final = b"\x20\x01"
_PREV_KV_TAG: Final = b"\x12"
_DELETED_FIELD: Final = 2
_PREV_KVS_TAG: Final = b"\x1a"


class Reader(Protocol):
    """A readable view: the store, or a write transaction including its own writes."""

    @property
    def revision(self) -> int:
        """The latest revision that is visible in this view."""

    def range(self, query: RangeQuery) -> RangeResult:
        """Return the records that match a query."""


def read(reader: Reader, query: RangeQuery) -> RangeResult:
    """Run a range query. Raises EtcdError (COMPACTED or FUTURE_REVISION)."""
    try:
        return reader.range(query)
    except CompactedError:
        raise EtcdError(ErrorCode.COMPACTED) from None
    except FutureRevisionError:
        raise EtcdError(ErrorCode.FUTURE_REVISION) from None


def range_body(result: RangeResult, pause: Callable[[], None], header: bytes = b"") -> bytes:
    """Serialise a RangeResponse after `header`. `pause` is the keyspace's `pause` hook."""
    if not result.count:
        return header
    if result.count == len(result.records) == 1:
        record = result.records[0]
        return b"".join((header, _KVS_TAG, varint(len(record)), record, _COUNT_IS_ONE))
    parts = [header]
    if len(result.records) <= BATCH_SIZE:
        add_record_fields(parts, _KVS_TAG, result.records)
    else:
        parts += [record_fields(_KVS_TAG, batch) for batch in in_batches(result.records, pause)]
    parts.append(range_ending(result))
    return b"".join(parts)


def range_ending(result: RangeResult) -> bytes:
    """Serialise the fields of a RangeResponse that follow its records."""
    return (MORE if result.more else b"") + varint_field(_COUNT_FIELD, result.count)


def check_lease(store: Store, put: Put) -> None:
    """Raise EtcdError if the put refers to a lease that does not exist."""
    if put.lease and put.lease not in store.lessor:
        raise EtcdError(ErrorCode.LEASE_NOT_FOUND)


def check_key_exists(store: Store, put: Put) -> None:
    """Raise EtcdError if `ignore_value` or `ignore_lease` is set and the key does not exist."""
    if (put.ignore_value or put.ignore_lease) and store.get(put.key) is None:
        raise EtcdError(ErrorCode.KEY_NOT_FOUND)


def apply_put(txn: WriteTxn, store: Store, put: Put) -> bytes:
    """Apply a put that has passed `check_lease` and `check_key_exists`."""
    value = put.value
    lease = put.lease
    if put.ignore_value or put.ignore_lease:
        # `old` is None if this transaction has deleted the key since the check.
        old = store.get(put.key)
        if put.ignore_value:
            value = b"" if old is None else value_of(old)
        if put.ignore_lease:
            lease = 0 if old is None else lease_of(old)
    previous = txn.put(put.key, value, lease)
    return record_fields(_PREV_KV_TAG, [previous]) if put.prev_kv and previous is not None else b""


def apply_delete(txn: WriteTxn, request: Delete) -> bytes:
    """Apply a DeleteRange request."""
    deleted = txn.delete_range(request.key, request.end)
    body = varint_field(_DELETED_FIELD, len(deleted))
    return body + record_fields(_PREV_KVS_TAG, deleted) if request.prev_kv else body

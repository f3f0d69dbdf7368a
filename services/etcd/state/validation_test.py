from __future__ import annotations

import pytest

from services.etcd.api import rpc_pb2 as p
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.state.txn_request import read_txn
from services.etcd.state.validation import check_key, check_put, check_txn
from services.etcd.state.wire import put_from_proto

MAX = 4


def put(key: bytes) -> p.RequestOp:
    return p.RequestOp(request_put=p.PutRequest(key=key))


def delete(key: bytes, end: bytes = b"") -> p.RequestOp:
    return p.RequestOp(request_delete_range=p.DeleteRangeRequest(key=key, range_end=end))


def within(success: tuple[p.RequestOp, ...], failure: tuple[p.RequestOp, ...] = ()) -> p.RequestOp:
    return p.RequestOp(request_txn=p.TxnRequest(success=success, failure=failure))


def error_code(*ops: p.RequestOp, failure: bool = False) -> ErrorCode | None:
    request = p.TxnRequest(failure=ops) if failure else p.TxnRequest(success=ops)
    try:
        check_txn(read_txn(request.SerializeToString()), MAX)
    except EtcdError as error:
        return error.error_code
    return None


TWICE = ErrorCode.DUPLICATE_KEY
TRANSACTIONS: list[tuple[str, tuple[p.RequestOp, ...], ErrorCode | None]] = [
    ("nothing", (), None),
    ("two keys", (put(b"a"), put(b"b")), None),
    ("one key twice", (put(b"a"), put(b"a")), TWICE),
    ("put and delete", (put(b"a"), delete(b"a")), TWICE),
    ("put in a deleted range", (delete(b"a", b"c"), put(b"b")), TWICE),
    ("put outside a deleted range", (delete(b"a", b"c"), put(b"c")), None),
    ("put in an open-ended deleted range", (delete(b"a", b"\0"), put(b"b")), None),
    ("deletions may overlap", (delete(b"a", b"c"), delete(b"b")), None),
    ("branches exclude each other", (within((put(b"a"),), (put(b"a"),)),), None),
    ("twice in a branch", (within((put(b"a"), put(b"a"))),), TWICE),
    ("outside and inside", (within((put(b"a"),)), put(b"a")), TWICE),
    ("deleted inside, put outside", (within((), (delete(b"a"),)), put(b"a")), TWICE),
    ("deleted outside, put inside", (delete(b"a", b"b"), within((put(b"a"),))), TWICE),
    ("two transactions", (within((put(b"a"),)), within((), (put(b"a"),))), TWICE),
    ("two levels down", (within((within((put(b"a"),)),)), put(b"a")), TWICE),
    ("an operation without a kind", (p.RequestOp(),), ErrorCode.KEY_NOT_FOUND),
    ("a put without a key", (put(b""),), ErrorCode.EMPTY_KEY),
    ("a deletion without a key", (delete(b""),), ErrorCode.EMPTY_KEY),
    ("inside, without a key", (within((put(b""),)),), ErrorCode.EMPTY_KEY),
    ("too many", tuple(put(bytes((n,))) for n in range(5)), ErrorCode.TOO_MANY_OPS),
    (
        "too many including nested operations",
        (put(b"a"), put(b"b"), within((put(b"c"), put(b"d")))),
        ErrorCode.TOO_MANY_OPS,
    ),
]


@pytest.mark.parametrize("failure", [False, True], ids=["success", "failure"])
@pytest.mark.parametrize(
    ("ops", "expected"), [c[1:] for c in TRANSACTIONS], ids=[c[0] for c in TRANSACTIONS]
)
def test_transactions(
    ops: tuple[p.RequestOp, ...], expected: ErrorCode | None, failure: bool
) -> None:
    assert error_code(*ops, failure=failure) is expected


def test_compares() -> None:
    with pytest.raises(EtcdError) as caught:
        check_txn(read_txn(p.TxnRequest(compare=[p.Compare()]).SerializeToString()), MAX)
    assert caught.value.error_code is ErrorCode.EMPTY_KEY
    with pytest.raises(EtcdError) as caught:
        check_txn(
            read_txn(p.TxnRequest(compare=[p.Compare(key=b"k")] * 5).SerializeToString()), MAX
        )
    assert caught.value.error_code is ErrorCode.TOO_MANY_OPS


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        (p.PutRequest(), ErrorCode.EMPTY_KEY),
        (p.PutRequest(key=b"k", value=b"v", ignore_value=True), ErrorCode.VALUE_PROVIDED),
        (p.PutRequest(key=b"k", lease=1, ignore_lease=True), ErrorCode.LEASE_PROVIDED),
    ],
    ids=["key", "value", "lease"],
)
def test_puts(request_: p.PutRequest, expected: ErrorCode) -> None:
    with pytest.raises(EtcdError) as caught:
        check_put(put_from_proto(request_))
    assert caught.value.error_code is expected
    check_put(put_from_proto(p.PutRequest(key=b"k", value=b"v", lease=1)))


def test_keys() -> None:
    check_key(b"k")
    with pytest.raises(EtcdError):
        check_key(b"")

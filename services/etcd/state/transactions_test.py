import pytest

from services.etcd.api.rpc_pb2 import Compare, TxnRequest
from services.etcd.mvcc.store import Store
from services.etcd.state.transactions import holds
from services.etcd.state.txn_request import read_txn


@pytest.mark.parametrize(
    ("target", "field", "below_equal_above"),
    [
        ("VALUE", "value", (b"a", b"b", b"c")),
        ("VERSION", "version", (2, 3, 4)),
        ("CREATE", "create_revision", (1, 2, 3)),
        ("MOD", "mod_revision", (3, 4, 5)),
        ("LEASE", "lease", (-1, 0, 1)),
    ],
)
@pytest.mark.parametrize(
    ("result", "expected"),
    [
        ("GREATER", [True, False, False]),
        ("EQUAL", [False, True, False]),
        ("LESS", [False, False, True]),
        ("NOT_EQUAL", [True, False, True]),
    ],
)
def test_a_key_is_compared_with_the_operand(target, field, below_equal_above, result, expected):
    store = Store()
    for _ in range(3):
        txn = store.begin()
        txn.put(b"k", b"b")
        txn.end()
    compares = [
        Compare(key=b"k", target=target, result=result, **{field: operand})
        for operand in below_equal_above
    ]
    request = read_txn(TxnRequest(compare=compares).SerializeToString())
    assert [holds(store, comparison) for comparison in request.comparisons] == expected

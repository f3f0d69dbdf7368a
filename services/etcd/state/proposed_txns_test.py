from services.etcd.api import rpc_pb2
from services.etcd.state.proposed_txns import MAX_BYTES, ProposedTxns
from services.etcd.state.txn_request import read_txn


def putting(value):
    request = rpc_pb2.TxnRequest(success=[{"request_put": {"key": b"k", "value": value}}])
    return read_txn(request.SerializeToString())


def test_a_proposed_transaction_is_taken_once():
    proposed, txn = ProposedTxns(), putting(b"a")
    proposed.add(1, txn)
    assert proposed.take(1, txn.raw) is txn
    assert proposed.take(1, txn.raw) is not txn


def test_another_entry_with_the_same_id_is_decoded():
    proposed = ProposedTxns()
    proposed.add(1, putting(b"a"))
    assert proposed.take(1, putting(b"b").raw).success[0].value == b"b"


def test_lost_proposals_do_not_pile_up():
    proposed, txn = ProposedTxns(), putting(bytes(MAX_BYTES // 3))
    for request_id in range(10):
        proposed.add(request_id, txn)
    kept = [request_id for request_id in range(10) if proposed.take(request_id, txn.raw) is txn]
    assert kept == [8, 9]


def test_applied_proposals_free_their_space():
    proposed, txn = ProposedTxns(), putting(bytes(MAX_BYTES // 3))
    proposed.add(0, txn)
    for request_id in range(1, 10):
        proposed.add(request_id, txn)
        proposed.take(request_id, txn.raw)
    assert proposed.take(0, txn.raw) is txn


def test_a_large_transaction_is_not_kept():
    proposed, txn = ProposedTxns(), putting(bytes(MAX_BYTES))
    proposed.add(1, txn)
    assert proposed.take(1, txn.raw) is not txn

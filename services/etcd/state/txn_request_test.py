"""The decoder reads every input as the protobuf runtime does, which older members apply it with."""

from collections import Counter
from random import Random

import pytest
from google.protobuf.message import DecodeError

from services.etcd.api import rpc_pb2
from services.etcd.state import wire
from services.etcd.state.requests import parser
from services.etcd.state.txn_request import Delete, Txn, read_txn

NUMBERS = (0, 1, 2, 127, 128, 1 << 31, (1 << 63) - 1, -1, -(1 << 63))
OPERANDS = {0: "version", 1: "create_revision", 2: "mod_revision", 4: "lease"}
parse = parser(rpc_pb2.TxnRequest)


def filled(message, rng, depth=0):
    for field in message.DESCRIPTOR.fields:
        if rng.random() < 0.5:
            continue
        if field.is_repeated:
            for _ in range(rng.randrange(3) if depth < 5 else 0):
                filled(getattr(message, field.name).add(), rng, depth + 1)
        elif field.message_type:
            filled(getattr(message, field.name), rng, depth + 1).SetInParent()
        else:
            values = {
                field.TYPE_BYTES: (b"", b"k", b"\0", b"v" * 130),
                field.TYPE_BOOL: (True,),
                field.TYPE_ENUM: range(-1, 6),
            }
            setattr(message, field.name, rng.choice(values.get(field.type, NUMBERS)))
    return message


def decoded(item):
    if isinstance(item, Txn):
        return (
            [(c.key, c.end, c.result, c.target, c.number, c.value) for c in item.comparisons],
            [decoded(operation) for operation in item.success],
            [decoded(operation) for operation in item.failure],
        )
    if isinstance(item, wire.Put):
        return item.key, item.value, item.lease, item.prev_kv, item.ignore_value, item.ignore_lease
    if isinstance(item, wire.Range):
        return item.query, item.serializable
    return (item.key, item.end, item.prev_kv) if isinstance(item, Delete) else None


def expected(request):
    def number(compare):
        return getattr(compare, OPERANDS[compare.target]) if compare.target in OPERANDS else 0

    return (
        [(c.key, c.range_end, c.result, c.target, number(c), c.value) for c in request.compare],
        [expected_operation(operation) for operation in request.success],
        [expected_operation(operation) for operation in request.failure],
    )


def expected_operation(operation):
    match operation.WhichOneof("request"):
        case "request_put":
            return decoded(wire.put_from_proto(operation.request_put))
        case "request_range":
            return decoded(wire.range_from_proto(operation.request_range))
        case "request_delete_range":
            deletion = operation.request_delete_range
            return deletion.key, deletion.range_end, deletion.prev_kv
        case "request_txn":
            return expected(operation.request_txn)
    return None


def compared(raw):
    try:
        request = parse(raw)
    except DecodeError as error:
        message = str(error)
        with pytest.raises(DecodeError) as raised:
            read_txn(raw)
        assert str(raised.value) == message
        return "rejected"
    txn = read_txn(raw)
    assert decoded(txn) == expected(request) == expected(rpc_pb2.TxnRequest.FromString(txn.raw))
    return "unchanged" if txn.raw is raw else "rewritten"


@pytest.mark.parametrize("seed", range(3))
def test_random_requests_and_damaged_copies(seed):
    rng = Random(seed)
    outcomes = Counter()
    for _ in range(300):
        raw = filled(rpc_pb2.TxnRequest(), rng).SerializeToString()
        assert compared(raw) == "unchanged"
        for _ in range(10 if raw else 0):
            damaged = bytearray(raw)
            damaged[rng.randrange(len(raw))] ^= 1 << rng.randrange(8)
            outcomes[compared(bytes(damaged))] += 1
    assert len(outcomes) == 3


@pytest.mark.parametrize(
    ("depth", "outcome"), [(8, "unchanged"), (40, "rewritten"), (2000, "rejected")]
)
def test_nesting_has_the_limit_of_the_protobuf_runtime(depth, outcome):
    raw = b""
    for _ in range(depth):
        raw = wire.delimited(2, wire.delimited(4, raw))
    assert compared(raw) == outcome


def test_the_last_request_of_an_operation_wins():
    first = wire.delimited(2, rpc_pb2.PutRequest(key=b"a", value=b"1").SerializeToString())
    last = wire.delimited(2, rpc_pb2.PutRequest(key=b"b").SerializeToString())
    raw = wire.delimited(2, first + last)
    assert compared(raw) == "rewritten"
    assert [(put.key, put.value) for put in read_txn(raw).success] == [(b"b", b"")]

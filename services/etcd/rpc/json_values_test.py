"""Tests against protobuf's own JSON parser. `gateway_test.py` compares errors with upstream's."""

import base64
import itertools
import random

import pytest
from google.protobuf.json_format import ParseDict

from services.etcd.api import election_pb2, lock_pb2, rpc_pb2
from services.etcd.rpc.json_values import from_json

REQUESTS = [
    getattr(module, name)
    for module in (rpc_pb2, lock_pb2, election_pb2)
    for name in module.DESCRIPTOR.message_types_by_name
    if name.endswith("Request")
]


def _value(field, rng, depth):
    if field.message_type:
        return _object(field.message_type, rng, depth + 1)
    if field.enum_type:
        return rng.choice([*field.enum_type.values_by_name, "UNKNOWN", 1, "1", 99])
    if field.type == field.TYPE_BYTES:
        encode = rng.choice([base64.b64encode, base64.urlsafe_b64encode])
        return encode(rng.randbytes(rng.randrange(9))).decode().rstrip(rng.choice(["=", ""]))
    if field.type == field.TYPE_STRING:
        return rng.choice(["", "root", "é🙂"])
    if field.type == field.TYPE_BOOL:
        return rng.random() < 0.5
    return rng.choice([0, "0", 7, 7.0, "1e3", 2**63 - 1, str(2**63 - 1)])


def _object(descriptor, rng, depth=0):
    fields = [each for each in descriptor.fields if not each.containing_oneof]
    fields += [rng.choice(list(oneof.fields)) for oneof in descriptor.oneofs]
    found = {"unknown": [1]}
    for field in rng.sample(fields, rng.randint(0, len(fields)) if depth < 5 else 0):
        values = [_value(field, rng, depth) for _ in range(1 + field.is_repeated)]
        value = values if field.is_repeated else values[0]
        found[rng.choice([field.name, field.json_name])] = value if rng.random() < 0.9 else None
    return found


@pytest.mark.parametrize("kind", REQUESTS)
def test_a_valid_request_gives_the_same_message_as_protobufs_parser(kind):
    rng = random.Random(0)
    for _ in range(100):
        value = _object(kind.DESCRIPTOR, rng)
        expected = ParseDict(value, kind(), ignore_unknown_fields=True)
        assert from_json(kind, value) == expected.SerializeToString(), value


@pytest.mark.parametrize(
    ("kind", "value", "error"),
    [
        (rpc_pb2.Compare, {"version": 1, "value": ""}, "target_union is already set"),
        (rpc_pb2.Compare, {"target": float("inf")}, "enum field target"),
        (rpc_pb2.Compare, {"target": 2**31}, "enum field target"),
        (rpc_pb2.Compare, {"version": "1e999"}, "int64 field version"),
        (rpc_pb2.Compare, {"version": True}, "int64 field version"),
        (rpc_pb2.Compare, {"key": "\ud800"}, r'bytes field key: "\\ud800"'),
        (rpc_pb2.AuthUserGetRequest, {"name": "\ud800"}, r'string field name: "\\ud800"'),
        (rpc_pb2.TxnRequest, {"success": [None]}, "unexpected token null"),
        (rpc_pb2.WatchCreateRequest, {"filters": [None]}, "enum field filters"),
    ],
)
def test_a_wrong_value_is_named(kind, value, error):
    with pytest.raises(ValueError, match=error):
        from_json(kind, value)


def test_messages_nest_a_hundred_deep():
    value = {"success": [{}]}
    for _ in range(49):
        value = {"success": [{"request_txn": value}]}
    expected = ParseDict(value, rpc_pb2.TxnRequest()).SerializeToString()
    assert from_json(rpc_pb2.TxnRequest, value) == expected
    with pytest.raises(ValueError, match="exceeded max recursion depth"):
        from_json(rpc_pb2.RequestOp, {"request_txn": value})


def test_base64_is_padded_exactly_to_a_multiple_of_four():
    def is_accepted(text):
        try:
            from_json(rpc_pb2.PutRequest, {"key": text})
        except ValueError:
            return False
        return True

    texts = map("".join, itertools.product("A=", repeat=8))
    assert list(filter(is_accepted, texts)) == ["AAAAAAAA", "AAAAAAA=", "AAAAAA=="]


def test_a_field_under_both_of_its_names_has_the_last_value():
    value = {"range_end": "YQ==", "key": "aw==", "rangeEnd": ""}
    assert from_json(rpc_pb2.RangeRequest, value) == b"\n\x01k"

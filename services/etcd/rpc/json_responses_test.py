"""Tests against protobuf's own conversion to JSON."""

import json
from random import Random

import pytest
from google.protobuf.json_format import MessageToDict

from services.etcd.api import election_pb2, lock_pb2, rpc_pb2
from services.etcd.rpc.json_responses import to_json

RESPONSES = [
    getattr(module, name)
    for module in (rpc_pb2, lock_pb2, election_pb2)
    for name in module.DESCRIPTOR.message_types_by_name
    if name.endswith("Response")
]


def scalars(field):
    return {
        field.TYPE_BYTES: (b"", b"k", b"\xff\xfe", b"v" * 130),
        field.TYPE_STRING: ("", "root", 'é🙂"\\\n\0<'),
        field.TYPE_BOOL: (False, True),
        field.TYPE_ENUM: (0, 1, 2, 99, -1),
        field.TYPE_INT32: (0, 1, -1, 2**31 - 1),
        field.TYPE_UINT32: (0, 1, 2**32 - 1),
        field.TYPE_INT64: (0, 1, 128, -1, 2**62, 2**63 - 1, -(2**63)),
        field.TYPE_UINT64: (0, 1, 2**63, 2**64 - 1),
    }[field.type]


def filled(message, rng, depth=0):
    for field in message.DESCRIPTOR.fields:
        if rng.random() < 0.3 or depth > 4:
            continue
        target = getattr(message, field.name)
        if field.is_repeated and field.message_type:
            for _ in range(rng.randrange(3)):
                filled(target.add(), rng, depth + 1)
        elif field.is_repeated:
            target.extend(rng.choices(scalars(field), k=rng.randrange(3)))
        elif field.message_type:
            filled(target, rng, depth + 1).SetInParent()
        else:
            setattr(message, field.name, rng.choice(scalars(field)))
    return message


@pytest.mark.parametrize("kind", RESPONSES)
def test_a_response_gives_the_same_text_as_protobufs_conversion(kind):
    rng = Random(0)
    for _ in range(30):
        message = filled(kind(), rng)
        expected = MessageToDict(message, preserving_proto_field_name=True)
        text = json.dumps(expected, separators=(",", ":"), ensure_ascii=False)
        assert to_json(message).decode() == text


def test_unknown_fields_are_left_out():
    message = rpc_pb2.PutResponse.FromString(b"\x0a\x04\x18\x07\x78\x01")
    assert to_json(message) == b'{"header":{"revision":"7"}}'

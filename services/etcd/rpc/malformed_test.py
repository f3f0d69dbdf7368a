"""Differential tests of malformed protobuf requests against upstream etcd."""

from __future__ import annotations

from collections.abc import Iterator

import grpc
import pytest
from google.protobuf.message import Message
from hypothesis import given, settings
from hypothesis import strategies as st

from services.etcd.api import rpc_pb2 as p
from services.etcd.rpc.testkit_upstream import (
    RPCS,
    TIMEOUT,
    ServerClient,
    ServerPair,
    server_pair,
)

NO_BREAK = "\N{NO-BREAK SPACE}"
"""Some builds of Go's protobuf runtime use this instead of a space in error messages."""

NEXT = {
    "Watch": [p.WatchRequest(create_request=p.WatchCreateRequest(key=b"k")).SerializeToString()],
    "LeaseKeepAlive": [p.LeaseKeepAliveRequest(ID=5).SerializeToString()],
}
"""A valid follow-up request for each streaming method, so that there is always a response."""


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    with server_pair(tmp_path_factory.mktemp("etcd")) as both:
        yield both


def same_bytes(raw: bytes) -> bytes:
    return raw


def unary(side: ServerClient, path: str, raw: bytes) -> bytes:
    method = side.channel.unary_unary(RPCS[path].path, same_bytes, same_bytes)
    response: bytes = method(raw, timeout=TIMEOUT)
    return response


def outcome(side: ServerClient, path: str, raw: bytes) -> tuple[grpc.StatusCode, str]:
    """Return the status and message of a call. A stream counts as OK after one response."""
    rpc = RPCS[path]
    try:
        if rpc.kind.one_request and rpc.kind.one_response:
            unary(side, path, raw)
        else:
            requests = [raw, *NEXT.get(path, ())]
            method = side.channel.stream_stream(rpc.path, same_bytes, same_bytes)
            call = method(iter(requests), timeout=TIMEOUT)
            next(call)
            call.cancel()
    except grpc.RpcError as error:
        return error.code(), (error.details() or "").replace(NO_BREAK, " ")
    return grpc.StatusCode.OK, ""


LONGEST = b"\xff" * 9
MALFORMED: dict[str, bytes] = {
    "first field a number": b"\x08\x01",
    "first field of 8 bytes": b"\x09" + bytes(8),
    "first field of 4 bytes": b"\x0d" + bytes(4),
    "second field of 4 bytes": b"\x15" + bytes(4),
    "first field a group": b"\x0b\x0c",
    "text that ends early": b"\x0a\x05ab",
    "tag that ends early": b"\x80",
    "tag 0": b"\x00",
    "tag 0 of text": b"\x02\x00",
    "tag 0 of ten bytes": b"\x80" * 9 + b"\x00",
    "tag of eleven bytes": b"\x80" * 10 + b"\x00",
    "tag that wraps": b"\xf8\xff\xff\xff\x7f\x00",
    "largest tag": b"\xfa\xff\xff\xff\x0f\x00",
    "tag above 64 bits": LONGEST + b"\x7f",
    "tag in more bytes than needed": b"\x8a\x80\x80\x00\x01k",
    "end of a group": b"\x0c",
    "wire type 6": b"\x0e",
    "wire type 7, unknown field": b"\xa7\x06",
    "length that overflows": b"\x0a" + LONGEST + b"\xff\x01",
    "length below 0": b"\x0a" + LONGEST + b"\x01",
    "length above all": b"\x0a" + b"\xff" * 8 + b"\x7f",
    "length of 4 GiB": b"\x0a\xff\xff\xff\xff\x0f",
    "length 0 in ten bytes": b"\x0a" + b"\x80" * 9 + b"\x00",
    "length 0 in eleven bytes": b"\x0a" + b"\x80" * 10 + b"\x00",
    "number in eleven bytes": b"\x0a\x01k\x18" + b"\x80" * 10 + b"\x00",
    "number above 64 bits": b"\x0a\x01k\x18" + LONGEST + b"\x7f",
    "unknown number": b"\xa0\x06\x05",
    "unknown number that ends early": b"\xa0\x06\xff",
    "unknown number that overflows": b"\xa0\x06" + LONGEST + b"\xff\x01",
    "unknown 8 bytes that end early": b"\xa1\x06\x00\x00",
    "unknown text that ends early": b"\xa2\x06\x09\x00\x00",
    "unknown text, length below 0": b"\xa2\x06" + LONGEST + b"\x01",
    "unknown group": b"\xab\x06\xac\x06",
    "unknown group with content": b"\xab\x06\x08\x01\xac\x06",
    "unknown group, other end": b"\xab\x06\xb4\x06",
    "unknown group that ends early": b"\xab\x06",
    "not UTF-8": b"\x0a\x02\xff\xfe",
    "not UTF-8, second field": b"\x0a\x01a\x12\x02\xff\xfe",
}
PATHS = (
    "Range", "Put", "DeleteRange", "Txn", "LeaseRevoke", "LeaseTimeToLive", "LeaseKeepAlive",
    "Watch", "UserGet", "UserDelete", "RoleGet", "RoleDelete", "UserGrantRole", "AuthStatus",
    "Authenticate", "UserChangePassword", "RoleGrantPermission", "MemberAdd", "MemberUpdate",
    "Downgrade", "MoveLeader", "Snapshot", "/v3lockpb.Lock/Unlock",
    "/v3electionpb.Election/Leader",
)  # fmt: skip


@pytest.mark.costly
@pytest.mark.parametrize("path", PATHS)
def test_malformed_request(pair: ServerPair, path: str) -> None:
    for name, raw in MALFORMED.items():
        theirs = outcome(pair.theirs, path, raw)
        assert outcome(pair.ours, path, raw) == theirs, name


HEALTH = "/grpc.health.v1.Health/Check"
INNER = {
    "create, wrong type": ("Watch", b"\x0a\x02\x08\x01"),
    "create that ends early": ("Watch", b"\x0a\x03\x0a\x02a"),
    "packed filters": ("Watch", b"\x0a\x06\x0a\x01k\x2a\x01\x00"),
    "packed filters that end early": ("Watch", b"\x0a\x06\x0a\x01k\x2a\x02\x00"),
    "filters, wrong type": ("Watch", b"\x0a\x05\x0a\x01k\x29\x00"),
    "unknown filter": ("Watch", b"\x0a\x05\x0a\x01k\x28\x09"),
    "compare that ends early": ("Txn", b"\x0a\x03\x1d\x00\x00"),
    "operation that ends early": ("Txn", b"\x12\x03\x0a\x05k"),
    "two operations in one, the first broken": ("Txn", b"\x12\x08\x0a\x03\x0a\x01k\x12\x01\x00"),
    "two operations in one": ("Txn", b"\x12\x0a\x0a\x03\x0a\x01k\x12\x03\x0a\x01z"),
    "compare, wrong type of the key": ("Txn", b"\x0a\x02\x18\x01"),
    "compare, wrong type of the value": ("Txn", b"\x0a\x08\x1a\x01k\x3d" + bytes(4)),
    "operation, wrong type": ("Txn", b"\x12\x05\x0d" + bytes(4)),
    "range, wrong type of the limit": ("Txn", b"\x12\x07\x0a\x05\x0a\x01k\x1a\x00"),
    "put, wrong type of the key": ("Txn", b"\x12\x07\x12\x05\x0a\x01k\x08\x01"),
    "put, wrong type of the lease": ("Txn", b"\x1a\x07\x12\x05\x0a\x01k\x1a\x00"),
    "deletion, wrong type of the end": ("Txn", b"\x12\x07\x1a\x05\x0a\x01k\x10\x01"),
    "wrong type in a nested transaction": (
        "Txn",
        b"\x12\x0b\x22\x09\x12\x07\x12\x05\x0a\x01k\x08\x01",
    ),
    "put, unknown field": ("Txn", b"\x12\x08\x12\x06\x0a\x01k\xa0\x06\x05"),
    "a key, then a put without": ("Txn", b"\x12\x07\x12\x03\x0a\x01k\x12\x00"),
    "a key, then a watch without": ("Watch", b"\x0a\x03\x0a\x01k\x0a\x02\x10\x05"),
    "leader": ("/v3electionpb.Election/Proclaim", b"\x0a\x02\x08\x02"),
    "service that ends early": (HEALTH, b"\x0a\x05ab"),
    "service, tag 0": (HEALTH, b"\0"),
    "service, not UTF-8": (HEALTH, b"\x0a\x02\xff\xfe"),
    "service, wrong type": (HEALTH, b"\x08\x01"),
    "permission": ("RoleGrantPermission", b"\x0a\x01a\x12\x02\x12\x05"),
}


@pytest.mark.parametrize(("path", "raw"), INNER.values(), ids=INNER)
def test_malformed_nested_message(pair: ServerPair, path: str, raw: bytes) -> None:
    assert outcome(pair.ours, path, raw) == outcome(pair.theirs, path, raw)


STORED = {
    "two puts in one operation": b"\x12\x0f\x12\x06\x0a\x01k\x12\x01v\x12\x05\x0a\x01k\x20\x01",
    "unknown field": b"\xa0\x06\x05\x12\x08\x12\x06\x0a\x01k\x12\x01u",
    "unknown group, other end": b"\xab\x06\xb4\x06\x12\x08\x12\x06\x0a\x01k\x12\x01w",
}
"""Transactions that put a key, in non-canonical encodings."""


@pytest.mark.parametrize("raw", STORED.values(), ids=STORED)
def test_non_canonical_transactions_have_the_same_effect(pair: ServerPair, raw: bytes) -> None:
    for side in (pair.theirs, pair.ours):
        unary(side, "Txn", raw)
    stored = pair.compare("Range", p.RangeRequest(key=b"k")).message
    assert isinstance(stored, p.RangeResponse) and stored.count == 1


VALID: tuple[tuple[str, Message], ...] = (
    ("LeaseTimeToLive", p.LeaseTimeToLiveRequest(ID=1 << 40, keys=True)),
    ("RoleGet", p.AuthRoleGetRequest(role="r\N{LATIN SMALL LETTER E WITH ACUTE}")),
    ("MemberUpdate", p.MemberUpdateRequest(ID=1 << 60, peerURLs=["http://a:1", "http://b:2"])),
    ("DeleteRange", p.DeleteRangeRequest(key=b"none", range_end=b"nonf", prev_kv=True)),
)


@st.composite
def mutated_requests(draw: st.DrawFn) -> tuple[str, bytes]:
    """Generate a valid request with a few bytes changed, deleted or inserted."""
    path, message = draw(st.sampled_from(VALID))
    raw = message.SerializeToString()
    for _ in range(draw(st.integers(1, 3))):
        at = draw(st.integers(0, len(raw)))
        gone = draw(st.integers(0, 2))
        raw = raw[:at] + draw(st.binary(max_size=2)) + raw[at + gone :]
    return path, raw


@pytest.mark.costly
@settings(max_examples=300)
@given(mutated_requests())
def test_mutated_requests(pair: ServerPair, mutated: tuple[str, bytes]) -> None:
    path, raw = mutated
    assert outcome(pair.ours, path, raw) == outcome(pair.theirs, path, raw)


def test_names_that_are_not_utf8(pair: ServerPair) -> None:
    def send(path: str, raw: bytes) -> bytes:
        responses = [unary(side, path, raw) for side in (pair.theirs, pair.ours)]
        # Skip the header, which identifies the member.
        theirs, ours = (response[2 + response[1] :] for response in responses)
        assert ours == theirs
        return ours

    send("RoleAdd", b"\x0a\x02r\xff")
    send("RoleAdd", b"\x0a\x03r\xc3\xa9")
    send("UserAdd", b"\x0a\x02u\xfe\x12\x02p\xff")
    send("UserGrantRole", b"\x0a\x02u\xfe\x12\x02r\xff")
    assert send("UserGet", b"\x0a\x02u\xfe") == b"\x12\x02r\xff"
    assert send("RoleList", b"") == b"\x12\x03r\xc3\xa9\x12\x02r\xff"
    assert send("UserList", b"") == b"\x12\x02u\xfe"
    send("UserDelete", b"\x0a\x02u\xfe")
    send("RoleDelete", b"\x0a\x02r\xff")
    send("RoleDelete", b"\x0a\x03r\xc3\xa9")

from __future__ import annotations

from operator import attrgetter

import pytest
from google.protobuf.message import DecodeError
from hypothesis import example, given
from hypothesis import strategies as st

from services.etcd.api import internal_pb2, rpc_pb2
from services.etcd.auth.model import ANONYMOUS, AuthInfo
from services.etcd.mvcc.record import varint
from services.etcd.state import wire
from services.etcd.state.requests import parser

FIELDS = attrgetter("query", "serializable")

INT64 = st.integers(-(2**63), 2**63 - 1)
UINT64 = st.integers(0, 2**64 - 1)
KEY = st.binary(max_size=300)

puts = st.builds(
    rpc_pb2.PutRequest,
    key=KEY,
    value=KEY,
    lease=st.one_of(st.just(0), INT64),
    prev_kv=st.booleans(),
    ignore_value=st.booleans(),
    ignore_lease=st.booleans(),
)
ranges = st.builds(
    rpc_pb2.RangeRequest,
    key=KEY,
    range_end=st.one_of(st.just(b""), KEY),
    limit=st.one_of(st.just(0), INT64),
    revision=st.one_of(st.just(0), INT64),
    sort_order=st.sampled_from([0, 1, 2]),
    sort_target=st.sampled_from([0, 1, 2, 3, 4]),
    serializable=st.booleans(),
    keys_only=st.booleans(),
    count_only=st.booleans(),
    max_mod_revision=st.one_of(st.just(0), INT64),
)


fields = attrgetter("raw", "key", "value", "lease", "prev_kv", "ignore_value", "ignore_lease")
"""Returns the fields of a `Put`."""

parts = attrgetter("request_id", "info", "field_number", "payload")
"""Returns the fields of an `Entry`."""


@given(puts)
def test_put(request: rpc_pb2.PutRequest) -> None:
    raw = request.SerializeToString()
    assert fields(wire.read_put(raw)) == fields(wire.put_from_proto(request, raw))


@given(puts, puts)
def test_put_with_duplicate_fields(first: rpc_pb2.PutRequest, second: rpc_pb2.PutRequest) -> None:
    raw = first.SerializeToString() + second.SerializeToString()
    both = rpc_pb2.PutRequest.FromString(raw)
    assert fields(wire.read_put(raw)) == fields(wire.put_from_proto(both, raw))


@given(st.binary(max_size=30))
@example(b"\x0a\x05abc")
@example(b"\x7a\x01x\x0a\x01k")
@example(b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01")
@example(b"\x18\xff\xff\xff\xff\xff\xff\xff\xff\xff\x03")
def test_put_of_any_bytes(raw: bytes) -> None:
    try:
        expected = wire.put_from_proto(parser(rpc_pb2.PutRequest)(raw), raw)
    except DecodeError:
        with pytest.raises(DecodeError):
            wire.read_put(raw)
    else:
        assert fields(wire.read_put(raw)) == fields(expected)


@given(ranges)
@example(rpc_pb2.RangeRequest(key=b"k"))
@example(rpc_pb2.RangeRequest(key=b"k" * 127))
@example(rpc_pb2.RangeRequest(key=b"k" * 128))
@example(rpc_pb2.RangeRequest(key=b"k", serializable=True))
@example(rpc_pb2.RangeRequest(key=b"k\x38\x01"))
def test_range(request: rpc_pb2.RangeRequest) -> None:
    assert FIELDS(wire.read_range(request.SerializeToString())) == FIELDS(
        wire.range_from_proto(request)
    )


@given(st.binary(max_size=30))
def test_range_of_any_bytes(raw: bytes) -> None:
    try:
        expected = wire.range_from_proto(parser(rpc_pb2.RangeRequest)(raw))
    except DecodeError:
        with pytest.raises(DecodeError):
            wire.read_range(raw)
    else:
        assert FIELDS(wire.read_range(raw)) == FIELDS(expected)


@given(st.lists(st.one_of(UINT64, st.integers(0, 2**15), st.integers(2**40, 2**40 + 5))))
def test_varints(numbers: list[int]) -> None:
    writer, reader = wire.Varints(), wire.Varints()
    for number in numbers:
        data = writer.encode(number)
        assert data == varint(number)
        assert reader.decode(data) == number


infos = st.one_of(
    st.just(ANONYMOUS), st.builds(AuthInfo, st.text(min_size=1, max_size=200), UINT64)
)


@given(UINT64, infos, puts)
def test_entry(request_id: int, info: AuthInfo, put: rpc_pb2.PutRequest) -> None:
    raw = put.SerializeToString()
    data = wire.entry(request_id, info, 4, raw)
    assert parts(wire.read_entry(data)) == (request_id, info, 4, raw)
    message = internal_pb2.InternalRaftRequest.FromString(data)
    assert message.put == put
    assert (message.header.ID, message.header.username) == (request_id, info.username)
    assert message.header.auth_revision == info.revision


@given(UINT64, infos, puts)
def test_entry_written_by_protobuf(
    request_id: int, info: AuthInfo, put: rpc_pb2.PutRequest
) -> None:
    message = internal_pb2.InternalRaftRequest(put=put)
    message.header.ID = request_id
    message.header.username = info.username
    message.header.auth_revision = info.revision
    read = wire.read_entry(message.SerializeToString())
    assert parts(read) == (request_id, info, 4, put.SerializeToString())


@pytest.mark.parametrize("data", [b"", b"\xa2\x06\x02\x08\x01", b"\xff", b"\xa2\x06"], ids=repr)
def test_invalid_entry(data: bytes) -> None:
    with pytest.raises((DecodeError, ValueError)):
        wire.read_entry(data)


@given(UINT64, UINT64, st.lists(st.tuples(st.integers(0, 2**63 - 1), UINT64)))
def test_headers(cluster: int, member: int, moments: list[tuple[int, int]]) -> None:
    headers = wire.Headers(cluster, member)
    for revision, term in moments:
        response = rpc_pb2.PutResponse.FromString(headers.field(revision, term))
        assert response == rpc_pb2.PutResponse(
            header=rpc_pb2.ResponseHeader(
                cluster_id=cluster, member_id=member, revision=revision, raft_term=term
            )
        )


@given(
    st.lists(st.binary(max_size=200).map(lambda k: rpc_pb2.PutRequest(key=k).SerializeToString()))
)
def test_record_fields(records: list[bytes]) -> None:
    raw = wire.record_fields(b"\x12", records)
    response = rpc_pb2.RangeResponse.FromString(raw)
    assert [kv.SerializeToString() for kv in response.kvs] == records

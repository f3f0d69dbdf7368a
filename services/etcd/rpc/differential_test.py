"""Differential test: random request sequences must get the same responses from upstream and us."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from google.protobuf.message import Message
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from services.etcd.api import rpc_pb2 as p
from services.etcd.rpc.testkit_upstream import ServerPair, server_pair

Step = Callable[[ServerPair], object]

KEYS = [b"", b"\0", b"a", b"ab", b"b", b"ba", b"c\xff", b"\xff\xff"]
key = st.sampled_from(KEYS)
end = st.one_of(st.just(b""), st.just(b"\0"), key, st.just(b"bb"))
value = st.sampled_from([b"", b"1", b"2", b"v" * 200])
lease = st.sampled_from([0, 0, 0, 7, 8, 9])
flag = st.booleans()
rarely = st.sampled_from([False, False, False, True])
back = st.one_of(st.none(), st.integers(-2, 20))
"""A revision, as an offset back from the current revision. None leaves it unset."""


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    with server_pair(tmp_path_factory.mktemp("etcd")) as both:
        yield both


def revision(both: ServerPair, distance: int | None) -> int:
    return 0 if distance is None else both.revision - distance


ranges = st.builds(
    p.RangeRequest,
    key=key,
    range_end=end,
    limit=st.sampled_from([0, 0, 1, 2, 100, -1]),
    sort_order=st.sampled_from([0, 1, 2, 3]),
    sort_target=st.sampled_from([0, 1, 2, 3, 4]),
    serializable=flag,
    keys_only=rarely,
    count_only=rarely,
)
puts = st.builds(
    p.PutRequest,
    key=key,
    value=value,
    lease=lease,
    prev_kv=flag,
    ignore_value=rarely,
    ignore_lease=rarely,
)
deletions = st.builds(p.DeleteRangeRequest, key=key, range_end=end, prev_kv=flag)


@st.composite
def compares(draw: st.DrawFn) -> p.Compare:
    compare = p.Compare(
        key=draw(key),
        range_end=draw(st.one_of(st.just(b""), end)),
        result=draw(st.sampled_from(p.Compare.CompareResult.values())),
        target=draw(st.sampled_from(p.Compare.CompareTarget.values())),
    )
    field = draw(st.sampled_from(["", "version", "create_revision", "mod_revision", "lease"]))
    if field:
        setattr(compare, field, draw(st.sampled_from([0, 1, 2, 7])))
    elif draw(flag):
        compare.value = draw(value)
    return compare


def txns(op: st.SearchStrategy[p.RequestOp]) -> st.SearchStrategy[p.TxnRequest]:
    return st.builds(
        p.TxnRequest,
        compare=st.lists(compares(), max_size=3),
        success=st.lists(op, max_size=3),
        failure=st.lists(op, max_size=3),
    )


ops = st.recursive(
    st.one_of(
        st.builds(p.RequestOp, request_range=ranges),
        st.builds(p.RequestOp, request_put=puts),
        st.builds(p.RequestOp, request_delete_range=deletions),
        st.builds(p.RequestOp),
    ),
    lambda inner: st.builds(p.RequestOp, request_txn=txns(inner)),
    max_leaves=6,
)


BOUNDS = (
    "revision",
    "min_mod_revision",
    "max_mod_revision",
    "min_create_revision",
    "max_create_revision",
)


def step_for(path: str) -> Callable[[Message], Step]:
    return lambda request: lambda both: both.compare(path, request)


def normalise_ttl(message: Any) -> None:
    """Normalise the remaining TTL, and the order of keys, which upstream takes from a Go map.

    The TTLs differ because the servers are queried at slightly different times.
    """
    message.keys.sort()
    if message.TTL > 0:
        message.TTL = 1


def sort_leases(message: Any) -> None:
    found = sorted(lease.ID for lease in message.leases)
    del message.leases[:]
    message.leases.extend(p.LeaseStatus(ID=i) for i in found)


@st.composite
def bounded_range(draw: st.DrawFn) -> Step:
    request = draw(ranges)
    distances = draw(st.tuples(back, back, back, back, back))

    def step(both: ServerPair) -> None:
        for field, distance in zip(BOUNDS, distances, strict=True):
            setattr(request, field, max(revision(both, distance), 0))
        both.compare("Range", request)

    return step


@st.composite
def compaction(draw: st.DrawFn) -> Step:
    distance, physical = draw(back), draw(flag)
    return lambda both: both.compare(
        "Compact", p.CompactionRequest(revision=revision(both, distance), physical=physical)
    )


steps = st.one_of(
    bounded_range(),
    ranges.map(step_for("Range")),
    puts.map(step_for("Put")),
    puts.map(step_for("Put")),
    deletions.map(step_for("DeleteRange")),
    txns(ops).map(step_for("Txn")),
    txns(ops).map(step_for("Txn")),
    compaction(),
    st.builds(p.LeaseGrantRequest, ID=lease, TTL=st.sampled_from([1000, 9_000_000_001]))
    .filter(lambda request: request.ID)
    .map(step_for("LeaseGrant")),
    st.builds(p.LeaseRevokeRequest, ID=lease).map(step_for("LeaseRevoke")),
    st.builds(p.LeaseTimeToLiveRequest, ID=lease, keys=flag).map(
        lambda request: (
            lambda both: both.compare("LeaseTimeToLive", request, normalise=normalise_ttl)
        )
    ),
    st.just(
        lambda both: both.compare("LeaseLeases", p.LeaseLeasesRequest(), normalise=sort_leases)
    ),
)


@pytest.mark.costly
@settings(
    max_examples=150,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@given(st.lists(steps, min_size=1, max_size=30))
def test_same_responses(pair: ServerPair, history: list[Step]) -> None:
    for step in history:
        step(pair)

"""What a member says that is left alone, beside what one of upstream etcd says then."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import grpc
import pytest
from google.protobuf.message import Message

from services.etcd.api import election_pb2 as e
from services.etcd.api import lock_pb2 as lock
from services.etcd.api import rpc_pb2 as p
from services.etcd.api.rpc.testkit_upstream import RPCS, Metadata, Side
from services.etcd.client.testkit import START_TIMEOUT_S, TestCluster, cluster

TIMEOUT = 30.0
"""Much more than the members' own patience, on a busy machine too."""
LEASE = 5
OUT_OF_PATIENCE = frozenset({"context deadline exceeded", "Deadline Exceeded"})
"""The caller's deadline, told by the member or by the caller's library: whoever sees it first."""
HAS_LEADER: Metadata = (("hasleader", "true"),)
LEADER_KEY = e.LeaderKey(name=b"x", key=b"x/1", rev=1, lease=LEASE)
READ = p.RequestOp(request_range=p.RangeRequest(key=b"k", serializable=True))
WRITE = p.RequestOp(request_put=p.PutRequest(key=b"k"))


@pytest.fixture(scope="module")
def lonely(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Side, Side]]:
    """The last member of a cluster of upstream etcd and of one of ours, which know no leader."""
    program = (sys.executable, "-m", "services.etcd.server")
    with ExitStack() as stack:
        theirs = stack.enter_context(cluster(tmp_path_factory.mktemp("theirs"), 3))
        ours = stack.enter_context(cluster(tmp_path_factory.mktemp("ours"), 3, program))
        yield leave_alone(theirs), leave_alone(ours)


def leave_alone(members: TestCluster) -> Side:
    side = Side(members.endpoints[0])
    assert side.call("LeaseGrant", p.LeaseGrantRequest(ID=LEASE, TTL=600)).message
    assert side.call("Put", p.PutRequest(key=b"k")).message
    for node in members.nodes[1:]:
        node.stop()
    deadline = time.monotonic() + START_TIMEOUT_S
    while True:
        status = side.call("Status", p.StatusRequest()).message
        assert isinstance(status, p.StatusResponse)
        if not status.leader:
            return side
        assert time.monotonic() < deadline
        time.sleep(0.1)


REQUESTS: dict[str, tuple[str, Message]] = {
    "put": ("Put", p.PutRequest(key=b"k")),
    "range": ("Range", p.RangeRequest(key=b"k")),
    "serializable range": ("Range", p.RangeRequest(key=b"k", serializable=True)),
    "deletion": ("DeleteRange", p.DeleteRangeRequest(key=b"k")),
    "reading transaction": ("Txn", p.TxnRequest(success=[READ])),
    "writing transaction": ("Txn", p.TxnRequest(success=[WRITE])),
    "compaction": ("Compact", p.CompactionRequest(revision=1)),
    "grant": ("LeaseGrant", p.LeaseGrantRequest(TTL=60)),
    "revocation": ("LeaseRevoke", p.LeaseRevokeRequest(ID=LEASE)),
    "time to live": ("LeaseTimeToLive", p.LeaseTimeToLiveRequest(ID=LEASE)),
    "leases": ("LeaseLeases", p.LeaseLeasesRequest()),
    "member goes": ("MemberRemove", p.MemberRemoveRequest(ID=99)),
    "member changes": ("MemberUpdate", p.MemberUpdateRequest(ID=99, peerURLs=["http://a:1"])),
    "member is promoted": ("MemberPromote", p.MemberPromoteRequest(ID=99)),
    "members": ("MemberList", p.MemberListRequest()),
    "alarms": ("Alarm", p.AlarmRequest()),
    "alarm": ("Alarm", p.AlarmRequest(action=p.AlarmRequest.ACTIVATE, alarm=p.NOSPACE)),
    "defragmentation": ("Defragment", p.DefragmentRequest()),
    "new leader": ("MoveLeader", p.MoveLeaderRequest(targetID=99)),
    "authentication on": ("AuthEnable", p.AuthEnableRequest()),
    "user": ("UserAdd", p.AuthUserAddRequest(name="a", password="b")),
    "users": ("UserList", p.AuthUserListRequest()),
    "lock": ("/v3lockpb.Lock/Lock", lock.LockRequest(name=b"x")),
    "unlock": ("/v3lockpb.Lock/Unlock", lock.UnlockRequest(key=b"x")),
    "campaign": ("/v3electionpb.Election/Campaign", e.CampaignRequest(name=b"x")),
    "proclamation": ("/v3electionpb.Election/Proclaim", e.ProclaimRequest(leader=LEADER_KEY)),
    "resignation": ("/v3electionpb.Election/Resign", e.ResignRequest(leader=LEADER_KEY)),
}


def outcome(side: Side, path: str, request: Message, metadata: Metadata) -> tuple[object, str]:
    """Status and text, and no text where it is chance who tells of the caller's deadline."""
    rpc = RPCS[path]
    method = side.channel.unary_unary(rpc.path, lambda raw: raw, lambda raw: raw)
    try:
        method(request.SerializeToString(), timeout=TIMEOUT, metadata=metadata)
    except grpc.RpcError as error:
        text = error.details() or ""
        return error.code(), "" if text in OUT_OF_PATIENCE else text
    return grpc.StatusCode.OK, ""


@pytest.mark.parametrize("metadata", [(), HAS_LEADER], ids=["any", "hasleader"])
def test_same_answers_without_a_quorum(lonely: tuple[Side, Side], metadata: Metadata) -> None:
    with ThreadPoolExecutor(2 * len(REQUESTS)) as pool:
        asked = {
            name: [pool.submit(outcome, side, *request, metadata) for side in lonely]
            for name, request in REQUESTS.items()
        }
    for name, (theirs, ours) in asked.items():
        assert ours.result() == theirs.result(), name


def test_health_is_refused_to_those_who_want_a_leader(lonely: tuple[Side, Side]) -> None:
    path, request = "/grpc.health.v1.Health/Check", p.StatusRequest()
    theirs, ours = (outcome(side, path, request, HAS_LEADER) for side in lonely)
    assert ours == theirs == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")

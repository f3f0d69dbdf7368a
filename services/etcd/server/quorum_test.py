"""A member without a quorum responds in the same way as upstream etcd."""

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
from services.etcd.client.testkit import START_TIMEOUT_S, TestCluster, cluster
from services.etcd.rpc.testkit_upstream import RPCS, Metadata, ServerClient

TIMEOUT = 30.0
"""Much longer than the servers' request timeout, even on a busy machine."""
LEASE = 5
DEADLINE_MESSAGES = frozenset({"context deadline exceeded", "Deadline Exceeded"})
"""The messages for an expired deadline, from the server or the client library."""
HAS_LEADER: Metadata = (("hasleader", "true"),)
LEADER_KEY = e.LeaderKey(name=b"x", key=b"x/1", rev=1, lease=LEASE)
READ = p.RequestOp(request_range=p.RangeRequest(key=b"k", serializable=True))
WRITE = p.RequestOp(request_put=p.PutRequest(key=b"k"))


@pytest.fixture(scope="module")
def isolated(
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[tuple[ServerClient, ServerClient]]:
    """The last, leaderless member of an upstream cluster and of a cluster of this server."""
    program = (sys.executable, "-m", "services.etcd.server")
    with ExitStack() as stack:
        theirs = stack.enter_context(cluster(tmp_path_factory.mktemp("theirs"), 3))
        ours = stack.enter_context(cluster(tmp_path_factory.mktemp("ours"), 3, program))
        yield stop_other_members(theirs), stop_other_members(ours)


def stop_other_members(members: TestCluster) -> ServerClient:
    side = ServerClient(members.endpoints[0])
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
    "member removal": ("MemberRemove", p.MemberRemoveRequest(ID=99)),
    "member update": ("MemberUpdate", p.MemberUpdateRequest(ID=99, peerURLs=["http://a:1"])),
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


def outcome(
    side: ServerClient, path: str, request: Message, metadata: Metadata
) -> tuple[object, str]:
    """Return the status and message. Deadline messages are blanked, because their source varies."""
    rpc = RPCS[path]
    method = side.channel.unary_unary(rpc.path, lambda raw: raw, lambda raw: raw)
    try:
        method(request.SerializeToString(), timeout=TIMEOUT, metadata=metadata)
    except grpc.RpcError as error:
        text = error.details() or ""
        return error.code(), "" if text in DEADLINE_MESSAGES else text
    return grpc.StatusCode.OK, ""


@pytest.mark.costly
@pytest.mark.parametrize("metadata", [(), HAS_LEADER], ids=["any", "hasleader"])
def test_same_responses_without_a_quorum(
    isolated: tuple[ServerClient, ServerClient], metadata: Metadata
) -> None:
    with ThreadPoolExecutor(2 * len(REQUESTS)) as pool:
        futures = {
            name: [pool.submit(outcome, side, *request, metadata) for side in isolated]
            for name, request in REQUESTS.items()
        }
    for name, (theirs, ours) in futures.items():
        assert ours.result() == theirs.result(), name


@pytest.mark.costly
def test_health_check_fails_if_a_leader_is_required(
    isolated: tuple[ServerClient, ServerClient],
) -> None:
    path, request = "/grpc.health.v1.Health/Check", p.StatusRequest()
    theirs, ours = (outcome(side, path, request, HAS_LEADER) for side in isolated)
    assert ours == theirs == (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")

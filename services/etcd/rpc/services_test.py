"""Tests of Cluster, Maintenance, limits, health and reflection; differential where possible."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

import grpc
import pytest
from google.protobuf import descriptor_pb2
from google.protobuf.message import Message

from services.etcd.api import health_pb2, reflection_pb2
from services.etcd.api import rpc_pb2 as p
from services.etcd.raft.model import ConfState
from services.etcd.rpc.testkit import RunningNode, serve
from services.etcd.rpc.testkit_upstream import CallResult, ServerClient, ServerPair, server_pair
from services.etcd.state.backend import Settings
from services.etcd.state.membership import Member
from services.etcd.state.state_machine import StateMachine

HEALTH = "/grpc.health.v1.Health/"
REFLECTION = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    with server_pair(tmp_path_factory.mktemp("etcd")) as pair:
        yield pair


def puts(count: int) -> list[p.RequestOp]:
    return [p.RequestOp(request_put=p.PutRequest(key=b"%d" % n)) for n in range(count)]


def nested(outer: int, inner: int) -> p.TxnRequest:
    ops = puts(outer + inner)
    txn = p.RequestOp(request_txn=p.TxnRequest(success=ops[outer:]))
    return p.TxnRequest(success=[*ops[:outer], txn])


def alarm(action: int, kind: int) -> p.AlarmRequest:
    return p.AlarmRequest(
        action=p.AlarmRequest.AlarmAction.Name(action),  # type: ignore[arg-type]
        memberID=5,
        alarm=p.AlarmType.Name(kind),  # type: ignore[arg-type]
    )


URLS = [
    "http://localhost",
    "http://localhost:1/",
    "http://localhost:1/x",
    "ftp://localhost:1",
    "localhost:1",
    "http://a:b",
    "http://a b:1",
    "http://[::1:1",
    "",
]
REQUESTS: list[tuple[str, Message]] = [
    ("MoveLeader", p.MoveLeaderRequest(targetID=1)),
    ("Defragment", p.DefragmentRequest()),
    *(
        ("Downgrade", p.DowngradeRequest(action=action, version=version))
        for action in (p.DowngradeRequest.VALIDATE, p.DowngradeRequest.CANCEL)
        for version in ("", "3.4", "3.4.0", "3.4.1", "3.4.0-rc.1", "3.5.0", "x", "3", "3.4.0.0")
    ),
    *(("Alarm", alarm(action, kind)) for action in (0, 1, 0, 1, 2, 0, 2) for kind in (0, 1, 2)),
    *(("MemberAdd", p.MemberAddRequest(peerURLs=[url])) for url in URLS),
    ("MemberAdd", p.MemberAddRequest()),
    ("MemberRemove", p.MemberRemoveRequest(ID=5)),
    ("MemberUpdate", p.MemberUpdateRequest(ID=5)),
    ("MemberPromote", p.MemberPromoteRequest(ID=5)),
    ("LeaseTimeToLive", p.LeaseTimeToLiveRequest(ID=5)),
    ("LeaseGrant", p.LeaseGrantRequest(ID=5, TTL=0)),
    ("LeaseGrant", p.LeaseGrantRequest(ID=6, TTL=-5)),
    ("LeaseGrant", p.LeaseGrantRequest(ID=7, TTL=9_000_000_001)),
    ("Put", p.PutRequest(key=b"k", value=bytes(1_572_864))),
    ("Put", p.PutRequest(key=b"k", value=bytes(1_500_000))),
    ("Txn", p.TxnRequest(success=puts(129))),
    ("Txn", p.TxnRequest(success=puts(128))),
    ("Txn", p.TxnRequest(compare=[p.Compare(key=b"k")] * 129)),
    ("Txn", nested(100, 28)),
    ("Txn", nested(100, 27)),
    ("HashKV", p.HashKVRequest(revision=1)),
    ("HashKV", p.HashKVRequest(revision=1_000_000)),
    (f"{HEALTH}Check", health_pb2.HealthCheckRequest()),
    (f"{HEALTH}Check", health_pb2.HealthCheckRequest(service="etcdserverpb.KV")),
]


@pytest.mark.parametrize(
    ("path", "request_"), REQUESTS, ids=[f"{n}-{path}" for n, (path, _) in enumerate(REQUESTS)]
)
def test_same_response(both: ServerPair, path: str, request_: Message) -> None:
    both.compare(path, request_)


def test_alarms_in_the_status(both: ServerPair) -> None:
    for kind in (1, 2):
        both.compare("Alarm", alarm(1, kind))
    errors = []
    for side in (both.theirs, both.ours):
        response = side.call("Status", p.StatusRequest()).message
        assert isinstance(response, p.StatusResponse)
        errors.append(sorted(response.errors))
    assert errors[0] == errors[1]
    for kind in (1, 2):
        both.compare("Alarm", alarm(2, kind))


# ---- tests of our server only


@pytest.fixture()
def running() -> Iterator[RunningNode]:
    with serve() as node:
        yield node


@pytest.fixture()
def side(running: RunningNode) -> ServerClient:
    return ServerClient(running.target)


def error_text(response: CallResult) -> str:
    assert response.code is not grpc.StatusCode.OK
    return response.text


def test_status(running: RunningNode, side: ServerClient) -> None:
    side.call("Put", p.PutRequest(key=b"k"))
    status = side.call("Status", p.StatusRequest()).message
    assert isinstance(status, p.StatusResponse)
    assert status.version == "3.5.16"
    assert status.leader == status.header.member_id == running.node.member_id
    assert (status.raftIndex, status.raftAppliedIndex, status.raftTerm) == (1, 1, 2)
    assert status.dbSize >= status.dbSizeInUse > 0
    assert not status.errors and not status.isLearner
    running.node.leader = 0
    status = side.call("Status", p.StatusRequest()).message
    assert isinstance(status, p.StatusResponse)
    assert list(status.errors) == ["etcdserver: no leader"]


def test_members(running: RunningNode, side: ServerClient) -> None:
    urls = ["http://b:1", "http://a:1"]
    added = side.call("MemberAdd", p.MemberAddRequest(peerURLs=urls, isLearner=True)).message
    assert isinstance(added, p.MemberAddResponse)
    assert list(added.member.peerURLs) == sorted(urls) and added.member.isLearner
    assert len(added.members) == 2 and not added.header.revision
    again = p.MemberAddRequest(peerURLs=urls[:1])
    assert error_text(side.call("MemberAdd", again)) == "etcdserver: Peer URLs already exists"
    more = p.MemberAddRequest(peerURLs=["http://c:1"], isLearner=True)
    text = "etcdserver: too many learner members in cluster"
    assert error_text(side.call("MemberAdd", more)) == text
    member_id = added.member.ID
    side.call("MemberPromote", p.MemberPromoteRequest(ID=member_id))
    text = "etcdserver: can only promote a learner member"
    assert error_text(side.call("MemberPromote", p.MemberPromoteRequest(ID=member_id))) == text
    side.call("MemberUpdate", p.MemberUpdateRequest(ID=member_id, peerURLs=["http://d:1"]))
    listed = side.call("MemberList", p.MemberListRequest(linearizable=True)).message
    assert isinstance(listed, p.MemberListResponse)
    assert {m.ID: list(m.peerURLs) for m in listed.members}[member_id] == ["http://d:1"]
    side.call("MemberRemove", p.MemberRemoveRequest(ID=member_id))
    text = "etcdserver: member not found"
    assert error_text(side.call("MemberRemove", p.MemberRemoveRequest(ID=member_id))) == text


def test_fields_that_clients_of_3_6_read(side: ServerClient) -> None:
    status = side.call("Status", p.StatusRequest()).message
    assert (status.storageVersion, status.dbSizeQuota) == ("3.5.0", 2 << 30)
    assert status.HasField("downgradeInfo") and not status.downgradeInfo.enabled
    assert status.dbSize > 0  # etcdctl 3.6 divides by it.
    side.call("Put", p.PutRequest(key=b"k"))
    for asked, hashed in ((0, 2), (1, 1)):
        assert side.call("HashKV", p.HashKVRequest(revision=asked)).message.hash_revision == hashed
    assert {piece.version for piece in side.follow("Snapshot", p.SnapshotRequest())} == {"3.5.0"}


def test_downgrade(running: RunningNode, side: ServerClient) -> None:
    for version in ("3.4", "3.4.0"):
        enable = p.DowngradeRequest(action=p.DowngradeRequest.ENABLE, version=version)
        cancel = p.DowngradeRequest(action=p.DowngradeRequest.CANCEL)
        assert side.call("Downgrade", enable).code is grpc.StatusCode.OK
        assert running.node.machine.cluster.downgrade_target == "3.4.0"
        status = side.call("Status", p.StatusRequest()).message
        assert status.downgradeInfo == p.DowngradeInfo(enabled=True, targetVersion="3.4.0")
        text = "etcdserver: cluster has a downgrade job in progress"
        assert error_text(side.call("Downgrade", enable)) == text
        assert side.call("Downgrade", cancel).code is grpc.StatusCode.OK
        text = "etcdserver: no inflight downgrade job"
        assert error_text(side.call("Downgrade", cancel)) == text


def test_snapshot(running: RunningNode, side: ServerClient) -> None:
    for number in range(50):
        side.call("Put", p.PutRequest(key=b"%d" % number, value=bytes(3000)))
    pieces = list(side.follow("Snapshot", p.SnapshotRequest()))
    total = sum(len(piece.blob) for piece in pieces)
    seen = 0
    for piece in pieces[:-1]:
        seen += len(piece.blob)
        assert piece.remaining_bytes == total - 32 - seen
    data = b"".join(piece.blob for piece in pieces[:-1])
    assert pieces[-1].blob == hashlib.sha256(data).digest()
    assert len(data) % 512 == 0
    node = running.node
    state = b"".join(node.machine.dump(ConfState((node.member_id,))))
    assert data == state + bytes(len(data) - len(state))
    machine = StateMachine()
    machine.load([data[: len(state)]])
    assert machine.store.hash() == node.machine.store.hash()


def test_learner_serves_only_local_requests(running: RunningNode, side: ServerClient) -> None:
    me = running.node.member_id
    running.node.machine.cluster.add(Member(me, ("http://a:1",), True))
    text = "etcdserver: rpc not supported for learner"
    assert error_text(side.call("Put", p.PutRequest(key=b"k"))) == text
    assert error_text(side.call("Range", p.RangeRequest(key=b"k"))) == text
    assert error_text(side.call("LeaseLeases", p.LeaseLeasesRequest())) == text
    local = side.call("Range", p.RangeRequest(key=b"k", serializable=True))
    assert local.code is grpc.StatusCode.OK
    status = side.call("Status", p.StatusRequest()).message
    assert isinstance(status, p.StatusResponse) and status.isLearner
    assert list(side.follow("Snapshot", p.SnapshotRequest()))


def test_hasleader_request_fails_without_a_leader(running: RunningNode, side: ServerClient) -> None:
    running.node.leader = 0
    local = p.RangeRequest(key=b"k", serializable=True)
    assert side.call("Range", local).code is grpc.StatusCode.OK
    text = "etcdserver: no leader"
    assert error_text(side.call("Range", local, (("hasleader", "true"),))) == text


def test_too_many_unapplied_entries(running: RunningNode, side: ServerClient) -> None:
    running.node.committed = 5002
    assert error_text(side.call("Put", p.PutRequest(key=b"k"))) == "etcdserver: too many requests"


def test_quota() -> None:
    with serve(Settings(quota_bytes=100_000)) as running:
        side = ServerClient(running.target)
        for number in range(20):
            response = side.call("Put", p.PutRequest(key=b"%d" % number, value=bytes(10_000)))
        text = "etcdserver: mvcc: database space exceeded"
        assert error_text(response) == text
        alarms = running.node.machine.alarms.get()
        assert [(a.memberID, a.alarm) for a in alarms] == [(running.node.member_id, p.NOSPACE)]
        assert error_text(side.call("LeaseGrant", p.LeaseGrantRequest(TTL=5))) == text
        assert error_text(side.call("Txn", p.TxnRequest(success=puts(1)))) == text
        gone = side.call("DeleteRange", p.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
        assert isinstance(gone.message, p.DeleteRangeResponse) and gone.message.deleted
        now = running.node.machine.store.revision
        side.call("Compact", p.CompactionRequest(revision=now, physical=True))
        assert error_text(side.call("Put", p.PutRequest(key=b"k"))) == text
        disarm = p.AlarmRequest(
            action=p.AlarmRequest.DEACTIVATE,
            memberID=running.node.member_id,
            alarm=p.NOSPACE,
        )
        side.call("Alarm", disarm)
        assert side.call("Put", p.PutRequest(key=b"k")).code is grpc.StatusCode.OK


def test_leases_live_while_they_are_kept_alive(running: RunningNode, side: ServerClient) -> None:
    side.call("LeaseGrant", p.LeaseGrantRequest(ID=5, TTL=100))
    responses = list(side.stream("LeaseKeepAlive", [p.LeaseKeepAliveRequest(ID=i) for i in (5, 6)]))
    assert [(response.ID, response.TTL) for response in responses] == [(5, 100), (6, 0)]


def test_lease_expiry_deletes_its_keys(running: RunningNode, side: ServerClient) -> None:
    side.call("LeaseGrant", p.LeaseGrantRequest(ID=5, TTL=100))
    side.call("Put", p.PutRequest(key=b"k", lease=5))
    lessor = running.node.machine.store.lessor
    running.call(lambda: lessor.demote())
    # Promote with a time in the past, so that the lease has long expired.
    running.call(lambda: lessor.promote(running.node.now() - 200))
    for _ in range(10_000):
        left = side.call("Range", p.RangeRequest(key=b"k")).message
        assert isinstance(left, p.RangeResponse)
        if not left.count:
            return
    raise AssertionError("the key is still there")


def test_health(side: ServerClient) -> None:
    watch = side.follow(f"{HEALTH}Watch", health_pb2.HealthCheckRequest())
    response = health_pb2.HealthCheckResponse
    assert next(watch).status == response.SERVING
    check = side.call(f"{HEALTH}Check", health_pb2.HealthCheckRequest()).message
    assert isinstance(check, response) and check.status == response.SERVING
    unknown = side.follow(f"{HEALTH}Watch", health_pb2.HealthCheckRequest(service="x"))
    assert next(unknown).status == response.SERVICE_UNKNOWN
    watch.cancel()
    unknown.cancel()


def reflect(side: ServerClient, **fields: str) -> reflection_pb2.ServerReflectionResponse:
    request = reflection_pb2.ServerReflectionRequest(**fields)  # type: ignore[arg-type]
    response: reflection_pb2.ServerReflectionResponse = next(side.stream(REFLECTION, [request]))
    assert response.original_request == request
    return response


def test_reflection(side: ServerClient) -> None:
    listed = reflect(side, list_services="").list_services_response
    names = [service.name for service in listed.service]
    assert "etcdserverpb.KV" in names and "v3lockpb.Lock" in names
    for name in names:
        files = reflect(side, file_containing_symbol=name).file_descriptor_response
        protos = [
            descriptor_pb2.FileDescriptorProto.FromString(raw)
            for raw in files.file_descriptor_proto
        ]
        assert {dep for proto in protos for dep in proto.dependency} <= {f.name for f in protos}
        assert any(f"{f.package}.{s.name}" == name for f in protos for s in f.service)
        first = reflect(side, file_by_filename=protos[0].name).file_descriptor_response
        assert first == files
    kind = "etcdserverpb.PutRequest"
    numbers = reflect(side, all_extension_numbers_of_type=kind)
    assert numbers.all_extension_numbers_response.base_type_name == kind


@pytest.mark.parametrize(
    "fields",
    [{"file_by_filename": "none.proto"}, {"file_containing_symbol": "none.None"}],
    ids=str,
)
def test_reflection_of_unknown_names(side: ServerClient, fields: dict[str, str]) -> None:
    assert reflect(side, **fields).error_response.error_code == 5

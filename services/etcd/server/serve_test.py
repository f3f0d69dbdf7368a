"""End-to-end tests with real server processes and real clients."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from services.etcd.api import rpc_pb2, rpc_pb2_grpc
from services.etcd.server.testkit_strace import traced
from tests.bench.etcd.certificate import write_certificate
from tests.faults.processes import LocalCluster, Member, our_server, traceable, wait_healthy
from tests.harness import ports

FAST_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")
TIMEOUT = 60.0


@pytest.fixture
def one(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(traceable(our_server()), tmp_path, 1, FAST_ELECTIONS) as cluster:
        cluster.wait_healthy()
        yield cluster


@pytest.fixture
def three(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(our_server(), tmp_path, 3, FAST_ELECTIONS) as cluster:
        cluster.wait_healthy()
        yield cluster


def put(member: Member, key: str, value: str) -> int:
    with grpc.insecure_channel(member.endpoint) as channel:
        request = rpc_pb2.PutRequest(key=key.encode(), value=value.encode())
        response = rpc_pb2_grpc.KVStub(channel).Put(request, timeout=20)
        return int(response.header.revision)


def put_with_retry(member: Member, key: str, value: str) -> None:
    """Retry a put until it is acknowledged, because the leader may have just failed."""

    def done() -> bool:
        try:
            return put(member, key, value) > 0
        except grpc.RpcError:
            return False

    until(done, f"{key} is written")


def get(member: Member, key: str, serializable: bool = False) -> str:
    with grpc.insecure_channel(member.endpoint) as channel:
        request = rpc_pb2.RangeRequest(key=key.encode(), serializable=serializable)
        response = rpc_pb2_grpc.KVStub(channel).Range(request, timeout=20)
        return str(response.kvs[0].value.decode()) if response.kvs else ""


def status(member: Member) -> rpc_pb2.StatusResponse:
    with grpc.insecure_channel(member.endpoint) as channel:
        return rpc_pb2_grpc.MaintenanceStub(channel).Status(rpc_pb2.StatusRequest(), timeout=20)


def http_get(member: Member, path: str) -> str:
    with urllib.request.urlopen(f"{member.client_url}{path}", timeout=20) as response:
        return str(response.read().decode())


def until(condition: Callable[[], bool], what: str | Callable[[], str]) -> None:
    """Poll for something that happens in another process."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            pytest.fail(f"timed out waiting until {what if isinstance(what, str) else what()}")
        time.sleep(0.05)


def leader_of(cluster: LocalCluster) -> Member:
    found = status(cluster.members[0])
    ids = {status(m).header.member_id: m for m in cluster.members}
    return ids[found.leader]


def test_acknowledged_writes_survive_kill_9(one: LocalCluster) -> None:
    (member,) = one.members
    for number in range(200):
        revision = put(member, f"k{number}", str(number))
    member.kill()
    one.start(member)
    wait_healthy(member)
    assert get(member, "k199") == "199" and get(member, "k0") == "0"
    assert put(member, "more", "x") == revision + 1


@pytest.mark.costly
def test_snapshot_replaces_old_wal_segments(tmp_path: Path) -> None:
    """Write enough for several segments and snapshots. A restart loads the newest snapshot."""
    flags = (*FAST_ELECTIONS, "--snapshot-count=10")
    with LocalCluster(our_server(), tmp_path, 1, flags) as cluster:
        cluster.wait_healthy()
        (member,) = cluster.members
        for number in range(150):
            put(member, f"k{number % 7}", "x" * 1_000_000 + str(number))
        snap, wal = member.data_dir / "member/snap", member.data_dir / "member/wal"
        until(lambda: len(list(snap.glob("*.snap"))) == 2, "two snapshots")
        until(lambda: not list(wal.glob("0000000000000001-*")), "the first segment is gone")
        member.kill()
        cluster.start(member)
        wait_healthy(member)
        assert get(member, "k2").endswith("x149")


@pytest.mark.costly
def test_leases_expire_with_auth_enabled(one: LocalCluster) -> None:
    (member,) = one.members
    with grpc.insecure_channel(member.endpoint) as channel:
        auth, lease = rpc_pb2_grpc.AuthStub(channel), rpc_pb2_grpc.LeaseStub(channel)
        granted = lease.LeaseGrant(rpc_pb2.LeaseGrantRequest(TTL=10), timeout=20).ID
        kv = rpc_pb2_grpc.KVStub(channel)
        kv.Put(rpc_pb2.PutRequest(key=b"k", value=b"v", lease=granted), timeout=20)
        auth.UserAdd(rpc_pb2.AuthUserAddRequest(name="root", password="r"), timeout=20)
        auth.UserGrantRole(rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"), timeout=20)
        auth.AuthEnable(rpc_pb2.AuthEnableRequest(), timeout=20)
        login = rpc_pb2.AuthenticateRequest(name="root", password="r")
        token = (("token", auth.Authenticate(login, timeout=20).token),)

        def gone() -> bool:
            request = rpc_pb2.RangeRequest(key=b"k", count_only=True)
            return int(kv.Range(request, timeout=20, metadata=token).count) == 0

        until(gone, "the key is gone")


def test_plain_http(one: LocalCluster) -> None:
    (member,) = one.members
    put(member, "a", "b")
    until(lambda: "not_decided" not in http_get(member, "/version"), "the version is agreed upon")
    assert json.loads(http_get(member, "/health")) == {"health": "true", "reason": ""}
    assert http_get(member, "/livez") == "ok\n"
    assert http_get(member, "/readyz?verbose").splitlines() == [
        "[+]serializable_read ok",
        "[+]linearizable_read ok",
        "[+]data_corruption ok",
        "[+]non_learner ok",
        "ok",
    ]
    assert json.loads(http_get(member, "/version")) == {
        "etcdserver": "3.5.16",
        "etcdcluster": "3.5.0",
        "storage": "3.5.0",
    }
    raft = json.loads(http_get(member, "/debug/vars"))["raft.status"]
    assert raft["id"] == raft["lead"] and raft["raftState"] == "StateLeader"
    assert raft["progress"][raft["id"]]["match"] >= raft["commit"] >= raft["applied"] > 0
    metrics = http_get(member, "/metrics")
    assert "\netcd_server_has_leader 1\n" in metrics
    assert "\netcd_debugging_mvcc_current_revision 2\n" in metrics
    assert "\netcd_mvcc_put_total 1\n" in metrics and "\netcd_mvcc_range_total 0\n" in metrics
    assert 'grpc_server_handled_total{grpc_code="OK",grpc_method="Put"' in metrics


def test_three_members_tolerate_one_failure(three: LocalCluster) -> None:
    a, b, c = three.members
    put(a, "x", "1")
    assert get(b, "x") == get(c, "x") == "1"
    ready = b'"msg":"ready to serve client requests"'
    until(lambda: ready in a.log.read_bytes(), "the member logs that it is ready")
    # Scripts that wait for this message expect a leader to be elected already.
    assert b" elected leader " in a.log.read_bytes().partition(ready)[0]
    assert "etcd_network_peer_round_trip_time_seconds_count" in http_get(a, "/metrics")
    b.kill()
    put_with_retry(c, "x", "2")
    assert get(a, "x") == "2"
    three.start(b)
    wait_healthy(b)
    assert get(b, "x") == "2"


@pytest.mark.costly
def test_stopping_leader_transfers_leadership(three: LocalCluster) -> None:
    leader = leader_of(three)
    others = [m for m in three.members if m is not leader]
    assert leader.stop() == 0
    assert "transferring leadership" in leader.log.read_text()
    put_with_retry(others[0], "after", "1")
    assert get(others[1], "after") == "1"
    assert status(others[0]).raftTerm == status(others[1]).raftTerm


@pytest.mark.costly
def test_a_member_that_fell_behind_gets_a_snapshot(tmp_path: Path) -> None:
    flags = (*FAST_ELECTIONS, "--experimental-snapshot-catchup-entries=50")
    with LocalCluster(our_server(), tmp_path, 3, flags) as cluster:
        cluster.wait_healthy()
        a, *others = cluster.members
        leader = status(a).leader  # a write sent to a leader that dies may be lost
        late = next(m for m in others if status(m).header.member_id != leader)
        late.kill()
        with grpc.insecure_channel(a.endpoint) as channel:
            kv = rpc_pb2_grpc.KVStub(channel)
            for number in range(1000):
                kv.Put(rpc_pb2.PutRequest(key=b"k%d" % (number % 9), value=b"v" * 3000))
        cluster.start(late)
        wait_healthy(late)
        until(lambda: status(late).raftAppliedIndex >= 1000, "it has caught up")
        assert "restored the leader's snapshot" in late.log.read_text()
        assert get(late, "k3", serializable=True) == "v" * 3000


@pytest.mark.costly
def test_a_cluster_grows_and_shrinks(one: LocalCluster) -> None:
    (first,) = one.members
    put(first, "a", "1")
    second = Member("n2", one.directory, ports.reserve_one(), ports.reserve_one())
    with grpc.insecure_channel(first.endpoint) as channel:
        cluster = rpc_pb2_grpc.ClusterStub(channel)
        added = cluster.MemberAdd(
            rpc_pb2.MemberAddRequest(peerURLs=[second.peer_url], isLearner=True), timeout=20
        )
        one.members.append(second)
        one.start(second, state="existing")
        promote = rpc_pb2.MemberPromoteRequest(ID=added.member.ID)

        refusals: list[str] = []

        def promoted() -> bool:
            try:
                cluster.MemberPromote(promote, timeout=20)
            except grpc.RpcError as error:
                refusals.append(str(error.details()))
                # An earlier call may have succeeded even though it timed out.
                return refusals[-1] == "etcdserver: can only promote a learner member"
            return True

        until(promoted, lambda: f"the learner may vote: {refusals[-1]}; {second.log.read_text()}")
        wait_healthy(second)
        assert get(second, "a") == "1"
        listed = cluster.MemberList(rpc_pb2.MemberListRequest(), timeout=20).members
        assert [m.name for m in listed if m.ID == added.member.ID] == ["n2"]
        put(second, "b", "2")
        cluster.MemberRemove(rpc_pb2.MemberRemoveRequest(ID=added.member.ID), timeout=20)
    assert second.wait(TIMEOUT) == 0
    assert '"data-dir used by this member must be removed"' in second.log.read_text()
    assert put(first, "c", "3") > 0


@pytest.mark.costly
def test_saved_snapshot_restores_a_new_cluster(one: LocalCluster, tmp_path: Path) -> None:
    (member,) = one.members
    put(member, "a", "1")
    put(member, "a", "2")
    with grpc.insecure_channel(member.endpoint) as channel:
        pieces = rpc_pb2_grpc.MaintenanceStub(channel).Snapshot(rpc_pb2.SnapshotRequest())
        blob = b"".join(piece.blob for piece in pieces)
    saved = tmp_path / "saved.db"
    saved.write_bytes(blob)
    program = our_server()
    util = [program.argv[0], "-m", "services.etcd.utl"]
    restored = Member("r1", tmp_path, ports.reserve_one(), ports.reserve_one())
    subprocess.run(
        [
            *util, "snapshot", "restore", str(saved),
            "--data-dir", str(restored.data_dir),
            "--name", "r1",
            "--initial-cluster", f"r1={restored.peer_url}",
            "--initial-advertise-peer-urls", restored.peer_url,
        ],
        check=True,
        env=dict(program.env),
    )  # fmt: skip
    one.members.append(restored)
    one.start(restored)
    wait_healthy(restored)
    assert get(restored, "a") == "2"
    assert put(restored, "a", "3") == 4


@pytest.mark.costly
def test_force_new_cluster_leaves_a_single_member(three: LocalCluster) -> None:
    a, b, c = three.members
    put(a, "x", "1")
    until(lambda: get(c, "x", serializable=True) == "1", "the third member has it")
    for member in (a, b, c):
        member.kill()
    three.start(c, "--force-new-cluster")
    wait_healthy(c)
    assert get(c, "x") == "1"
    with grpc.insecure_channel(c.endpoint) as channel:
        listed = rpc_pb2_grpc.ClusterStub(channel).MemberList(
            rpc_pb2.MemberListRequest(), timeout=20
        )
    assert [m.name for m in listed.members] == ["n3"]
    put(c, "x", "2")
    c.kill()
    three.start(c)
    wait_healthy(c)
    assert get(c, "x") == "2"


@pytest.mark.costly
def test_wal_corruption_is_reported_with_its_offset(one: LocalCluster) -> None:
    (member,) = one.members
    for number in range(20):
        put(member, "k", str(number))
    member.kill()
    (path,) = (member.data_dir / "member/wal").glob("*.wal")
    content = bytearray(path.read_bytes())
    content[900] ^= 4
    path.write_bytes(content)
    one.start(member)
    assert member.wait(TIMEOUT) == 1
    log_text = member.log.read_text()
    assert f"error: {path}: offset " in log_text and "hint: " in log_text


@pytest.mark.costly
@pytest.mark.parametrize(
    ("flags", "status_code", "expected"),
    [
        (["--nonsense"], 2, "flag provided but not defined"),
        (["--name=a", "--initial-cluster=b=http://localhost:1"], 1, "couldn't find local name"),
        (["--listen-peer-urls=http://localhost:1", "--peer-cert-file=x"], 2, "--peer-key-file"),
    ],
    ids=["flag", "name", "tls"],
)
def test_startup_errors(tmp_path: Path, flags: list[str], status_code: int, expected: str) -> None:
    program = our_server()
    done = subprocess.run(
        [*program.argv, *flags, "--data-dir", str(tmp_path / "d")],
        capture_output=True,
        text=True,
        env=dict(program.env),
        check=False,
    )
    assert done.returncode == status_code
    assert done.stderr.startswith("error: ") and expected in done.stderr


def test_version_and_help() -> None:
    for flag, expected in (("--version", "etcd Version: 3.5.16"), ("--help", "--initial-cluster ")):
        done = subprocess.run(
            [sys.executable, "-m", "services.etcd.server", flag],
            capture_output=True,
            text=True,
            env=dict(our_server().env),
            check=True,
        )
        assert expected in done.stdout


@pytest.mark.parametrize("flag", ["--version", "--help"])
def test_closed_stdout_exits_quietly(flag: str) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    with os.fdopen(writing, "wb") as closed_pipe:
        done = subprocess.run(
            [sys.executable, "-m", "services.etcd.server", flag],
            stdout=closed_pipe,
            stderr=subprocess.PIPE,
            env=dict(our_server().env),
            check=False,
        )
    assert (done.returncode, done.stderr) == (141, b"")


def test_a_write_is_synced_before_it_is_acknowledged(one: LocalCluster, tmp_path: Path) -> None:
    """The order of system calls must be: WAL write, fdatasync, response."""
    (member,) = one.members
    put(member, "warm", "up")
    trace = tmp_path / "trace"
    calls = "trace=pwrite64,fdatasync,write,sendto,sendmsg"
    with traced(member.pid, "-yy", "-s", "400", "-e", calls, "-o", str(trace)):
        put(member, "traced-key", "traced-value")
    lines = [line.partition(" ")[2].strip() for line in trace.read_text().splitlines()]
    written = next(i for i, line in enumerate(lines) if "traced-value" in line)
    assert lines[written].startswith("pwrite64(") and ".wal>" in lines[written]
    answered = next(i for i, line in enumerate(lines) if i > written and _is_tcp_write(line))
    between = lines[written + 1 : answered]
    assert any(line.startswith("fdatasync(") and ".wal>" in line for line in between), between
    assert not any("error" in line.lower() for line in between)


def _is_tcp_write(line: str) -> bool:
    """Return whether a line of strace output is a write to a TCP socket."""
    return line.startswith(("write(", "sendto(", "sendmsg(")) and "TCP" in line


@pytest.mark.costly
def test_client_and_peer_tls(tmp_path: Path) -> None:
    cert_file, key = write_certificate(tmp_path)
    flags = (
        *FAST_ELECTIONS,
        f"--cert-file={cert_file}",
        f"--key-file={key}",
        f"--peer-cert-file={cert_file}",
        f"--peer-key-file={key}",
        f"--peer-trusted-ca-file={cert_file}",
        "--peer-client-cert-auth",
    )
    with LocalCluster(
        our_server(), tmp_path / "c", 3, flags, cert_file, peer_scheme="https"
    ) as cluster:
        cluster.wait_healthy()
        credentials = grpc.ssl_channel_credentials(cert_file.read_bytes())
        with grpc.secure_channel(cluster.members[1].endpoint, credentials) as channel:
            kv = rpc_pb2_grpc.KVStub(channel)
            kv.Put(rpc_pb2.PutRequest(key=b"a", value=b"1"), timeout=20)
            assert kv.Range(rpc_pb2.RangeRequest(key=b"a"), timeout=20).count == 1

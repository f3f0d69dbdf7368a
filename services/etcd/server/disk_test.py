"""Full and failing disks under real server processes: no acknowledged write is lost."""

from __future__ import annotations

import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import grpc
import pytest

from services.etcd.api import rpc_pb2 as p
from services.etcd.api import rpc_pb2_grpc as rpc
from services.etcd.server.testkit_strace import traced
from tests.faults.disks import small_disk
from tests.faults.processes import LocalCluster, Member, our_server, traceable, wait_healthy

FAST_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")
TIMEOUT = 60.0
MEBIBYTE = 1 << 20


def until(condition: Callable[[], bool], what: str) -> None:
    """Poll for something that happens in another process."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)


def health(member: Member) -> dict[str, str]:
    try:
        with urllib.request.urlopen(f"{member.client_url}/health", timeout=20) as response:
            found: dict[str, str] = json.loads(response.read())
    except urllib.error.HTTPError as error:
        found = json.loads(error.read())
    return found


def put(member: Member, key: bytes, value: bytes) -> str:
    """Return '' if the put is acknowledged, or else the error message."""
    with grpc.insecure_channel(member.endpoint) as channel:
        try:
            rpc.KVStub(channel).Put(p.PutRequest(key=key, value=value), timeout=20)
        except grpc.RpcError as error:
            return error.details() or str(error.code())
    return ""


def keys(member: Member, serializable: bool = False) -> set[bytes]:
    with grpc.insecure_channel(member.endpoint) as channel:
        request = p.RangeRequest(
            key=b"\0", range_end=b"\0", keys_only=True, serializable=serializable
        )
        return {pair.key for pair in rpc.KVStub(channel).Range(request, timeout=20).kvs}


@pytest.mark.costly
def test_a_full_disk_loses_nothing(tmp_path: Path) -> None:
    with LocalCluster(our_server(), tmp_path, 1, FAST_ELECTIONS) as cluster:
        (member,) = cluster.members
        member.kill()
        with small_disk(member.data_dir, 100) as disk:
            member.prefix = disk.prefix
            cluster.start(member)
            wait_healthy(member)
            acknowledged: set[bytes] = set()
            refusal = ""
            while not refusal and len(acknowledged) < 200:
                key = b"k%03d" % len(acknowledged)
                refusal = put(member, key, bytes(MEBIBYTE))
                if not refusal:
                    acknowledged.add(key)
            assert refusal == "etcdserver: mvcc: database space exceeded"
            assert len(acknowledged) > 40
            assert put(member, b"more", b"x")
            assert keys(member, serializable=True) == acknowledged
            assert health(member) == {"health": "false", "reason": "ALARM NOSPACE"}
            assert "hint" in member.log.read_text()
            # After the disk has grown, a restart recovers all data.
            disk.resize(1000)
            member.kill()
            cluster.start(member)
            wait_healthy(member)
            assert acknowledged <= keys(member)
            assert put(member, b"more", b"x") == ""
            member.kill()


def failing(member: Member, calls: str, error: str) -> AbstractContextManager[None]:
    """Make system calls of a member fail within the block."""
    faults = ["-e", f"trace={calls}", "-e", f"inject={calls}:error={error}"]
    return traced(member.pid, "-o", "/dev/null", *faults)


@pytest.mark.costly
@pytest.mark.parametrize("error", ["EIO", "ENOSPC"])
@pytest.mark.parametrize("calls", ["fdatasync", "pwrite64"])
def test_cluster_survives_a_disk_failure_of_one_member(
    tmp_path: Path, calls: str, error: str
) -> None:
    with LocalCluster(traceable(our_server()), tmp_path, 3, FAST_ELECTIONS) as cluster:
        cluster.wait_healthy()
        victim, other, _ = cluster.members
        before = {b"b%d" % number for number in range(20)}
        assert not any(put(victim, key, b"x") for key in before)
        with failing(victim, calls, error):
            after = set[bytes]()

            def refused() -> bool:
                key = b"a%d" % len(after)
                if put(other, key, b"x") == "":
                    after.add(key)
                return health(victim)["reason"] == "ALARM NOSPACE"

            until(refused, "the disk has failed")
            assert put(victim, b"never", b"x")
            assert before <= keys(victim, serializable=True)
        until(lambda: put(other, b"late", b"x") == "", "the other members accept writes")
        assert health(other)["health"] == "true"
        victim.kill()
        cluster.start(victim)
        wait_healthy(victim)
        assert before | after | {b"late"} <= keys(victim)

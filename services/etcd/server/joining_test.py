"""Readiness notification and joining a cluster, with real server processes."""

from __future__ import annotations

import json
import socket
import time
import urllib.error
import urllib.request
from dataclasses import replace
from pathlib import Path

import pytest

from tests.faults.processes import LocalCluster, Member, our_server, wait_healthy
from tests.harness import ports

pytestmark = pytest.mark.costly

FAST_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")
TIMEOUT = 60.0


def member(directory: Path, name: str) -> Member:
    return Member(name, directory, ports.reserve_one(), ports.reserve_one())


def health(url: str, timeout: float = TIMEOUT) -> dict[str, str]:
    try:
        with urllib.request.urlopen(f"{url}/health", timeout=timeout) as response:
            found: dict[str, str] = json.loads(response.read())
    except urllib.error.HTTPError as error:
        found = json.loads(error.read())
    return found


def first_health(url: str) -> dict[str, str]:
    """Return the first /health response of a server that was just started."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return health(url)
        except urllib.error.URLError:
            assert time.monotonic() < deadline, f"nothing is listening at {url}"
            time.sleep(0.05)


def test_a_member_is_ready_when_it_has_joined(tmp_path: Path) -> None:
    """Readiness requires a quorum, on the first start and on every restart."""
    metrics = f"http://127.0.0.1:{ports.reserve_one()}"
    program = replace(
        our_server(), env={**our_server().env, "NOTIFY_SOCKET": str(tmp_path / "notify")}
    )
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify,
        LocalCluster(program, tmp_path, 0, FAST_ELECTIONS) as cluster,
    ):
        notify.bind(str(tmp_path / "notify"))
        notify.settimeout(TIMEOUT)
        first, second = cluster.members = [member(tmp_path, "n1"), member(tmp_path, "n2")]
        for _ in range(2):
            cluster.start(first, f"--listen-metrics-urls={metrics}")
            assert first_health(metrics) == {"health": "false", "reason": "RAFT NO LEADER"}
            with pytest.raises(TimeoutError):
                # The port is already open, so the client waits instead of being refused.
                health(first.client_url, timeout=1)
            assert b"ready to serve" not in first.log.read_bytes().rpartition(b"STOPPING")[2]
            notify.setblocking(False)
            with pytest.raises(BlockingIOError):
                notify.recv(100)
            notify.settimeout(TIMEOUT)
            cluster.start(second)
            assert [notify.recv(100), notify.recv(100)] == [b"READY=1", b"READY=1"]
            assert health(first.client_url) == {"health": "true", "reason": ""}
            second.kill()
            first.stop()
            assert notify.recv(100) == b"STOPPING=1"
            first.log.unlink()


def test_joining_member_needs_no_advertised_peer_urls(tmp_path: Path) -> None:
    """The cluster already has the peer URLs from `member add`."""
    with LocalCluster(our_server(), tmp_path, 1, FAST_ELECTIONS) as cluster:
        cluster.wait_healthy()
        (first,) = cluster.members
        second = member(tmp_path, "n2")
        request = urllib.request.Request(
            f"{first.client_url}/v3/cluster/member/add",
            json.dumps({"peerURLs": [second.peer_url]}).encode(),
        )
        urllib.request.urlopen(request, timeout=TIMEOUT).close()
        cluster.members.append(second)
        cluster.start(second, "--initial-advertise-peer-urls=", state="existing")
        wait_healthy(second)


def test_member_that_lost_its_data_cannot_bootstrap_again(tmp_path: Path) -> None:
    """Otherwise the member could vote twice in the same term."""
    with LocalCluster(our_server(), tmp_path, 3, FAST_ELECTIONS) as cluster:
        cluster.wait_healthy()
        lost = cluster.members[0]
        lost.kill()
        lost.data_dir.rename(tmp_path / "gone")
        cluster.start(lost)
        assert lost.wait(TIMEOUT) == 1
        assert "has already been bootstrapped" in lost.log.read_text()


def test_nothing_is_written_if_the_port_is_in_use(tmp_path: Path) -> None:
    with LocalCluster(our_server(), tmp_path, 1, FAST_ELECTIONS) as cluster:
        cluster.wait_healthy()
        (first,) = cluster.members
        second = replace(member(tmp_path, "n2"), peer_port=first.peer_port)
        cluster.members = [second, first]
        cluster.start(second, f"--initial-cluster=n2={second.peer_url}")
        assert second.wait(TIMEOUT) == 1
        assert f"cannot listen on {second.peer_url.removeprefix('http://')}" in (
            second.log.read_text()
        )
        assert not second.data_dir.exists()

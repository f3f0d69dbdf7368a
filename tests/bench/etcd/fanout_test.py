"""The fan-out client, tested against our server and with input split at any point."""

import socket
from pathlib import Path

import pytest

from services.lib.transport import frames
from tests.bench.etcd.fanout import Watcher, fan_out
from tests.bench.etcd.load import LoadError
from tests.faults.processes import LocalCluster, our_server

MARKER = b"the end"


@pytest.fixture
def watcher() -> tuple[Watcher, socket.socket]:
    here, there = socket.socketpair()
    here.settimeout(60)
    there.settimeout(60)
    return Watcher(here), there


def test_all_watches_see_the_last_put(tmp_path: Path) -> None:
    with LocalCluster(our_server(), tmp_path, 1) as cluster:
        cluster.wait_healthy()
        (member,) = cluster.members
        for _ in range(2):
            assert fan_out(member.endpoint, 20, 3, [member.pid]).per_second > 0


@pytest.mark.parametrize("size", [1, 3, 10, 1000], ids=lambda size: f"{size}-bytes")
def test_markers_are_counted_across_reads_and_frames(
    watcher: tuple[Watcher, socket.socket], size: int
) -> None:
    counted, there = watcher
    sent = (
        frames.frame(frames.DATA, 0, 1, b"event the end, event the")
        + frames.frame(frames.HEADERS, frames.END_HEADERS, 1, b" end")
        + frames.frame(frames.DATA, 0, 1, b" end, and that was the endthe end")
    )
    for at in range(0, len(sent), size):
        there.sendall(sent[at : at + size])
        counted.receive(MARKER)
    assert counted.markers == 4


def test_settings_and_pings_are_acknowledged(watcher: tuple[Watcher, socket.socket]) -> None:
    counted, there = watcher
    there.sendall(frames.settings([]) + frames.SETTINGS_ACK + frames.ping(b"12345678"))
    counted.receive(MARKER)
    assert there.recv(100) == frames.SETTINGS_ACK + frames.ping(b"12345678", ack=True)


def test_closed_connection_raises(watcher: tuple[Watcher, socket.socket]) -> None:
    counted, there = watcher
    there.close()
    with pytest.raises(LoadError, match="closed a watch connection"):
        counted.receive(MARKER)

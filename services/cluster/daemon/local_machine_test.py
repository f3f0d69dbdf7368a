from __future__ import annotations

import os

import pytest

from services.cluster.daemon import local_machine
from services.cluster.daemon.local_machine import disk_capacity, is_full
from services.fleet.client import settings
from services.lib.machine.identity import Identity

DISKS = {
    "empty": (3200, 0, 3200),
    "requested but not used yet": (3200, 1000, 3200),
    "partly used by other data": (570, 1000, 1500),
    "full": (0, 0, 1),
}


@pytest.mark.parametrize(("free", "declared", "capacity"), DISKS.values(), ids=DISKS)
def test_disk_capacity(free: int, declared: int, capacity: int) -> None:
    assert disk_capacity(3200, free, declared) == capacity


def test_full_disk():
    def disk(blocks, free, inodes=1000, flags=0):
        return os.statvfs_result((4096, 4096, blocks, free, free, 1000, inodes, inodes, flags, 255))

    assert is_full(disk(1 << 20, 100)) and is_full(disk(1 << 20, 1 << 19, inodes=3))
    assert is_full(disk(1 << 20, 1 << 19, flags=os.ST_RDONLY))
    assert not is_full(disk(1 << 30, 1 << 20)) and not is_full(disk(1000, 500))


@pytest.mark.parametrize(
    ("text", "members", "published"),
    [
        ("", ("10.77.0.1",), "10.77.0.3"),
        ("", ("one.example", "fd00::1", "127.0.0.1", "10.77.0.1"), "10.77.0.3"),
        ("", ("one.example", "192.0.2.1"), "10.0.2.15"),
        ("public_ip=198.51.100.7", ("10.77.0.1",), "198.51.100.7"),
    ],
)
def test_worker_with_two_networks_publishes_the_one_of_the_members(
    monkeypatch, text, members, published
):
    routes = {"10.77.0.1": "10.77.0.3", "fd00::1": "fd00::3", "127.0.0.1": "127.0.0.1"}
    routes["one.example"] = "a DNS lookup"
    monkeypatch.setattr(
        local_machine.interfaces, "sources", lambda to: filter(None, map(routes.get, to))
    )
    monkeypatch.setattr(local_machine, "primary_ip", lambda: "10.0.2.15")
    worker = Identity("prod", "worker", members)
    found = settings.in_cluster(settings.read(text, {}), worker, "0" * 32)
    assert local_machine.machine("0" * 32, found, 0).address == published

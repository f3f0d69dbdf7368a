from __future__ import annotations

import os

import pytest

from services.fleet.agent.host import disk_capacity, is_full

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

from __future__ import annotations

import pytest

from services.fleet.agent.host import disk_room

DISKS = {
    "empty": (3200, 0, 3200),
    "asked for, not written yet": (3200, 1000, 3200),
    "filled by others": (570, 1000, 1500),
    "full": (0, 0, 1),
}


@pytest.mark.parametrize(("free", "declared", "room"), DISKS.values(), ids=DISKS)
def test_room_on_a_disk(free: int, declared: int, room: int) -> None:
    assert disk_room(3200, free, declared) == room

from uuid import UUID

import pytest

from services.lib.disk import gpt
from tools.vm import kept


def table(seed: int, **sizes: int) -> gpt.Table:
    parts, at = [], 100
    for label, size in sizes.items():
        name = label.replace("_", "-")
        parts.append(gpt.Partition(UUID(int=1), UUID(int=seed + at), at, at + size - 1, name))
        at += size
    return gpt.Table(UUID(int=seed), at + 100, tuple(parts))


@pytest.mark.parametrize("slot", [50, 100, 200])
def test_grown_and_added_partitions_follow_the_new_slots(slot: int) -> None:
    old = table(0, ESP=10, ROOT_A=100, ROOT_B=100, STATE=900, data=70)
    new = table(5000, ESP=10, ROOT_A=slot, ROOT_B=slot, STATE=30)
    merged, source, offset = kept.merged(old, new)
    assert merged.partitions[:3] == new.partitions[:3]
    assert [(p.uuid, p.bytes, p.offset - offset) for p in merged.partitions[3:]] == [
        (p.uuid, p.bytes, p.offset - source) for p in old.partitions[3:]
    ]
    assert offset == new.partitions[3].offset

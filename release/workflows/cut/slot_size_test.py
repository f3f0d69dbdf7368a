from dataclasses import replace

import pytest

from release.workflows.cut import cut
from release.workflows.cut.cut import plan_cut
from release.workflows.cut.slot_size import SlotSizeError


def test_slots_can_grow_only_for_new_machines(tree):
    request = tree.request()

    def with_slots(new, oldest):
        return replace(request, brand=replace(request.brand, slot_mib=new, oldest_slot_mib=oldest))

    plan_cut(with_slots(2048, 2048))
    cut(request, tree.effects())
    plan_cut(with_slots(2048, 1024))
    with pytest.raises(SlotSizeError, match="root slots of 1024 MiB") as caught:
        plan_cut(with_slots(2048, 2048))
    assert "oldest_slot_size_mib = 1024" in caught.value.hint

"""The image boots and works with the minimum supported amount of memory."""

import pytest

from tests.plugins.machines import Boot, log_in, root, wait_for_boot


@pytest.mark.parametrize(
    ("direct", "memory"),
    [pytest.param(True, 96, id="direct-96"), pytest.param(False, 128, id="uefi-128")],
)
def test_boots_with_minimum_memory(boot: Boot, direct: bool, memory: int) -> None:
    with boot(f"small-{memory}", cpus=2, direct=direct, memory=memory) as machine:
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        assert "out of memory" not in root(machine, "dmesg").lower()

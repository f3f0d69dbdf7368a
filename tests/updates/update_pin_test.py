"""A pin takes an updated machine back to the older release."""

from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario import machines as trial
from tests.harness.scenario.shell import denials
from tests.plugins import updates
from tests.plugins.machines import root
from tools.vm import VirtualMachine

newer, situation, updated = updates.newer, updates.situation, updates.updated
pytestmark = updates.TIME_LIMIT


def test_downgrade_by_pinning(updated: VirtualMachine, release: BootableRelease) -> None:
    root(updated, f"strakectl pin {release.version}")
    trial.update(updated)
    trial.expect_version(trial.reboot(updated), release.version)
    assert "pinned" in root(updated, "strakectl update")
    assert denials(updated) == []

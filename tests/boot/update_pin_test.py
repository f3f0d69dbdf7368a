"""A pin takes an updated machine back to the older release."""

from __future__ import annotations

from qa.scenarios.frame import machines as trial
from qa.scenarios.frame.shell import denials
from qa.scenarios.releases.derived import BootableRelease
from tests.boot import updates
from tests.boot.conftest import root
from tools.vm import VirtualMachine

newer, situation, updated = updates.newer, updates.situation, updates.updated
pytestmark = updates.TIME_LIMIT


def test_downgrade_by_pinning(updated: VirtualMachine, release: BootableRelease) -> None:
    root(updated, f"strakectl pin {release.version}")
    trial.update(updated)
    trial.expect_version(trial.reboot(updated), release.version)
    assert "pinned" in root(updated, "strakectl update")
    assert denials(updated) == []

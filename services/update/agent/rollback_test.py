"""Which releases a rollback may boot, with the real installer and a small disk."""

from dataclasses import replace

import pytest

from release.assurance.rebuilds.testkit import Rebuilder
from release.testkit import NOW
from services.lib.release import rebuilders
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer import ThisMachine
from services.update.errors import NotOfferedError
from services.update.extensions import testkit
from services.update.extensions.testkit import ONE, THREE, TWO
from services.update.machine import status
from services.update.settings import Settings


class World(testkit.World):
    """A machine that was installed with ONE, and has updated to THREE. Nobody rebuilds."""

    def __init__(self, directory):
        super().__init__(directory, dict.fromkeys((ONE, TWO, THREE), ()))
        self.path, self.boots = directory / "state.json", 0
        self.settings = Settings(channel="alpha", server=self.repository.store.directory.as_uri())
        self.engine().update(THREE)
        self.reboot()

    def engine(self):
        return Engine(
            Environment(
                installer=lambda: ThisMachine(self.disk.machine, lambda _: self._repository()),
                settings=lambda: self.settings,
                schedule_reboot=lambda: None,
                on_status=lambda _: None,
                boot_id=str(self.boots),
                now=lambda: NOW,
                state_path=self.path,
                is_reboot_requested=lambda: False,
            )
        )

    def reboot(self):
        self.boots += 1
        return super().reboot()

    def require_rebuilders(self):
        keys = {"a.pem": Rebuilder(self.directory / "a.pem").pem.decode()}
        self.settings = replace(self.settings, rebuilder_policy=rebuilders.policy(1, keys))


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


@pytest.mark.costly
@pytest.mark.parametrize("cancel", [Engine.update, Engine.reset])
def test_a_cancelled_downgrade_does_not_get_past_the_rebuilders(world, cancel):
    world.engine().update(TWO)
    world.require_rebuilders()
    cancel(world.engine())
    with pytest.raises(NotOfferedError, match="cancelled before it booted"):
        world.engine().roll_back()
    assert world.reboot() == THREE


def test_without_a_demand_it_can_be_booted_but_does_not_count_as_run(world):
    world.engine().update(TWO)
    world.engine().reset()
    assert world.engine().roll_back().staged == TWO
    assert not status.load(world.path).has_run(TWO)


@pytest.mark.costly
@pytest.mark.parametrize("state_is_lost", [False, True])
def test_a_release_that_has_run_stays_available_in_both_directions(world, state_is_lost):
    world.require_rebuilders()
    if state_is_lost:
        world.path.unlink()
    for version in (ONE, THREE):
        world.engine().roll_back()
        world.engine().reset()
        assert world.engine().roll_back().staged == version
        assert world.engine().update().staged == version
        assert world.reboot() == version

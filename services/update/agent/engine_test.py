from __future__ import annotations

import datetime
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from services.lib.errors import StrakeError
from services.lib.trust import ServerBusyError
from services.update.agent.engine import Engine, Environment
from services.update.agent.schedule import is_due
from services.update.agent.testkit import NOW, ONE, THREE, TWO, FakeMachine
from services.update.errors import UpdateError
from services.update.machine import status
from services.update.machine.status import Operation, Result, State, Status
from services.update.settings import Settings


@dataclass(slots=True)
class World:
    """A fake machine with its state file, and a record of the engine's callbacks."""

    path: Path
    machine: FakeMachine = field(default_factory=FakeMachine)
    boot_id: str = "first"
    settings: Settings = field(default_factory=lambda: Settings(channel="alpha"))
    statuses: list[Status] = field(default_factory=list)
    scheduled_reboots: int = 0
    requested: bool = False

    def engine(self) -> Engine:
        """Create a new engine, as a newly started process would."""
        return Engine(
            Environment(
                installer=lambda: self.machine,
                settings=lambda: self.settings,
                schedule_reboot=self._schedule_reboot,
                on_status=self.statuses.append,
                boot_id=self.boot_id,
                now=lambda: NOW,
                state_path=self.path,
                is_reboot_requested=lambda: self.requested,
            )
        )

    def reboot(self, *, healthy: bool = True) -> None:
        self.machine.reboot(healthy=healthy)
        self.boot_id += "+"

    def _schedule_reboot(self) -> None:
        self.scheduled_reboots += 1

    @property
    def state(self) -> State:
        return status.load(self.path)

    @property
    def history(self) -> list[tuple[str, str]]:
        return [(str(one.version), str(one.result)) for one in self.state.history]


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path / "state.json")


def test_no_update_available(world: World) -> None:
    assert world.engine().update().why == "324.0.0 is running"
    assert world.state.last_check == NOW
    assert world.engine().recorder.legacy_status() == (
        int(NOW.timestamp()),
        0.0,
        "UPDATE_STATUS_IDLE",
        "0.0.0",
        0,
    )
    assert (world.history, world.scheduled_reboots) == ([], 0)


def test_a_postponed_request_for_a_reboot_is_scheduled_again_by_a_check(world: World) -> None:
    world.requested = True
    world.engine().update()
    assert world.scheduled_reboots == 1


def test_update_from_check_to_marked_good(world: World) -> None:
    world.machine.offered = TWO
    world.engine().update()
    assert [now.operation.removeprefix("UPDATE_STATUS_") for now in world.statuses] == [
        "CHECKING_FOR_UPDATE",
        *["DOWNLOADING"] * 3,
        "UPDATED_NEED_REBOOT",
    ]
    assert world.scheduled_reboots == 1
    assert world.engine().recorder.legacy_status()[2:] == (
        "UPDATE_STATUS_UPDATED_NEED_REBOOT",
        "325.0.0",
        5,
    )
    world.reboot()
    world.machine.boot_unconfirmed = True
    world.engine().update()
    assert world.history == [("325.0.0", "staged")]
    world.machine.boot_unconfirmed = False
    world.machine.offered = TWO
    world.engine().update()
    assert world.history == [("325.0.0", "good")]


def test_rolled_back_version_is_recorded_as_failed(world: World) -> None:
    world.machine.offered = TWO
    world.engine().update()
    world.reboot(healthy=False)
    world.machine.offered = ONE
    world.engine().update()
    assert world.history == [("325.0.0", "failed")]
    assert world.state.failed == {TWO}


def test_a_version_that_was_never_started_is_offered_again_without_a_reboot_loop(
    world: World,
) -> None:
    world.machine.offered = TWO
    for _ in range(4):
        assert world.engine().update().staged == TWO
        world.boot_id += "+"  # the firmware boots the old release from another disk
    assert world.history == [*[("325.0.0", "dropped")] * 3, ("325.0.0", "staged")]
    assert (world.state.failed, world.scheduled_reboots) == (frozenset(), 2)
    assert world.state.reboot_is_futile


def test_the_periodic_check_obeys_a_limit_and_a_request_does_not(world: World) -> None:
    world.machine.offered = TWO
    world.settings = Settings(channel="alpha", updates_off_reason="zincati.service is masked")
    world.engine().check()
    assert (world.machine.requests, world.state.last_error) == ([], None)
    assert world.engine().update().staged == TWO
    world.reboot()
    world.engine().check()
    assert (world.history, len(world.machine.requests)) == ([("325.0.0", "good")], 1)


def test_newer_version_replaces_the_staged_version(world: World) -> None:
    for offered in (TWO, TWO, THREE):
        world.machine.offered = offered
        world.engine().update()
    assert world.history == [("325.0.0", "dropped"), ("326.0.0", "staged")]


def test_downgrade_is_pinned(world: World) -> None:
    world.machine.running = THREE
    world.engine().update(ONE)
    assert (world.state.pin, world.state.staged) == (ONE, ONE)
    world.reboot()
    world.machine.offered = THREE
    assert world.engine().update().why == "324.0.0 is running"
    world.engine().pin(None)
    assert world.engine().update().staged == THREE


def test_pin_moves_to_the_requested_version(world: World) -> None:
    world.machine.running = THREE
    for version in (ONE, TWO):
        world.engine().update(version)
        world.reboot()
    assert (world.engine().update().staged, world.state.pin) == (None, TWO)


def test_failed_downgrade_is_not_pinned(world: World) -> None:
    world.machine = FakeMachine(running=THREE, error=UpdateError("alpha has no such version"))
    with pytest.raises(UpdateError):
        world.engine().update(ONE)
    assert world.state.pin is None


def test_rollback_marks_the_running_version_as_failed(world: World) -> None:
    world.machine = FakeMachine(running=TWO, offered=ONE)
    world.engine().pin(TWO)
    world.engine().roll_back()
    assert (world.state.staged, world.state.failed, world.state.pin) == (
        ONE,
        frozenset({TWO}),
        None,
    )


@pytest.mark.parametrize("pinned", [False, True])
def test_rollback_cancels_a_staged_update(world: World, pinned: bool) -> None:
    world.machine = FakeMachine(running=TWO, offered=THREE)
    world.engine().pin(THREE if pinned else None)
    world.engine().attempt()
    outcome = world.engine().roll_back()
    assert (outcome.staged, world.machine.next_boot_version) == (None, None)
    assert outcome.why == f"the update to {THREE} is cancelled, and the machine stays on {TWO}"
    assert (world.state.staged, world.state.failed, world.state.pin) == (None, {THREE}, None)

    with pytest.raises(UpdateError, match="cancelled before it booted"):
        world.engine().roll_back()
    assert world.machine.next_boot_version is None
    assert world.engine().update(THREE).staged == THREE
    assert world.state.failed == set()


def test_a_repeated_rollback_stays_staged_and_can_be_undone_after_the_reboot(world: World) -> None:
    world.machine = FakeMachine(running=TWO, offered=ONE)
    assert [world.engine().roll_back().staged for _ in range(2)] == [ONE, ONE]
    world.reboot()
    assert world.engine().roll_back().staged == TWO


def test_pin_cancels_another_staged_version(world: World) -> None:
    world.machine.offered = TWO
    world.engine().update()
    world.engine().pin(ONE)
    assert (world.machine.next_boot_version, world.history) == (None, [("325.0.0", "dropped")])
    assert world.engine().recorder.legacy_status()[2] == "UPDATE_STATUS_IDLE"


def test_reset_cancels_the_staged_version(world: World) -> None:
    world.machine.offered = TWO
    world.engine().update()
    world.engine().reset()
    assert (world.machine.next_boot_version, world.state.staged) == (None, None)


def test_channel_override_persists_until_it_matches_the_config(world: World) -> None:
    world.engine().update(channel="beta")
    assert world.state.channel == "beta"
    world.engine().update()
    assert world.state.channel == "beta"
    world.engine().update(channel="alpha")
    assert world.state.channel == ""


def test_a_promoted_release_does_not_take_a_machine_to_its_old_channel(world: World) -> None:
    world.settings = Settings(channel="stable")
    world.engine().update()
    world.settings = Settings(channel="alpha")
    world.engine().update()
    world.settings = Settings(channel="beta", channel_is_explicit=True)
    world.engine().update()
    assert [channel for _, channel in world.machine.requests] == ["stable", "stable", "beta"]


def test_a_dry_run_changes_nothing(world: World) -> None:
    world.machine.offered = TWO
    found = world.engine().preview(channel="beta").as_json()
    assert (found["version"], found["bytes"]) == ("325.0.0", 5)
    world.machine.error = OSError(28, "No space left on device")
    with pytest.raises(UpdateError, match="No space left"):
        world.engine().preview()
    assert world.state == State()
    assert world.statuses[-1].operation is Operation.IDLE


@pytest.mark.parametrize(
    ("error", "message", "hint"),
    [
        (UpdateError("the key is wrong", "replace it"), "the key is wrong", "replace it"),
        (
            OSError(28, "No space left on device", "/var/x"),
            "/var/x: No space left on device",
            "check the free space: df -h /var /boot",
        ),
        (
            OSError(5, "Input/output error"),
            "Input/output error",
            "the disk reported an error; check the kernel log: journalctl -k -p err",
        ),
    ],
    ids=["refused", "a full disk", "a broken disk"],
)
def test_errors_are_recorded(world: World, error: Exception, message: str, hint: str) -> None:
    world.machine.error = error
    with pytest.raises(StrakeError) as caught:
        world.engine().update()
    failure = world.state.last_error
    assert (caught.value.message, caught.value.hint) == (message, hint)
    assert failure is not None
    assert (failure.message, failure.hint, failure.time) == (message, hint, NOW)
    assert [now.operation for now in world.statuses[-2:]] == [
        Operation.REPORTING_ERROR_EVENT,
        Operation.IDLE,
    ]
    world.engine().update()
    assert world.state.last_error is None


def test_interrupted_update_drops_the_overwritten_staged_version(world: World) -> None:
    world.machine.offered = TWO
    world.engine().update()
    world.machine.next_boot_version = None  # its slot was about to be written
    world.machine.error = UpdateError("no response")
    with pytest.raises(UpdateError):
        world.engine().update()
    assert world.history == [("325.0.0", str(Result.DROPPED))]


def test_unsupported_machine_records_an_error(world: World) -> None:
    def refuse() -> FakeMachine:
        raise UpdateError("there are no slots")

    engine = world.engine()
    engine._env = replace(engine._env, installer=refuse)
    with pytest.raises(UpdateError):
        engine.update()
    assert world.state.errors == 1


def test_corrupt_state_is_not_overwritten(world: World) -> None:
    world.path.write_text("{")
    with pytest.raises(status.StateError):
        world.engine().update()
    assert world.path.read_text() == "{"
    assert world.engine().recorder.legacy_status()[2] == "UPDATE_STATUS_IDLE"


def minutes(count: int) -> datetime.timedelta:
    return datetime.timedelta(minutes=count)


@pytest.mark.parametrize(
    ("errors", "pause"), [(0, 0), (1, 35), (2, 80), (3, 170), (4, 230), (50, 230)]
)
def test_periodic_checks_back_off_after_errors(errors: int, pause: int) -> None:
    state = State()
    for _ in range(errors):
        state = state.after_failure(UpdateError("no response"), NOW)
    assert is_due(state, NOW + minutes(pause))
    assert not errors or not is_due(state, NOW + minutes(pause - 1))
    assert is_due(state, NOW - minutes(1))  # the clock was ahead at the time of the failure


def test_the_owner_and_the_server_can_slow_checks_down() -> None:
    checked = State().after_check(NOW)
    assert [is_due(checked, NOW + minutes(at), 6000) for at in (99, 100)] == [False, True]
    busy = checked.after_failure(ServerBusyError("503", retry_after_s=36_000), NOW)
    assert [is_due(busy, NOW + minutes(at)) for at in (599, 600)] == [False, True]


def test_leaving_a_development_image_does_not_reject_its_version(world: World) -> None:
    world.machine.offered = TWO
    world.engine().update()
    world.reboot()
    world.machine.is_development = True
    assert world.engine().roll_back().staged == ONE
    assert world.state.failed == frozenset()

import json
from datetime import timedelta

import pytest

from services.lib.errors import StrakeError
from services.lib.omaha import Reason
from services.lib.proc import Completed
from services.update.agent import reboot, reboot_approval, reboot_schedule, server_state
from services.update.agent.server_state import ServerState
from services.update.agent.testkit import ONE, TWO
from services.update.locksmith.release import RETRY
from services.update.locksmith.testkit import NOW, fake_machine
from services.update.machine.status import State
from services.update.settings import from_values

KEYS = {"GROUP": "alpha", "SERVER": "http://updates.invalid/v1/update/"}


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A machine with a granted update. The agent gives the `answers`, or fails for None."""
    machine = fake_machine(tmp_path, monkeypatch)
    machine.now, machine.settings = NOW + timedelta(seconds=1), from_values(KEYS)
    machine.state = State().after_staging(TWO, ONE, "boot-1", machine.now)
    machine.server_state, machine.answers = ServerState(granted=str(TWO)), []

    run = reboot_approval.proc.run

    def agent(argv, **options):
        if argv[-1] not in ("ConfirmReboot", "Check"):
            return run(argv, **options)
        machine.commands.append(argv[-1])
        answer = machine.answers.pop(0) if argv[-1] == "ConfirmReboot" else ""
        if answer is None:
            raise StrakeError("the agent is shutting down")
        return Completed(tuple(argv), 0, json.dumps({"data": [answer]}).encode(), b"", 0.0)

    monkeypatch.setattr(reboot_approval.proc, "run", agent)
    monkeypatch.setattr(server_state, "load", lambda: machine.server_state)
    return machine


@pytest.mark.parametrize(
    ("answers", "result"),
    [
        (["", ""], (0, True)),
        (["paused"], (0, False)),
        (["", "paused"], (0, False)),
        ([None], (RETRY, False)),
    ],
)
def test_the_server_is_asked_before_the_drain_and_after_it(machine, answers, result):
    machine.answers = list(answers)
    assert (reboot.main(), machine.rebooted) == result
    assert machine.answers == []


def test_a_held_reboot_is_shown_and_not_attempted(machine):
    machine.server_state = ServerState(granted=str(TWO), waiting=Reason("window", "not now"))
    assert (reboot.main(), machine.commands, reboot_schedule.own_wait()) == (0, [], "")
    lines = reboot_schedule.report(machine.settings, machine.state, machine.now).lines()
    assert dict(lines) == {"reboot": "when the update server allows it"}


def test_the_owners_update_needs_no_consent(machine):
    machine.server_state = ServerState(waiting=Reason("paused", "paused"))
    assert (reboot.main(), machine.rebooted) == (0, True)


def test_the_machines_own_waits_have_reasons(machine):
    assert reboot_schedule.own_wait() == ""
    machine.inhibitors = ["a backup"]
    assert [reboot.main(), reboot.main(), machine.commands.count("Check")] == [RETRY, RETRY, 1]
    assert "a backup" in reboot_schedule.own_wait()

    machine.start()
    machine.boot = 1
    window = {
        "REBOOT_WINDOW_START": "23:00",
        "REBOOT_WINDOW_LENGTH": "1h",
        "REBOOT_WINDOW_ZONE": "UTC",
    }
    machine.settings = from_values(KEYS | window)
    assert reboot_schedule.own_wait().startswith("the machine reboots at 2026-12-21 23:")
    machine.settings = from_values(KEYS | {"REBOOT_STRATEGY": "off"})
    assert reboot_schedule.own_wait() == "automatic reboots are off: REBOOT_STRATEGY=off"

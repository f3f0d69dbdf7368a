from __future__ import annotations

import subprocess
from dataclasses import replace
from datetime import UTC

import pytest

from services.lib import proc
from services.lib.machine.reboot_windows import parse_window
from services.lib.machine.workloads import WorkloadFiles
from services.lib.omaha import Event, Reason
from services.lib.trust import ServerBusyError
from services.update.agent.reboot_report import Report
from services.update.agent.server_state import ServerState
from services.update.agent.testkit import NOW, ONE, THREE, TWO
from services.update.ctl import installations, show
from services.update.ctl.show import Snapshot
from services.update.errors import UpdateError
from services.update.machine import base, status
from services.update.machine.status import Operation, Result, State, Status, resting_status
from services.update.settings import Settings, SettingsError

SETTINGS = Settings(channel="alpha", servers={"alpha": "https://alpha.example.org"})
PLAIN = Snapshot("324.0.0", SETTINGS, State().after_check(NOW), Status())
STAGED_STATE = State().after_staging(TWO, ONE, "boot", NOW)
STAGED = replace(
    PLAIN,
    state=STAGED_STATE,
    status=resting_status(STAGED_STATE, "boot"),
    reboot=Report(pending=True, at=NOW),
)


@pytest.fixture(autouse=True)
def _utc(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(show, "local_time", shown := lambda time: f"{time:%Y-%m-%d %H:%M}")
    monkeypatch.setattr(installations, "local_time", shown)


def test_idle_status() -> None:
    assert show.as_text(PLAIN, NOW).splitlines() == [
        "version:    324.0.0",
        f"base:       {base.DATE}",
        "channel:    alpha (the image's default)",
        "server:     https://alpha.example.org",
        "status:     idle",
        "last check: 2026-12-21 08:00",
    ]


@pytest.mark.parametrize(
    ("found", "line"),
    [
        (replace(PLAIN, status=Status(Operation.DOWNLOADING, 0.405, "325.0.0")), "325.0.0, 40%"),
        (STAGED, "status:     325.0.0 is staged, reboot required"),
        (STAGED, "reboot:     now"),
        (replace(STAGED, reboot=Report(pending=True)), "reboot:     manual: sudo systemctl reboot"),
        (replace(PLAIN, reboot=Report(notes=("10-x is skipped",))), "note:       10-x is skipped"),
        (
            replace(
                PLAIN, state=State().after_failure(ServerBusyError("", retry_after_s=600), NOW)
            ),
            "next check: not before 2026-12-21 08:10",
        ),
        (replace(PLAIN, state=State(pin=ONE)), "pin:        324.0.0 (remove with: strakectl unpin"),
        (replace(PLAIN, state=State(failed=frozenset({TWO}))), "failed:     325.0.0"),
        (replace(PLAIN, state=State(channel="alpha")), "channel:    alpha (set with --channel)"),
        (
            replace(PLAIN, settings=Settings(channel="alpha", server="disabled")),
            "server:     none: updates are disabled: SERVER=disabled",
        ),
        (
            replace(
                PLAIN, settings=Settings(channel="alpha", server="http://public.update.core-os.net")
            ),
            "is the public Omaha server of another operating system",
        ),
        (
            replace(PLAIN, state=State().after_failure(UpdateError("wrong key", "ask"), NOW)),
            "error:      wrong key (2026-12-21 08:00)\nhint:       ask",
        ),
        (replace(PLAIN, errors=(UpdateError("state.json is damaged"),)), "state.json is damaged"),
        (replace(PLAIN, settings=replace(SETTINGS, notes=("a note",))), "note:       a note"),
        (
            replace(PLAIN, settings=replace(SETTINGS, window=parse_window("23:00", "1h", UTC))),
            "window:     23:00 (UTC), for 1:00 h",
        ),
        (replace(PLAIN, machine_notes=("/dev/sdb is a copy",)), "note:       /dev/sdb is a copy"),
        (replace(PLAIN, settings=replace(SETTINGS, rate_limit=2048)), "rate limit: 2,048 bytes"),
    ],
)
def test_status_lines(found: Snapshot, line: str) -> None:
    assert line in show.as_text(found, NOW)


def test_json_status() -> None:
    state = STAGED_STATE.after_failure(UpdateError("wrong key", "ask"), NOW)
    found = show.as_json(replace(STAGED, state=state), NOW)
    assert found["operation"] == "UPDATE_STATUS_UPDATED_NEED_REBOOT"
    assert found["new_version"] == "325.0.0"
    assert found["restart"] == "2026-12-21T08:00:00+00:00"
    assert found["error"] == {"message": "wrong key", "hint": "ask", "time": NOW.isoformat()}
    assert show.as_json(PLAIN, NOW)["error"] is None


def test_history() -> None:
    state = STAGED_STATE.with_result(Result.FAILED).after_staging(THREE, ONE, "boot", NOW)
    assert installations.as_text(state, WorkloadFiles()).splitlines() == [
        "2026-12-21 08:00  324.0.0 -> 325.0.0  failed, rolled back to 324.0.0",
        "2026-12-21 08:00  324.0.0 -> 326.0.0  staged, not yet marked good",
    ]


def test_history_as_json() -> None:
    assert installations.as_json(STAGED_STATE.with_result(Result.FAILED)) == {
        "history": [
            {
                "time": NOW.isoformat(),
                "previous": "324.0.0",
                "version": "325.0.0",
                "result": "failed",
                "description": "failed, rolled back to 324.0.0",
                "cause": None,
                "retried": False,
            }
        ]
    }


def test_history_does_not_blame_a_release_that_never_started() -> None:
    state = STAGED_STATE.after_boot(
        ONE, "next", boot_unconfirmed=False, result=lambda _: Result.DROPPED
    )
    assert installations.as_text(state, WorkloadFiles()).endswith(
        "never started: the machine booted something else"
    )


def test_unreadable_settings_mean_no_reboot(monkeypatch: pytest.MonkeyPatch) -> None:
    def unreadable(_) -> Settings:
        raise SettingsError("update.conf: UTF-16")

    monkeypatch.setattr("services.update.settings.load", unreadable)
    monkeypatch.setattr(show, "running", lambda: "324.0.0")
    found = show.as_json(show.read_snapshot(), NOW)
    assert (found["automatic_reboots"], found["automatic_updates"]) == (False, False)


def test_corrupt_state_does_not_hide_other_fields(monkeypatch: pytest.MonkeyPatch) -> None:
    def damaged() -> State:
        raise status.StateError("state.json is damaged", "move it away")

    monkeypatch.setattr(show, "running", lambda: "324.0.0")
    monkeypatch.setattr("services.update.settings.load", lambda _: SETTINGS)
    monkeypatch.setattr("services.update.machine.status.load", damaged)
    found = show.read_snapshot()
    assert (found.version, found.settings) == ("324.0.0", SETTINGS)
    assert [error.message for error in found.errors] == ["state.json is damaged"]


@pytest.mark.parametrize(
    ("runs", "checks", "result"),
    [
        ("325.0.0", 0, Result.GOOD),
        ("325.0.0", 3, Result.STAGED),
        ("324.0.0", 0, Result.FAILED),
    ],
    ids=["healthy", "not-marked-good-yet", "rolled-back"],
)
def test_current_boot_determines_the_last_result(
    monkeypatch: pytest.MonkeyPatch, runs: str, checks: int, result: Result
) -> None:
    monkeypatch.setattr(show, "running", lambda: runs)
    monkeypatch.setattr(show, "boot_id", lambda: "another")
    monkeypatch.setattr(show.system_disk, "find", lambda: None)
    done = subprocess.CompletedProcess((), checks)
    monkeypatch.setattr(proc, "run", lambda *_, **__: done)
    assert show.with_boot_result(STAGED_STATE).history[-1].result is result


def test_the_update_servers_reason_is_shown_without_its_login():
    settings = Settings(channel="alpha", update_server="https://a:secret@u.org/v1/update/")
    server_state = ServerState(
        (Event(3, 2),), waiting=Reason("paused", "it is paused"), poll_interval_s=60
    )
    snapshot = replace(PLAIN, settings=settings, server_state=server_state)

    assert "waiting:    it is paused" in show.as_text(snapshot, NOW).splitlines()
    assert show.as_json(snapshot, NOW)["update_server"] == {
        "url": "https://u.org/v1/update/",
        "group": "alpha",
        "waiting": {"code": "paused", "message": "it is paused"},
        "poll_interval": 60,
        "unsent_events": 1,
    }
    assert "paused" not in show.as_text(replace(PLAIN, server_state=server_state), NOW)


@pytest.mark.parametrize(
    ("state", "line"),
    [
        (STAGED_STATE.with_result(Result.FAILED), "failed:     325.0.0"),
        (STAGED_STATE.with_result(Result.DROPPED), "rejected:   325.0.0 (rolled back by hand)"),
        (State().after_staging(ONE, TWO, "boot", NOW), "rejected:   325.0.0 (rolled back by hand)"),
    ],
    ids=["unhealthy", "cancelled", "rolled back"],
)
def test_only_a_release_that_has_failed_is_called_failed(state, line):
    snapshot = replace(PLAIN, state=replace(state, failed=frozenset({TWO})))
    assert [row for row in show.as_text(snapshot, NOW).splitlines() if "325" in row] == [line]
    assert show.as_json(snapshot, NOW)["failed"] == ["325.0.0"]

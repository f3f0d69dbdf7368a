from __future__ import annotations

import datetime
import json
from dataclasses import replace
from pathlib import Path

import pytest

from services.lib.release.version import Version, parse_version
from services.update.errors import UpdateError
from services.update.machine import status
from services.update.machine.status import Operation, Result, State, StateError, Status

ONE, TWO, THREE = map(parse_version, ("324.0.0", "325.0.0", "326.0.0"))
NOW = datetime.datetime(2026, 12, 21, 8, 0, tzinfo=datetime.UTC)


def results(state: State) -> list[tuple[str, str]]:
    return [(str(entry.version), entry.result) for entry in state.history]


def test_a_new_machine_has_no_state(tmp_path: Path) -> None:
    assert status.load(tmp_path / "state.json") == State()
    assert status.load_status(tmp_path / "status.json") == Status()


def test_state_round_trip(tmp_path: Path) -> None:
    path = tmp_path / "new" / "state.json"
    state = State(pin=ONE, channel="beta").after_staging(TWO, ONE, "boot", NOW)
    state = state.with_result(Result.FAILED).after_staging(THREE, ONE, "boot", NOW)
    state = state.after_check(NOW).after_failure(UpdateError("no space", "delete something"), NOW)
    status.save(state, path)
    assert status.load(path) == state
    assert (state.staged, state.failed, state.errors) == (THREE, frozenset({TWO}), 1)


def test_unknown_keys_are_preserved(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    path.write_text(json.dumps({"pin": "324.0.0", "group": {"name": "web"}}))
    state = status.load(path)
    status.save(replace(state, pin=None), path)
    found = json.loads(path.read_text())
    assert (found["pin"], found["group"]) == (None, {"name": "web"})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "Expecting value"),
        ("[]", "is corrupt"),
        ('{"pin": 1}', "is corrupt"),
        ('{"pin": "latest"}', "'latest' is not a version"),
        ('{"history": [{"version": "1.0.0"}]}', "missing key previous"),
        ('{"last_check": "yesterday"}', "yesterday"),
    ],
)
def test_corrupt_state_is_an_error(tmp_path: Path, text: str, expected: str) -> None:
    path = tmp_path / "state.json"
    path.write_text(text)
    with pytest.raises(StateError, match=expected) as caught:
        status.load(path)
    assert f"sudo mv {path}" in caught.value.hint


@pytest.mark.parametrize(
    ("running", "boot", "boot_unconfirmed", "result"),
    [
        pytest.param(ONE, "first", False, Result.STAGED, id="not rebooted"),
        pytest.param(TWO, "second", True, Result.STAGED, id="not marked good yet"),
        pytest.param(TWO, "second", False, Result.GOOD, id="healthy"),
        pytest.param(ONE, "third", False, Result.FAILED, id="rolled back"),
    ],
)
def test_running_version_determines_the_result(
    running: Version, boot: str, boot_unconfirmed: bool, result: Result
) -> None:
    state = (
        State()
        .after_staging(TWO, ONE, "first", NOW)
        .after_boot(running, boot, boot_unconfirmed=boot_unconfirmed)
    )
    assert results(state) == [("325.0.0", result)]
    assert state.failed == ({TWO} if result is Result.FAILED else set())


def test_newer_version_drops_the_staged_version() -> None:
    state = State().after_staging(TWO, ONE, "first", NOW).after_staging(THREE, ONE, "first", NOW)
    assert results(state) == [("325.0.0", "dropped"), ("326.0.0", "staged")]


def test_reinstalling_a_failed_version_clears_the_mark() -> None:
    state = State(failed=frozenset({TWO})).after_staging(TWO, ONE, "boot", NOW)
    assert (state.staged, state.failed) == (TWO, frozenset())


def test_history_is_bounded() -> None:
    state = State()
    for _ in range(status.MAX_HISTORY + 10):
        state = state.after_staging(TWO, ONE, "boot", NOW).with_result(Result.GOOD)
    assert len(state.history) == status.MAX_HISTORY


def test_errors_are_counted_until_a_check_succeeds() -> None:
    state = State()
    for _ in range(3):
        state = state.after_failure(UpdateError("the server does not answer"), NOW)
    assert state.errors == 3
    assert state.after_check(NOW).errors == 0
    assert state.after_check(NOW).last_error is None


def test_status_round_trip(tmp_path: Path) -> None:
    path = tmp_path / "run" / "status.json"
    now = Status(Operation.DOWNLOADING, 0.25, "325.0.0", 500_000)
    status.save_status(now, path)
    assert status.load_status(path) == now
    path.write_text("{")
    assert status.load_status(path) == Status()


def test_a_state_that_cannot_be_written_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StateError, match="cannot be written"):
        status.save(State(), tmp_path / "file" / "state.json")

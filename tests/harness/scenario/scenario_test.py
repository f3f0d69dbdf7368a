import asyncio
import subprocess
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from services.lib.errors import StrakeError
from services.lib.proc import Completed
from tests.harness.measurements import Row
from tests.harness.scenario import ScenarioError, shell, wait_until
from tests.harness.scenario.context import Context, exit_status
from tests.harness.scenario.errors import CannotRun
from tests.harness.scenario.waiting import wait_until_async
from tests.harness.under_test import NotApplicable
from tools.lab import NotAllowed, System
from tools.vm import VmError, evidence


class LocalShell:
    """A system whose commands run on this host."""

    def run(self, command, *, stdin=b"", check=True, timeout=None):
        done = subprocess.run(["sh", "-c", command], input=stdin, capture_output=True, check=False)
        return Completed((command,), done.returncode, done.stdout, done.stderr, 0.0)


class FakeBackend:
    """Starts systems whose journal says whether they still run."""

    @contextmanager
    def start(self, name, port, credentials):
        state = [b"running"]

        def run(command, **_):
            if name == "unreachable" and "journalctl" in command:
                raise VmError("no route")
            return Completed((command,), 0, state[0], b"", 0.0)

        yield SimpleNamespace(console=SimpleNamespace(copy=evidence.new_console(name)), run=run)
        state[0] = b"stopped"


HOST = System("one", "10.77.0.1", LocalShell())


def outcome(scenario, shown=None):
    try:
        with Context.opened(None, (shown if shown is not None else []).append) as context:
            scenario(context)
    except StrakeError as error:
        return exit_status(error), error.message
    return 0, ""


def raising(error):
    def scenario(_context):
        raise error

    return scenario


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (ScenarioError("why"), 1),
        (VmError("why"), 1),
        (CannotRun("why"), 77),
        (NotAllowed("why"), 77),
        (NotApplicable("why"), 78),
    ],
)
def test_exit_status(error, status):
    assert outcome(raising(error)) == (status, "why")


def test_scenario_goes_on_after_failed_checks_and_fails_at_its_end():
    def scenario(context):
        context.check(True, "first")
        context.check(False, "second")
        with context.step("third"):
            raise VmError("broken")
        context.report([Row("fourth", 2, "s", 1), Row("fifth", 1, "s", 1)])

    shown = []
    assert outcome(scenario, shown) == (1, "failed: second; third; fourth is over its limit")
    assert "FAILED: broken" in shown[3] and "fifth" in shown[4]


def test_reason_to_skip_does_not_hide_an_earlier_failure():
    def scenario(context):
        context.check(False, "first")
        with context.step("second"):
            raise NotApplicable("absent")

    assert outcome(scenario) == (1, "failed: first")


def test_measurements_are_shown_if_a_later_one_fails():
    def rows():
        yield Row("taken", 1, "s")
        raise ScenarioError("why")

    shown = []
    assert outcome(lambda context: context.report(rows()), shown) == (1, "why")
    assert "taken" in shown[0]


def test_work_directory_is_removed():
    seen = []
    assert outcome(lambda context: seen.append(context.work)) == (0, "")
    assert not seen[0].exists()


@pytest.mark.parametrize(
    "ending", [raising(ScenarioError("why")), lambda context: context.check(False, "claim"), None]
)
def test_journals_are_saved_while_the_machines_run_and_only_on_failure(
    ending, tmp_path, monkeypatch
):
    monkeypatch.setenv(evidence.VARIABLE, str(tmp_path))

    def scenario(context):
        with context.lab(FakeBackend()) as lab:
            lab.start_all(("one", "unreachable"))
            if ending:
                ending(context)

    assert outcome(scenario)[0] == bool(ending)
    journals = {path.stem: path.read_text() for path in tmp_path.glob("*.journal")}
    saved = {"one": "running", "unreachable": "-- the journal could not be read: no route\n"}
    assert journals == (saved if ending else {})


def test_wait_returns_the_first_result():
    assert wait_until(iter([None, "", "found"]).__next__, "it is found", interval=0) == "found"


def test_wait_polls_once_after_its_deadline_and_then_explains():
    assert wait_until(lambda: 7, "it is found", 0) == 7
    with pytest.raises(ScenarioError, match=r"waiting until it is found\nthe details"):
        wait_until(lambda: None, "it is found", 0, explain=lambda: "the details")


def test_wait_in_an_event_loop():
    results = iter([None, "found", None])

    async def poll():
        return next(results)

    assert asyncio.run(wait_until_async(poll, "it is found", interval=0)) == "found"
    with pytest.raises(ScenarioError, match="waiting until it is found again"):
        asyncio.run(wait_until_async(poll, "it is found again", 0))


def test_scripts_return_their_output():
    assert shell.output(HOST, "cat; echo noise >&2", "given\n") == "given"
    assert shell.succeed(HOST, "echo one; echo two >&2") == "one\ntwo"
    assert shell.fail(HOST, "echo denied >&2; false", reason="den.ed") == "denied"
    shell.expect_output(HOST, "echo one; echo '  two'", "one two")


@pytest.mark.parametrize(
    ("call", "says"),
    [
        (lambda: shell.succeed(HOST, "echo why >&2; false; true"), "on one, .* failed:\nwhy$"),
        (lambda: shell.output(HOST, "echo why >&2; false"), "failed:\nwhy$"),
        (lambda: shell.fail(HOST, "true"), "should have failed"),
        (lambda: shell.fail(HOST, "mistyped", reason="denied"), "for another reason"),
        (lambda: shell.expect_output(HOST, "echo one", "two"), "expected 'two', found 'one'"),
    ],
)
def test_script_that_ends_otherwise_fails_the_scenario(call, says):
    with pytest.raises(ScenarioError, match=says):
        call()


def test_retry_repeats_a_script(tmp_path):
    assert shell.retry(HOST, f"echo >>{tmp_path}/n; wc -l <{tmp_path}/n | grep 2") == "2"

"""Tests for telling apart the ways in which a unit ends, from the signals that systemd sends."""

import pytest

from services.fleet.agent.outcomes import STABLE_S, RunHistory, failed_command, failure
from services.fleet.model import Outcome
from services.lib.systemd.manager import JobEnded, UnitChanged, UnitStatus

DEAD, UP = UnitStatus("loaded", "inactive", "dead"), UnitStatus("loaded", "active", "running")


def state(active, sub, condition=True):
    fields = {"ActiveState": active, "SubState": sub, "ConditionResult": condition}
    return UnitChanged("a.service", fields | {"ConditionTimestamp": 5})


def job(result, path="ours"):
    return JobEnded("a.service", path, result)


RAN, ENDED = [state("active", "running"), job("done")], state("inactive", "dead")
CASES = {
    "exits": ([*RAN, ENDED], Outcome.EXITED),
    "is stopped": ([*RAN, ENDED, job("done", "other")], Outcome.STOPPED),
    "is stopped while starting": ([job("canceled")], Outcome.STOPPED),
    "exits after someone restarted it": (
        [*RAN, ENDED, job("done", "x"), RAN[0], ENDED],
        Outcome.EXITED,
    ),
    "dependency fails": ([job("dependency")], Outcome.NOT_STARTED),
    "condition is not met": ([state("inactive", "dead", False), job("done")], Outcome.SKIPPED),
    "ExecCondition says no": (
        [state("activating", "condition"), state("inactive", "dead", False), job("done")],
        Outcome.SKIPPED,
    ),
    "ExecCondition says yes": ([state("activating", "condition"), *RAN, ENDED], Outcome.EXITED),
}


@pytest.mark.parametrize(("signals", "expected"), CASES.values(), ids=CASES)
def test_dead_unit(signals, expected):
    run = RunHistory.starting("inactive")
    run.queued("ours")
    for signal in signals:
        run.observe(signal, 0.0)
    assert run.verdict(DEAD, started=True, ends=False)[0] is expected
    is_finished = run.verdict(DEAD, started=True, ends=True)[0] is Outcome.FINISHED
    assert is_finished == (expected is Outcome.EXITED)


def test_job_may_end_before_its_path_is_known():
    run = RunHistory.starting("inactive")
    run.observe(job("canceled", "earlier"), 0.0)
    run.observe(job("assert"), 0.0)
    run.queued("ours")
    assert run.verdict(DEAD, True, True) == (
        Outcome.NOT_STARTED,
        "one of its Assert…= settings failed",
    )


def test_crash_loop_lasts_until_the_unit_is_stable():
    run = RunHistory(failure="it broke")
    for signal in (
        [state("activating", "auto-restart")] * 2 + RAN[:1] + [state("activating", "auto-restart")]
    ):
        run.observe(signal, 1.0)
    run.settle(UP, STABLE_S)
    cause = "it broke, and systemd has restarted it 2 times"
    assert run.verdict(UP, True, False) == (Outcome.CRASH_LOOP, cause)
    run.settle(UP, STABLE_S + 1)
    assert run.verdict(UP, True, False) == (Outcome.NONE, "")


def test_failure_names_the_command():
    commands = [
        ("/bin/a", [], True, 0, 0, 0, 0, 9, 1, 1),
        ("/bin/b", [], False, 0, 0, 0, 0, 9, 1, 203),
    ]
    text = failed_command("ExecStart", commands)
    assert (
        text == "ExecStart=/bin/b exited with status 203 (the program is missing or not executable)"
    )
    assert failure("exit-code", text) == failure("start-limit-hit", text) == text
    assert failure("oom-kill", text) == "it ran out of memory"
    assert failure("success", "") == ""

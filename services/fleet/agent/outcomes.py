"""What became of a started unit, and why.

systemd shows `inactive (dead)` for a unit that ended well, for one that was stopped and for one
that never ran, and it soon forgets the difference. `RunHistory` therefore follows systemd's
signals.
"""

from __future__ import annotations

import signal
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from services.fleet.agent.reconcile import RUNNING
from services.fleet.model import Outcome
from services.lib.systemd.manager import JobEnded, Signal, UnitStatus

STABLE_S = 60.0
"""Automatic restarts are forgotten after a unit has stayed up for this long."""
DEPENDENCY_FAILED = "a unit that it requires did not start"

_JOB_RESULTS = {
    "dependency": (Outcome.NOT_STARTED, DEPENDENCY_FAILED),
    "assert": (Outcome.NOT_STARTED, "one of its Assert…= settings failed"),
    "timeout": (Outcome.NOT_STARTED, "its start job timed out"),
    "unsupported": (Outcome.NOT_STARTED, "this machine does not support its unit type"),
    "canceled": (Outcome.STOPPED, "it was stopped on the machine while it was starting"),
}
_STOPPED = "it was stopped on the machine, by hand or together with a unit that it depends on"
_PROGRAM_STARTED = ("start-pre", "start", "start-post", "running", "exited")
_RESULTS = {
    "timeout": "it did not start or stop in time",
    "watchdog": "it did not ping its watchdog in time",
    "oom-kill": "it ran out of memory",
    "start-limit-hit": "it was started too often in a short time",
    "resources": "a file or another resource that it needs is unavailable",
    "protocol": "it did not behave as its Type= requires",
}
_EXIT_STATUSES = {
    200: "the working directory is missing",
    203: "the program is missing or not executable",
    216: "the group does not exist",
    217: "the user does not exist",
    226: "a path in its sandbox settings is missing",
}
"""The statuses with which systemd fails before it executes a program; see systemd.exec(5)."""
_CLD_EXITED = 1
"""The code of waitid(2) for a program that has exited, and was not killed by a signal."""


@dataclass(slots=True)
class RunHistory:
    """The history of a unit since fleet last loaded or started it."""

    outcome: Outcome = Outcome.NONE
    """The reason why the unit is down, if a signal or an error has revealed it."""
    cause: str = ""
    restarts: int = 0
    restarted_at: float = 0.0
    failure: str = ""
    """The last known failure of the unit's program."""
    was_up: bool = False
    _active: str = ""
    _sub: str = ""
    _skipped_by: str = ""
    """The condition that has failed or is being checked. It is cleared once the program starts."""
    _job: str | None = ""
    """The path of fleet's start job, or None until systemd has returned it."""
    _early: list[JobEnded] = field(default_factory=list)
    """The jobs that ended before systemd had returned that path."""

    @classmethod
    def starting(cls, active: str) -> RunHistory:
        """Begin a run whose start job is about to be queued."""
        return cls(_active=active, _job=None)

    def queued(self, job: str) -> None:
        """Record fleet's start job, which may have ended already."""
        self._job = job
        for ended in self._early:
            if ended.job == job:
                self._on_job_ended(ended)

    def rejected(self, cause: str) -> None:
        """Record that no start job was queued."""
        self.outcome = Outcome.NOT_STARTED
        self.cause = cause
        self._job = ""

    def observe(self, event: Signal, now: float) -> None:
        """Apply one of systemd's signals about the unit."""
        if isinstance(event, JobEnded):
            self._on_job_ended(event)
            return
        properties = event.properties
        active = properties.get("ActiveState", "")
        sub = properties.get("SubState", "")
        if active in ("activating", "active") and self._active in ("inactive", "failed"):
            self.outcome = Outcome.NONE
            self.cause = ""
        if sub == "auto-restart" and self._sub != "auto-restart":
            self.restarts += 1
            self.restarted_at = now
        if properties.get("ConditionTimestamp") and not properties.get("ConditionResult"):
            self._skipped_by = self._skipped_by or "one of its Condition…= settings"
        elif sub == "condition":
            self._skipped_by = "its ExecCondition="
        elif sub in _PROGRAM_STARTED or active == "active":
            self._skipped_by = ""
        if active == "active":
            self.was_up = True
        self._active = active
        self._sub = sub

    def _on_job_ended(self, ended: JobEnded) -> None:
        if self._job is None:
            self._early.append(ended)
        elif ended.job != self._job:
            # The job is someone else's. If it has left the unit down, it was a stop.
            # A stop leaves a unit failed if its program then exits with an error, as containers do.
            failed_to_stop = self._active == "failed" and ended.result == "done"
            if self.was_up and (self._active == "inactive" or failed_to_stop):
                self.outcome = Outcome.STOPPED
                self.cause = _STOPPED
        elif ended.result in _JOB_RESULTS:
            self.outcome, self.cause = _JOB_RESULTS[ended.result]
        elif self._skipped_by and ended.result != "failed":
            self.outcome = Outcome.SKIPPED
            self.cause = f"it was skipped because {self._skipped_by} is not met"

    def settle(self, status: UnitStatus, now: float) -> None:
        """Forget the restarts of a unit that has been up for long enough."""
        if status.active == "active" and now >= self.restarted_at + STABLE_S:
            self.restarts = 0
            self.failure = ""

    def verdict(self, status: UnitStatus, started: bool, ends: bool) -> tuple[Outcome, str]:
        """Return the outcome and its cause.

        Args:
            started: whether fleet has started the unit.
            ends: whether the unit's program is meant to end.
        """
        running = status.active in RUNNING
        if status.load != "loaded" and not running:
            return Outcome.NOT_STARTED, self.failure or f"systemd cannot load it: {status.load}"
        if self.outcome is Outcome.NOT_STARTED:
            return self.outcome, self.cause
        if status.active == "failed":
            return self._verdict_on_failure(started)
        if running and self.restarts > 1:
            return Outcome.CRASH_LOOP, self._with_restarts(self.failure or "its program exits")
        if "auto-restart" in status.sub:
            outcome = Outcome.CRASH_LOOP if self.failure else Outcome.NONE
            return outcome, f"{self.failure or 'its program exited'}, and systemd will restart it"
        if running or not started:
            return Outcome.NONE, ""
        if self.outcome is not Outcome.NONE:
            return self.outcome, self.cause
        if ends:
            return Outcome.FINISHED, "it finished successfully"
        return Outcome.EXITED, "its program has exited successfully"

    def _verdict_on_failure(self, started: bool) -> tuple[Outcome, str]:
        failure = self.failure or "it failed"
        if started and self.outcome is Outcome.STOPPED:
            return self.outcome, f"{failure}: {self.cause}"
        return Outcome.NONE, self._with_restarts(failure) if self.restarts > 1 else failure

    def _with_restarts(self, cause: str) -> str:
        return f"{cause}, and systemd has restarted it {self.restarts} times"


def failed_command(setting: str, commands: Sequence[Sequence[Any]]) -> str:
    """Describe the first failure in a D-Bus property such as `ExecStart`, or return ""."""
    for program, _, ignored, *_, code, status in commands:
        has_failed = code and status  # `code` says how it ended, and is 0 if it has not.
        if ignored or not has_failed:
            continue
        if code != _CLD_EXITED:
            return f"{setting}={program} was killed by signal {status} ({signal.strsignal(status)})"
        meaning = f" ({_EXIT_STATUSES[status]})" if status in _EXIT_STATUSES else ""
        return f"{setting}={program} exited with status {status}{meaning}"
    return ""


def failure(result: str, command: str) -> str:
    """Describe a unit's `Result` property. `command` is the text from `failed_command`."""
    # A result in `_RESULTS` explains why the command ended. The start limit is only a consequence.
    if command and (result not in _RESULTS or result == "start-limit-hit"):
        return command
    return "" if result == "success" else _RESULTS.get(result, f"it failed with result {result}")

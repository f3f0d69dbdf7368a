"""Decide whether workloads run steadily, and whom their failure is held against.

- A workload has come back once it has run for `STEADY_S` without a break. The release is blamed for
  its failure only if it runs for `PROOF_S` on the previous one: a service whose remote dependency
  is down may run for a minute before it gives up.
- The wait goes on while any workload is starting, however long that takes, because systemd and the
  container engines enforce each workload's own timeout. This holds for its first `_ATTEMPTS`
  attempts, so that a crash loop does not count as starting.
- A workload that is down gets `GRACE_S` more, counted from when the last one has started. It may
  have been waiting for that one. An attempt that has begun by then may finish.

All times are seconds since the boot. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from services.lib.machine.workloads import Blame, Failure, Findings, Workload

STEADY_S = 30
PROOF_S = 120
GRACE_S = 120
LONGEST_WAIT_S = 24 * 3600
"""The limit for workloads that have no start timeout."""
MAX_FALSE_ALARMS = 2
"""A failure on both releases is a *false alarm*. After so many, a workload no longer counts."""
MAX_BOOTS = 3
"""The boot loader's attempts. If it then starts the release again, it has no other."""

_ATTEMPTS = 3


class Phase(Enum):
    """`NOT_EXPECTED` is a workload that was stopped, removed or moved on purpose."""

    RUNNING = auto()
    STARTING = auto()
    DOWN = auto()
    NOT_EXPECTED = auto()


@dataclass(frozen=True, slots=True)
class Observation:
    """The state of one workload.

    Attributes:
        cause: why it is `DOWN`, such as "has failed".
        started: when its latest attempt began, or 0 if there was none.
        running_since: since when it is `RUNNING`, or None if it cannot crash, like a mount.
        restarts: how often systemd or the engine has restarted it.
        is_unreadable: whether it is `DOWN` only because its manager or engine did not respond.
    """

    phase: Phase
    cause: str = ""
    started: float = 0
    running_since: float | None = None
    restarts: int = 0
    is_unreadable: bool = False

    def has_run_for(self, seconds: float, now: float) -> bool:
        is_long_enough = self.running_since is None or now - self.running_since >= seconds
        return self.phase is Phase.RUNNING and is_long_enough


@dataclass(frozen=True, slots=True)
class Wait:
    """The progress of a wait for workloads.

    Attributes:
        deadline: when those that are down have failed.
        attempts: the start times that were seen of each workload.
        failed: the result, with the cause for each workload, or None while the wait goes on.
    """

    deadline: float
    attempts: Mapping[Workload, frozenset[float]] = field(default_factory=dict)
    failed: Mapping[Workload, str] | None = None


def is_steady(seen: Observation, now: float) -> bool:
    """Return whether a workload has run well enough to be expected after an update."""
    return seen.has_run_for(PROOF_S if seen.restarts else STEADY_S, now)


def judge(
    wait: Wait, observations: Mapping[Workload, Observation], now: float, steady_s: float
) -> Wait:
    """Return the wait after one more look at all workloads, which must run for `steady_s`."""
    attempts = dict(wait.attempts)
    for workload, seen in observations.items():
        if seen.started:
            attempts[workload] = attempts.get(workload, frozenset()) | {seen.started}
    missing = _missing(observations, now, steady_s)
    deadline = wait.deadline
    may_come_back = False
    for workload, seen in missing.items():
        is_early_attempt = len(attempts.get(workload, ())) <= _ATTEMPTS
        if seen.phase is Phase.STARTING and is_early_attempt:
            deadline = now + GRACE_S
        # One that is starting, or has not yet run for long enough, is waited for even after the
        # deadline, unless this is a late attempt that began after it.
        if seen.phase is not Phase.DOWN and (is_early_attempt or seen.started < deadline):
            may_come_back = True
    if missing and (now < deadline or may_come_back) and now < LONGEST_WAIT_S:
        return Wait(deadline, attempts)
    causes = {workload: _cause(seen, now) for workload, seen in missing.items()}
    return Wait(deadline, attempts, causes)


def _missing(
    observations: Mapping[Workload, Observation], now: float, steady_s: float
) -> dict[Workload, Observation]:
    return {
        workload: seen
        for workload, seen in observations.items()
        if seen.phase is not Phase.NOT_EXPECTED and not seen.has_run_for(steady_s, now)
    }


def _cause(seen: Observation, now: float) -> str:
    if seen.phase is Phase.STARTING and now >= LONGEST_WAIT_S:
        return "is still starting after a day"
    return seen.cause or "keeps restarting"


def counted(workloads: Collection[Workload], findings: Findings) -> list[Workload]:
    """Return the workloads whose failure would say something about a release."""
    alarms = findings.false_alarms
    return [workload for workload in workloads if alarms.get(workload, 0) < MAX_FALSE_ALARMS]


def after_trial(
    findings: Findings, version: str, failed: Mapping[Workload, str], running: Collection[Workload]
) -> Findings:
    """Return the findings after one boot of a new release. With a failure, that boot has failed.

    The false alarms of the workloads that are `running` are forgotten. After `MAX_BOOTS` failed
    boots, the release is accepted, because there is none to fall back to.
    """
    alarms = {key: count for key, count in findings.false_alarms.items() if key not in running}
    earlier = findings.failure
    boots = earlier.boots + 1 if earlier and earlier.version == version else 1
    if not failed or boots > MAX_BOOTS:
        return Findings(None, alarms)
    return Findings(Failure(version, failed, boots), alarms)


def after_rollback(findings: Findings, running: Collection[Workload]) -> Findings:
    """Blame the release if the previous one runs a workload that had failed."""
    failure = findings.failure
    assert failure is not None
    if causes := {key: cause for key, cause in failure.causes.items() if key in running}:
        return replace(findings, failure=replace(failure, causes=causes, blame=Blame.RELEASE))
    alarms = {key: findings.false_alarms.get(key, 0) + 1 for key in failure.causes}
    return Findings(replace(failure, blame=Blame.ELSEWHERE), {**findings.false_alarms, **alarms})

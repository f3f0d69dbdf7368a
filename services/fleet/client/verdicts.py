"""Judging from a unit's reported state whether a command has reached its goal. There is no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from services.fleet.model import Health, Outcome
from services.fleet.unit_state import UnitState

RUNNING = ("active", "activating", "reloading", "refreshing", "deactivating")
_UP = ("active", "reloading", "refreshing")
_LOAD_FAILURES = ("bad-setting", "error", "masked", "not-found")
"""The load states of a unit that systemd cannot load."""
_SETTLE_S = 2.0
"""A server that reports no outcome may show a wrong state for this long."""
_RESTART_GRACE_S = 10.0
"""A unit that is still auto-restarting after this time counts as failed."""


class Verdict(Enum):
    """What a state means for a command. The value of a failure completes "Unit NAME …"."""

    PENDING = auto()
    UP = auto()
    DONE = auto()
    """The unit is loaded if that was the goal, or else it has run and ended successfully."""
    SKIPPED = "was not started"
    FAILED = "failed"
    NOT_LOADED = "cannot be loaded"
    LOOPING = "is in a restart loop"
    ENDED = "did not stay up"
    UNHEALTHY = "is unhealthy"
    NOT_READY = "did not get ready in time"

    @property
    def is_failure(self) -> bool:
        """Whether the unit will not reach the goal on this machine."""
        return isinstance(self.value, str)


@dataclass(frozen=True, slots=True)
class ExpectedState:
    """What a command expects of a unit."""

    launched: bool = True
    is_global: bool = False
    before: Mapping[str, float] = field(default_factory=dict)
    """For each machine on which a new start is expected, the time of the previous start."""
    restarted: bool = False
    """Whether a copy that is still running from the previous start does not count."""
    digest: str = ""
    """The hash of the unit file that is expected, or empty for any."""
    strict: bool = False
    """Whether a single automatic restart is a failure."""
    must_stay_up: bool = False
    """Whether even a successful exit is a failure."""


def judge(state: UnitState, goal: ExpectedState, waited_s: float) -> Verdict:
    """Return what one machine's state means, `waited_s` seconds after the command's request."""
    if _predates_request(state, goal):
        return Verdict.PENDING
    if state.outcome == Outcome.REFUSED:
        return Verdict.NOT_LOADED
    if state.load in _LOAD_FAILURES:
        is_certain = bool(state.outcome) or waited_s > _SETTLE_S
        return Verdict.NOT_LOADED if is_certain else Verdict.PENDING
    return _judge_launch(state, goal, waited_s) if goal.launched else Verdict.DONE


def _predates_request(state: UnitState, goal: ExpectedState) -> bool:
    """Return whether the state is that of another unit file, or of a start that does not count."""
    if goal.digest and state.hash != goal.digest:
        return True
    # A state is stale if it shows no start after the request. Unless a restart was requested, a
    # unit that is still up from an earlier start has reached the goal all the same.
    is_stale = state.knows_since and state.since <= goal.before.get(state.machine, 0)
    earlier_run_counts = state.active in _UP and not goal.restarted
    return goal.launched and is_stale and not earlier_run_counts


def _judge_launch(state: UnitState, goal: ExpectedState, waited_s: float) -> Verdict:
    if state.active == "failed" or state.outcome == Outcome.NOT_STARTED:
        return Verdict.FAILED
    if _is_looping(state, goal, waited_s):
        return Verdict.LOOPING
    if state.health == Health.UNHEALTHY:
        return Verdict.UNHEALTHY
    if state.active in _UP:
        return Verdict.PENDING if state.health == Health.STARTING else Verdict.UP
    may_not_have_started = not state.knows_since and waited_s <= _SETTLE_S
    if state.active != "inactive" or may_not_have_started:
        return Verdict.PENDING
    if state.outcome == Outcome.SKIPPED:
        return Verdict.SKIPPED
    return Verdict.ENDED if goal.must_stay_up or state.outcome == Outcome.STOPPED else Verdict.DONE


def _is_looping(state: UnitState, goal: ExpectedState, waited_s: float) -> bool:
    restarting = "auto-restart" in state.sub
    has_restarted = state.restarts != 0 or restarting
    if state.restarts > 1 or (goal.strict and has_restarted):
        return True
    return restarting and waited_s > _RESTART_GRACE_S


def is_dead(state: UnitState) -> bool:
    """Return whether a unit was started on a machine, and has since failed or ended."""
    was_started = state.since != 0 or not state.knows_since
    return was_started and state.active in ("failed", "inactive")


def is_up(state: UnitState) -> bool:
    """Return whether a unit is running on a machine, without any known problem."""
    return state.active in _UP and not state.cause


def is_running(state: UnitState) -> bool:
    """Return whether a unit may have processes on a machine."""
    return state.active in RUNNING

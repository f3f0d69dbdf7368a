"""Tell from a reported state whether a unit is healthy on a machine, or how it has failed there.

A state has systemd's `load`, `active` and `sub` states, and two fields from fleet's agent. `health`
is empty unless a health check is pending or failing. `outcome` is empty unless the unit has ended,
keeps crashing, or was not started. A *copy* is a unit on one particular machine.
"""

from __future__ import annotations

from services.fleet.goals import Failure
from services.fleet.model import NEVER_RAN, Health, Outcome
from services.fleet.unit_state import UnitState

UP = frozenset({"active", "reloading"})
"""The systemd active states in which a unit counts as running."""
_LOAD_FAILURES = ("bad-setting", "error", "masked", "not-found")
_HEALTH = {
    Health.STARTING: "it is waiting for its container to run, or for its health check to pass",
    Health.UNHEALTHY: "its health check fails",
}


def cause(state: UnitState) -> str:
    """Return a state's cause. An older fleetd sends none, so a general one is supplied."""
    if state.cause:
        return state.cause
    if "auto-restart" in state.sub:
        return "its program ended, and systemd will restart it"
    return "it failed" if state.active == "failed" else _HEALTH.get(state.health, "")


def is_serving(state: UnitState | None) -> bool:
    """Return whether a copy is up and healthy."""
    return state is not None and state.active in UP and not (state.health or state.outcome)


def failure(state: UnitState, *, strict: bool = False) -> Failure | None:
    """Return how a copy has failed, or None. With `strict`, one automatic restart is a failure."""
    has_restarted = state.restarts > 0 or "auto-restart" in state.sub
    # `since` is the time of the last start, or 0 if the unit was never started.
    has_ended = state.active == "inactive" and state.since > 0
    # REFUSED means that the machine has its own unit of this name, so fleet did not install it.
    is_refused = state.outcome is Outcome.REFUSED
    # A bad `load` state is a failure only once the agent has reported an outcome too.
    has_bad_file = bool(state.outcome) and state.load in _LOAD_FAILURES
    if is_refused or has_bad_file:
        what = "cannot be loaded"
    elif state.active == "failed" or state.outcome is Outcome.NOT_STARTED:
        what = "failed"
    elif state.outcome is Outcome.CRASH_LOOP or (strict and has_restarted):
        what = "is in a restart loop"
    elif state.health is Health.UNHEALTHY:
        what = "is unhealthy"
    elif state.outcome is Outcome.SKIPPED:
        what = "was not started"
    elif has_ended and state.outcome in (Outcome.EXITED, Outcome.STOPPED):
        what = "did not stay up"
    else:
        return None
    return Failure(what, state.machine, cause(state), has_run=state.outcome not in NEVER_RAN)

"""The agent's reconciler, which compares the assignments with the local units and plans actions.

It is stateless, so a restarted agent continues from the current state of the machine.

The engine takes a unit away by setting its assignment to `inactive`, and marks the assignment
`graceful` if the move is planned, as in a drain. The agent then unloads the unit and releases it.

An assignment's `restarted` is the time of the last request to restart or stop the unit. A state's
`since` is the time at which fleet started the unit, or 0 if it has not. So a launched unit with
`since` 100 and `restarted` 101 has a restart to do.

While a machine cannot confirm that its assignments are current, it neither starts nor releases
units. Once its lease in etcd has expired, another machine may start its units. What the machine
does about that is each unit's `CutOff` policy. A `STOP` unit is stopped early enough to have exited
by then. A `KEEP` unit keeps running, and so may run twice. A `STAY` unit keeps running too, but no
other machine starts it.

A planned move or a new unit file does not cut a job short. If backup.timer moves while
backup.service is running, the timer is stopped at once. But both are released only when the run has
ended and has been reported.

If another copy can take a service's requests, the service lingers before it stops or restarts. It
is reported as stopping, which withdraws its DNS record, but goes on serving for `LINGER_S`.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field, replace

from services.fleet.model import Assignment, CutOff, JobState, Unit
from services.fleet.unit import Name
from services.fleet.unit_state import UnitState

STOP_FRACTION = 1 / 3
"""The last part of the lease TTL, which is reserved for stopping units.

With a TTL of 27 seconds, the lease is renewed after 9. If an etcd member does not respond, the
agent has until second 18 to reach another. Then it stops the `CutOff.STOP` units.
"""
LINGER_S = 2.0
"""The time in which all machines learn that a DNS record is gone."""

RUNNING = frozenset({"active", "activating", "reloading", "refreshing", "deactivating"})
"""The systemd active states in which a unit may have processes."""


@dataclass(frozen=True, slots=True)
class AssignedUnit:
    """An assignment together with its unit."""

    unit: Unit
    """The unit as last read from the registry. Its contents are empty until they are fetched."""
    assignment: Assignment
    revision: int = 0
    """The assignment's modification revision."""
    reason: str = ""
    """The engine's reason for the assignment."""


@dataclass(frozen=True, slots=True)
class LocalUnit:
    """A unit that the agent has installed. This data is available without the registry."""

    state: UnitState
    """The state from systemd, with the hash of the installed unit file."""
    cut_off: CutOff
    """The policy from the installed unit file."""
    stop_request: float = 0.0
    """The time of the last request to stop the unit that the agent has carried out.

    `Load` copies it from the assignment's `restarted`. A later `restarted` is therefore a new
    request. The value is negative during a stop, so that a stop which fails is planned again.
    """
    contents: str = ""
    job: str = ""
    """For a timer, the name of the unit that it starts."""
    is_triggered: bool = False
    """Whether that unit is in the middle of a run."""
    is_job: bool = False
    """Whether the unit has done its work when its program ends."""


@dataclass(frozen=True, slots=True)
class Session:
    """The state of the agent's lease and of its assignment watch."""

    expires: float
    """The lease's expiry time, counted from when the last renewal was sent.

    It is persisted across restarts of the agent.
    """
    ttl: float
    current: bool
    """Whether the assignments were read under the current lease and are being watched."""


@dataclass(frozen=True, slots=True)
class Load:
    """Write or overwrite the unit file and load it into systemd."""

    unit: Unit
    stop_request: float = 0.0


@dataclass(frozen=True, slots=True)
class Start:
    """Start the unit, or restart it if it is running."""


@dataclass(frozen=True, slots=True)
class Linger:
    """Let the unit serve for `LINGER_S`. It counts as lingering until its steps have ended."""


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop the unit and its containers. If `deadline` is set, nothing may remain by then."""

    deadline: float | None = None


@dataclass(frozen=True, slots=True)
class Unload:
    """Remove the unit's file."""


Step = Load | Start | Linger | Stop | Unload


@dataclass(frozen=True, slots=True)
class Plan:
    """The result of a reconciliation: local actions and registry updates."""

    steps: dict[str, list[Step]] = field(default_factory=dict)
    """The steps to run in order, by unit name."""
    releases: dict[str, int] = field(default_factory=dict)
    """The unloaded units to release, each with the revision of its assignment."""
    reports: list[UnitState] = field(default_factory=list)
    """The unit states that changed since they were last reported."""


def reconcile(
    assigned: Mapping[str, AssignedUnit],
    local: Mapping[str, LocalUnit],
    reported: Mapping[str, UnitState],
    busy: Set[str],
    session: Session,
    now: float,
    kept: Set[str] = frozenset(),
    lingering: Set[str] = frozenset(),
) -> Plan:
    """Plan the actions that bring the local units in line with the assignments.

    Args:
        assigned: this machine's assignments.
        local: the units that are installed on this machine.
        reported: the states already written to the registry under the current lease.
        busy: the units that have steps in progress.
        session: the state of the lease and the watch.
        now: the current time, on the same clock as `session.expires`.
        kept: the units to leave alone, because the registry may be wrong about them. For example,
            etcd was restored from a backup that is older than these units.
        lingering: the busy units whose steps began with `Linger`.
    """
    plan = Plan()
    cut_off_units: set[str] = set()
    if now >= session.expires - STOP_FRACTION * session.ttl:
        cut_off_units = {name for name, entry in local.items() if entry.cut_off is CutOff.STOP}
        for name in sorted(cut_off_units - busy):
            plan.steps[name] = [Stop(session.expires), Unload()]
        # Nor may such a unit be loaded now.
        cut_off_units |= {
            name
            for name, entry in assigned.items()
            if entry.unit.requirements.cut_off is CutOff.STOP
        }
    if not session.current or now >= session.expires:
        return plan
    for name in sorted(local.keys() - assigned.keys() - busy - cut_off_units - kept):
        plan.steps[name] = [Stop(), Unload()]
    held = _held_by_timers(assigned, local, reported) | _unfinished_jobs(assigned, local, reported)
    for name in sorted(assigned.keys() - busy - cut_off_units - kept - held):
        entry = assigned[name]
        installed = local.get(name)
        if installed is None and entry.assignment.desired is JobState.INACTIVE:
            plan.releases[name] = entry.revision
        elif steps := _steps_for(entry, installed):
            plan.steps[name] = _with_linger(steps, entry, installed)
    for name, local_unit in local.items():
        state = local_unit.state
        if name in lingering and state.active == "active":
            state = as_stopping(state)
        is_news = _is_news(state, reported.get(name), is_busy=name in busy)
        if is_news and (name in assigned or name in kept):
            plan.reports.append(state)
    return plan


def _is_news(state: UnitState, last_reported: UnitState | None, *, is_busy: bool) -> bool:
    has_changed = state is not last_reported and state != last_reported  # `is` is a fast path.
    # Between `Load` and `Start`, a unit is inactive. It is reported when its steps have ended.
    is_about_to_start = is_busy and state.active == "inactive"
    return has_changed and not is_about_to_start


def as_stopping(state: UnitState) -> UnitState:
    """Return the state to report for a unit that is about to stop."""
    return replace(state, active="deactivating", sub="stop")


def agrees(assigned: AssignedUnit | None, state: UnitState) -> bool:
    """Return whether a local unit can follow its assignment without being stopped."""
    if assigned is None or assigned.assignment.hash != state.hash:
        return False
    desired = assigned.assignment.desired
    return desired is JobState.LAUNCHED or (desired is JobState.LOADED and not state.since)


def _held_by_timers(
    assigned: Mapping[str, AssignedUnit],
    local: Mapping[str, LocalUnit],
    reported: Mapping[str, UnitState],
) -> set[str]:
    """Return the timers and jobs that get no steps for now, so that a run can end.

    A timer that is moving away is stopped first. It is then held until its job has ended and the
    timer's state, which has the time of that run, has been reported.

    A job that is moving away together with its timer is held until the timer is gone. A job that
    moves alone, or has a new unit file, is held only while it is in the middle of a run.
    """
    held = set()
    for name, timer in local.items():
        if not timer.job or name not in assigned:
            continue
        # `graceful` is set only on the assignment of a unit that is leaving in a planned move.
        is_leaving = assigned[name].assignment.graceful
        job = assigned.get(timer.job)
        is_finishing = timer.is_triggered or reported.get(name) != timer.state
        if is_leaving and _is_stopped(timer) and is_finishing:
            held.add(name)
        if job is None or timer.job not in local:
            continue
        # The hash is that of the unit file. It is empty in the assignment of a unit that leaves.
        is_replaced = job.assignment.hash not in ("", local[timer.job].state.hash)
        follows_timer = job.assignment.graceful and is_leaving
        if follows_timer or (timer.is_triggered and (job.assignment.graceful or is_replaced)):
            held.add(timer.job)
    return held


def _unfinished_jobs(
    assigned: Mapping[str, AssignedUnit],
    local: Mapping[str, LocalUnit],
    reported: Mapping[str, UnitState],
) -> set[str]:
    """Return the jobs that move or get a new file only once they have ended and reported that."""
    held = set()
    for name, job in local.items():
        if not (job.is_job and name in assigned):
            continue
        assignment = assigned[name].assignment
        state = job.state
        is_replaced = assignment.desired is JobState.LAUNCHED and assignment.hash != state.hash
        is_running = state.active in RUNNING and state.sub not in ("exited", "auto-restart")
        if (assignment.graceful or is_replaced) and (is_running or reported.get(name) != state):
            held.add(name)
    return held


def _is_stopped(local: LocalUnit) -> bool:
    return not local.state.since and local.state.active not in RUNNING


def _steps_to_release(assignment: Assignment, local: LocalUnit) -> list[Step]:
    """Return the steps for a unit that the engine has taken away.

    A timer in a planned move takes them in two rounds, so that `_held_by_timers` can make it wait
    between the stop and the unload.
    """
    if assignment.graceful and local.job:
        return [Unload()] if _is_stopped(local) else [Stop()]
    return [Stop(), Unload()]


def _with_linger(steps: list[Step], assigned: AssignedUnit, local: LocalUnit | None) -> list[Step]:
    lingers = local is not None and _should_linger(assigned, local)
    return [Linger(), *steps] if lingers else steps


def _should_linger(assigned: AssignedUnit, local: LocalUnit) -> bool:
    """Return whether a unit that is about to stop or restart has clients that can go elsewhere.

    Only an active unit with `CutOff.KEEP` lingers, and never a timer. Such a unit always lingers in
    a planned move. Outside of a move, it must be healthy, have ports, and share its DNS name with
    other copies, as web@1.service does with web@2.service, or as a global unit does.
    """
    state = local.state
    if state.active != "active" or local.job:
        return False
    if local.cut_off is not CutOff.KEEP:
        # Only one copy may run, so the next cannot start until this one has stopped.
        return False
    if assigned.assignment.graceful:
        return True
    shares_name = bool(Name(state.name).instance) or assigned.unit.requirements.is_global
    is_healthy = not state.health
    is_serving = bool(state.since and state.ports) and is_healthy
    return shares_name and is_serving


def _steps_for(assigned: AssignedUnit, local: LocalUnit | None) -> list[Step]:
    """Return the steps that make one unit follow its assignment, or none if it does."""
    unit = assigned.unit
    assignment = assigned.assignment
    if local is not None and assignment.desired is JobState.INACTIVE:
        return _steps_to_release(assignment, local)
    if unit.hash != assignment.hash:
        return []  # The contents have not been fetched yet.
    launched = assignment.desired is JobState.LAUNCHED
    if local is not None and local.state.hash == assignment.hash:
        since = local.state.since
        if launched:
            return [Start()] if not since or since < assignment.restarted else []
        # The unit is only to be loaded. Nothing is left to do if fleet has not started it and no
        # new stop is requested. It may well be running, if a timer, a socket or another unit has
        # started it.
        if not since and local.stop_request >= assignment.restarted:
            return []
    # Even a dead unit is stopped first, because it may have left containers behind.
    stop = [Stop()] if local is not None else []
    return [*stop, Load(unit, assignment.restarted), *([Start()] if launched else [])]

"""Waiting for units to reach a state, and reporting why they do not.

Time is counted in *attempts* of two seconds, the unit of `--block-attempts`. There are four waits:

- `for_current` waits for fleet's own state of a unit: `inactive`, `loaded` or `launched`.
- `for_goals` waits for the result in systemd, such as a service that stays up.
- `for_stopped` waits until no machine runs the unit.
- `for_moves` waits until the scheduler has moved the unit.

A wait fails early if only an operator could end it, for example when a unit with `CutOff=stay` is
on a machine that is down.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple
from urllib.parse import quote

from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.units import is_global, machine_label_for, requirements_of
from services.fleet.client.verdicts import ExpectedState, Verdict, is_running, judge
from services.fleet.model import (
    CANNOT_STOP,
    MIN_HEALTHY_S,
    NEVER_RAN,
    START_TIMEOUT_S,
    CutOff,
    Health,
    Outcome,
)
from services.fleet.unit_state import UnitState
from services.lib.runtime.retry import Backoff

ATTEMPT_S = 2.0
"""The duration of one attempt of `--block-attempts`."""
_POLLS = Backoff(first=0.02, longest=0.25, factor=1.5)
_STUCK_ATTEMPTS = 3
"""After this many attempts, an obstacle that only an operator can remove ends the wait."""
_STOP_ATTEMPTS = 10
"""A unit that has not begun to stop after this many attempts cannot be stopped."""
_LEADERLESS_ATTEMPTS = 20
"""After this many attempts without a working scheduler, the wait for a drain or an update ends.

That is much longer than an election takes, even after the leader's machine has failed.
"""


class Wait(NamedTuple):
    """How long an operation waits for its result."""

    attempts: int = 0
    """The limit, in attempts of `ATTEMPT_S`. With 0, only `START_TIMEOUT_S` applies."""
    block: bool = True
    """Whether the operation waits for the machines at all."""
    parallel: int = 1
    """How many instances an update replaces before it waits."""


class Deadline:
    """The deadline of a `Wait`, with exponential backoff between polls."""

    def __init__(self, client: Client, wait: Wait) -> None:
        self._cache = client.cache
        self._started = time.monotonic()
        self._end = self._started + wait.attempts * ATTEMPT_S if wait.attempts > 0 else None
        self._pauses = _POLLS.delays()
        self._checked = 0.0

    @property
    def attempts(self) -> float:
        """The elapsed time, measured in attempts."""
        return (time.monotonic() - self._started) / ATTEMPT_S

    def new_attempt(self) -> bool:
        """Return True once per attempt, for checks that are too costly for every poll."""
        due = self.attempts >= self._checked + 1
        if due:
            self._checked = self.attempts
        return due

    def pause(self, overtime: bool = False) -> bool:
        """Wait for an event or the next poll. Return False if the time is up.

        With `overtime`, the deadline does not apply.
        """
        if not overtime and self._end is not None and time.monotonic() >= self._end:
            return False
        self._cache.wait(next(self._pauses))
        return True


class LeaderWatch:
    """A check that ends the wait for a drain or an update while no scheduler can work on it."""

    def __init__(self) -> None:
        self._pursued_at = time.monotonic()

    def check(self, progress: Json) -> None:
        """Raise FleetError if the server's responses have named an `obstacle` for too long."""
        if not progress.get("obstacle"):
            self._pursued_at = time.monotonic()
        elif time.monotonic() > self._pursued_at + _LEADERLESS_ATTEMPTS * ATTEMPT_S:
            message = f"Nothing can move, because {progress['obstacle']}"
            raise FleetError(message, command="fleetctl health")


def for_current(client: Client, wait: Wait, names: Sequence[str], target: str) -> None:
    """Wait until units have the current state `target`, and report each with its machine.

    Raises:
        FleetError: the deadline passed, or a unit was destroyed.
    """
    deadline = Deadline(client, wait)
    waiting = dict.fromkeys(names)
    explained = False
    last_progress = 0.0
    while waiting:
        for name, unit in _units_in_state(client, waiting, target):
            del waiting[name]
            report_state(client, unit)
            last_progress = deadline.attempts
        if not waiting:
            return
        # Explain the delay only after no unit has made progress for one attempt.
        if deadline.attempts >= last_progress + 1 and not explained:
            explained = True
            for name in waiting:
                explain(client, name)
        if deadline.new_attempt() and deadline.attempts >= _STUCK_ATTEMPTS:
            _check_obstacles(client, waiting)
        if not deadline.pause():
            late = next(iter(waiting))
            message = f"timed out waiting for unit {late} to report state {target}"
            raise FleetError(f"Error waiting for units: {message}")


def _units_in_state(
    client: Client, names: Collection[str], target: str
) -> Iterator[tuple[str, Json]]:
    """Yield the units with the current state `target`. Raises FleetError if one was destroyed."""
    for name, unit in client.cache.units(names).items():
        if unit is None:
            raise FleetError(f"Error waiting for units: unit {name} was destroyed")
        # A unit is not fully unloaded while it is still assigned to a machine.
        still_placed = target == "inactive" and unit.get("machineID")
        if unit.get("currentState", "inactive") == target and not still_placed:
            yield name, unit


def for_current_streaming(client: Client, wait: Wait, names: Sequence[str], target: str) -> None:
    """Subscribe to the event stream, then wait like `for_current`. Raises FleetError."""
    if names:
        client.cache.subscribe()
        for_current(client, wait, names, target)


def report_state(client: Client, unit: Json) -> None:
    """Say which state a unit has reached, and on which machine."""
    where = f" on {machine_label_for(client, unit['machineID'])}" if unit.get("machineID") else ""
    client.say(f"Unit {unit['name']} {unit.get('currentState', 'inactive')}{where}")


def reasons(client: Client, name: str) -> Json:
    """Return the server's explanation of a unit. fleet 1.0 has none."""
    try:
        return client.call("GET", f"units/{quote(name)}/reasons")
    except ApiError:
        return {}


def with_name(name: str, reason: str) -> str:
    """Return a line of an explanation, which names the unit exactly once."""
    return reason if reason.startswith(f"{name} ") else f"{name}: {reason}"


def explain(client: Client, name: str) -> None:
    """Report why a unit is pending, if the server can explain it."""
    for reason in reasons(client, name).get("reasons", ()):
        client.warn(with_name(name, reason))


def check_not_kept(machines: Collection[Json], names: Collection[str]) -> None:
    """Raise FleetError if one of the units is *kept* by a machine.

    If the registry is emptied, or restored from an older backup, machines keep their units running
    and ignore what the registry says about them, until an operator runs `fleetctl recover`.
    """
    for machine in machines:
        for name in machine.get("kept", ()):
            if name in names:
                raise FleetError(
                    f"Unit {name} is kept by machine {machine['id'][:8]}, because the registry is"
                    " new or was restored",
                    command="fleetctl recover",
                )


def _check_obstacles(client: Client, names: Collection[str]) -> None:
    """Raise FleetError if waiting any longer for one of the units is pointless.

    That is so if a machine keeps the unit (see `check_not_kept`), or if the unit has `CutOff=stay`
    and its machine is down.
    """
    machines = {machine["id"]: machine for machine in client.machines()}
    check_not_kept(machines.values(), names)
    for name, unit in client.cache.units(names).items():
        if unit is None:
            raise FleetError(f"Error waiting for units: unit {name} was destroyed")
        # `machines` has only the live ones.
        is_down = unit.get("machineID", "") not in ("", *machines)
        stays = requirements_of(unit).cut_off is CutOff.STAY
        if is_down and stays and unit.get("desiredState") != "inactive":
            raise FleetError(
                f"Unit {name} stays on machine {unit['machineID'][:8]}, which is down",
                "if that machine is powered off for good, unload the unit and start it again",
            )


def runs_nowhere(client: Client, unit: Json) -> bool:
    """Return whether a scheduled unit has no running machine. A finished job needs none."""
    name = unit["name"]
    if unit.get("finished") or client.cache.states([name])[name]:
        return False
    if is_global(unit):
        return reasons(client, name).get("machineIDs") == []
    return unit.get("machineID") not in client.machines_by_id


def start_times(states: Sequence[UnitState]) -> dict[str, float]:
    """Return the last start time on each machine, by which stale states are recognized later."""
    return {state.machine: state.since for state in states}


def for_goals(client: Client, wait: Wait, goals: Mapping[str, ExpectedState]) -> None:
    """Wait until units are loaded, have ended successfully, or have been up for `MIN_HEALTHY_S`.

    systemd reports a `Type=simple` service as active right after the fork, even if it then crashes.

    Raises:
        FleetError: a unit failed, or the deadline passed.
    """
    deadline = Deadline(client, wait)
    watches = {name: _Watch(client, name, goal) for name, goal in goals.items()}
    failures: list[FleetError] = []
    while watches:
        is_new_attempt = deadline.new_attempt()
        for name, states in client.cache.states(watches).items():
            try:
                if not wait.attempts:
                    watches[name].check_readiness(states)
                if watches[name].is_done(states, deadline.attempts, is_new_attempt):
                    del watches[name]
            except FleetError as error:
                failures.append(error)
                del watches[name]
        # A unit is pending until it is up. After that, it only has to stay up for a while.
        pending = [name for name, watch in watches.items() if watch.up_since is None]
        # A failure ends the wait. But if web@1 has failed and web@2 has just come up, web@2 may be
        # about to crash too. So the wait goes on until the next attempt, to report both together.
        is_any_up = len(pending) < len(watches)
        if failures and (not is_any_up or is_new_attempt):
            break
        if pending and is_new_attempt and deadline.attempts >= _STUCK_ATTEMPTS:
            _check_obstacles(client, pending)
        # The deadline applies only while a unit is pending. Once all are up, they are watched for
        # `MIN_HEALTHY_S`, even if that goes beyond the deadline.
        if watches and not deadline.pause(overtime=not pending):
            message = f"timed out waiting for unit {pending[0]} to report active state"
            failures.append(FleetError(f"Error waiting for units: {message}"))
            break
    _raise_last(client, failures)


def _raise_last(client: Client, failures: Sequence[FleetError]) -> None:
    """Raise the last failure, if there is any, and print the others as warnings."""
    for failure in failures[:-1]:
        client.warn(failure.message)
    if failures:
        raise failures[-1]


class _Watch:
    """The progress of one unit towards its goal."""

    def __init__(self, client: Client, name: str, goal: ExpectedState) -> None:
        self.up_since: float | None = None
        """The monotonic time since which the unit has been up everywhere, or None if it is not."""
        self._client = client
        self._name = name
        self._goal = goal
        self._starts: object = None
        """When and how often the unit has started on each machine. A change resets `up_since`."""
        self._targets: Collection[str] | None = None
        """The machines on which a global unit is expected, if the server has named them."""
        self._starting_since: dict[str, float] = {}
        """For each machine, the monotonic time at which the unit first awaited its health check."""
        self._explained = False
        self._unplaced_attempts = 0
        if goal.is_global:
            self._targets = reasons(client, name).get("machineIDs")

    def check_readiness(self, states: Sequence[UnitState]) -> None:
        """Raise FleetError if the unit's health check has not passed within `START_TIMEOUT_S`."""
        now = time.monotonic()
        for state in states:
            if state.health == Health.STARTING:
                since = self._starting_since.setdefault(state.machine, now)
                if now > since + START_TIMEOUT_S:
                    raise self._failure(state, Verdict.NOT_READY)

    def is_done(self, states: Sequence[UnitState], attempts: float, is_new_attempt: bool) -> bool:
        """Return whether the unit has reached its goal on all its machines. Raises FleetError.

        Asking the server why a state is missing is costly, so that is only done if
        `is_new_attempt`.
        """
        verdicts = [judge(state, self._goal, attempts * ATTEMPT_S) for state in states]
        machines = {state.machine for state in states}
        all_have_reported = bool(states) and machines.issuperset(self._targets or ())
        self._check_verdicts(states, verdicts, all_have_reported=all_have_reported)
        if not all_have_reported or Verdict.PENDING in verdicts:
            self.up_since = None
            if is_new_attempt and not all_have_reported:
                self._on_missing_states(states)
            return False
        starts = [(state.machine, state.since, state.restarts) for state in states]
        if self.up_since is None or sorted(starts) != self._starts:
            self.up_since = time.monotonic()
            self._starts = sorted(starts)
        if Verdict.UP in verdicts:
            return time.monotonic() >= self.up_since + MIN_HEALTHY_S
        # The unit is only loaded, or has ended successfully. EXITED means that its file does not
        # say that it is meant to end, so the user may be expecting it to run.
        if states[0].outcome == Outcome.EXITED:
            self._client.warn(f"Unit {self._name} is not running: {states[0].cause}")
        return True

    def _check_verdicts(
        self, states: Sequence[UnitState], verdicts: Sequence[Verdict], *, all_have_reported: bool
    ) -> None:
        """Raise FleetError for the first machine on which the unit has failed."""
        # SKIPPED means that systemd did not start the unit, as when a `Condition...=` is false. A
        # global unit may use a condition to run on only some machines. So a skip on 2 of 3 machines
        # is no failure, but a skip on all 3 is, once all 3 have reported.
        may_skip = self._goal.is_global and set(verdicts) != {Verdict.SKIPPED}
        for state, verdict in zip(states, verdicts, strict=True):
            is_excused = verdict is Verdict.SKIPPED and (may_skip or not all_have_reported)
            if verdict.is_failure and not is_excused:
                raise self._failure(state, verdict)

    def _on_missing_states(self, states: Sequence[UnitState]) -> None:
        """Explain once why a machine has not reported. Raises FleetError if none fits."""
        explanation = reasons(self._client, self._name)
        self._targets = explanation.get("machineIDs")
        unit = self._client.cache.units([self._name])[self._name] or {}
        unplaced = not (states or self._targets or unit.get("machineID"))
        self._unplaced_attempts = self._unplaced_attempts + 1 if unplaced else 0
        # If no machine fits a new unit, the command waits for one, as in fleet 1.0. But commands
        # that replace units (the goal has a `digest`) or restart them handle one unit at a time.
        # A unit without a machine would hold up all the others, so that wait soon ends in an error.
        blocks_others = self._goal.digest or self._goal.restarted
        is_global_without_machines = self._targets == []
        is_stuck = blocks_others and self._unplaced_attempts >= _STUCK_ATTEMPTS
        if is_global_without_machines or is_stuck:
            # The first reason is only a summary. The second says what rules machines out.
            lines = explanation.get("reasons", ())
            details = f": {lines[1]}" if len(lines) > 1 else ""
            message = f"Unit {self._name} fits no machine{details}"
            raise FleetError(message, command=f"fleetctl explain {self._name}")
        if not self._explained:
            self._explained = True
            explain(self._client, self._name)

    def _failure(self, state: UnitState, verdict: Verdict) -> FleetError:
        where = machine_label_for(self._client, state.machine)
        cause = f": {state.cause}" if state.cause not in ("", "it failed") else ""
        ran = state.outcome not in NEVER_RAN
        command = f"fleetctl {'journal' if ran else 'explain'} {self._name}"
        return FleetError(f"Unit {self._name} {verdict.value} on {where}{cause}", command=command)


def for_moves(client: Client, wait: Wait, sources: Mapping[str, str]) -> None:
    """Wait until the moves of units have ended. `sources` has the machine that each is leaving.

    Raises:
        FleetError: a unit is back on its machine, or the deadline passed.
    """
    deadline = Deadline(client, wait)
    leader = LeaderWatch()
    returned: list[str] = []
    for name, source in sources.items():
        try:
            _await_move(client, name, deadline, leader)
        except ApiError as error:
            if error.code != 404:
                raise
            return  # A server of base 2027-01-04 cannot tell.
        where = (client.unit(name) or {}).get("machineID")
        if where == source:
            explain(client, name)
            returned.append(name)
        elif where:
            client.say(f"Unit {name} moved to {machine_label_for(client, where)}")
    if returned:
        message = f"These units have not moved: {', '.join(returned)}"
        raise FleetError(message, command=f"fleetctl explain {returned[0]}")


def _await_move(client: Client, name: str, deadline: Deadline, leader: LeaderWatch) -> None:
    while (move := client.call("GET", f"units/{quote(name)}/move"))["moving"]:
        leader.check(move)
        if not deadline.pause():
            raise FleetError(f"timed out while waiting for {name}; its move goes on")
        time.sleep(ATTEMPT_S / 4)


def for_stopped(client: Client, wait: Wait, names: Sequence[str], gone: bool) -> None:
    """Wait until units have stopped on every machine or, with `gone`, have been unloaded.

    Raises:
        FleetError: a unit cannot be stopped, or the deadline passed.
    """
    deadline = Deadline(client, wait)
    waiting = dict.fromkeys(names)
    while waiting:
        for name, states in client.cache.states(waiting).items():
            if _has_stopped(client, states, gone, deadline):
                del waiting[name]
        if waiting and not gone and deadline.new_attempt():
            _check_obstacles(client, waiting)
        if waiting and not deadline.pause():
            message = f"timed out waiting for unit {next(iter(waiting))} to stop"
            raise FleetError(f"Error waiting for units: {message}")


def _has_stopped(
    client: Client, states: Sequence[UnitState], gone: bool, deadline: Deadline
) -> bool:
    """Return whether a unit has stopped everywhere. Raises FleetError if it is not going to."""
    # An unloaded unit has no state at all. A stopped one has a state whose `since`, the time at
    # which fleet started it, is 0 again.
    unstopped = [state for state in states if gone or is_running(state) or state.since]
    for state in unstopped:
        _check_stopping(client, state, gone, deadline)
    return not unstopped


def _check_stopping(client: Client, state: UnitState, gone: bool, deadline: Deadline) -> None:
    """Raise FleetError if it is clear that a unit which still runs is not going to stop.

    That is clear at once if the agent reports that its stop has failed. A unit that is stopping
    gets all the time that it needs. One that has not begun to stop after `_STOP_ATTEMPTS` is an
    error in two cases: no scheduler runs that could pass the request on, or fleet regards the unit
    as stopped although it runs.
    """
    name = state.name
    stopping = state.active == "deactivating"
    # Only a cause that begins with CANNOT_STOP is about the stop. Others, such as a restart loop,
    # are about the run that is ending.
    if stopping and state.cause.startswith(CANNOT_STOP):
        cause = state.cause
    elif stopping or deadline.attempts < _STOP_ATTEMPTS:
        return
    elif "no machine is running the scheduler" in reasons(client, name).get("reasons", ()):
        cause = "no machine is running the scheduler"
    elif gone or state.since:
        return  # The agent has yet to act on the request.
    else:
        cause = "something has started it again"
    where = machine_label_for(client, state.machine)
    message = f"Unit {name} is still running on {where}: {cause}"
    raise FleetError(message, command=f"fleetctl status {name}")

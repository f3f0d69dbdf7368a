"""Record that a machine's update has succeeded or failed, and count that in its rollout.

An outcome counts once, in the rollout of the group that granted the update (`change.origin`), even
if the machine has left that group. A `Participant` record holds what a machine has contributed to
one rollout. The *goal* is that rollout's version. The machine's *target* is the version that it was
granted, which may be an update barrier before the goal.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from services.lib.omaha import ErrorCode
from services.update_server.model import Event, EventKind, MachineRecord, Participant, State
from services.update_server.policy import architecture, rollouts, stages, tally
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.change import Change
from services.update_server.policy.group_state import GroupState


def complete(change: Change, previous: str) -> None:
    """Record that the machine runs its target. The rollout has a success if that is the goal."""
    machine = change.machine
    if change.origin:
        has_reached_goal = machine.target == machine.granted_for
        has_clones = machine.shared_at is not None

        def succeed(record: Participant) -> Participant:
            record = tally.heard_from(record)
            # The success of one clone says nothing about the clone that failed.
            clone_has_failed = has_clones and bool(record.failure)
            return replace(record, succeeded=has_reached_goal and not clone_has_failed)

        count(change.origin, change, machine.granted_for, succeed)
    detail = f"from {previous} to {machine.version}"
    change.log(Event(EventKind.COMPLETE, target=machine.target, detail=detail))
    change.enter(State.COMPLETE)
    change.explain(None)
    machine.failed_version = ""
    machine.error_code = None
    machine.error_text = ""
    machine.installed_in = None


def fail(state: GroupState, change: Change, event: Event, outcome: State) -> None:
    """Record an error or a rollback, and count it in each group that hands out the version."""
    machine = change.machine
    version = event.target
    rollout = state.rollout
    was_granted = bool(machine.granted_by) and version == machine.target
    # Pairs of a group and a goal: the failure counts in that group's rollout of that goal.
    counts_for: list[tuple[GroupState, str]] = []
    if change.origin and version == machine.target:
        counts_for.append((change.origin, machine.granted_for))
    else:
        machine.granted_by = machine.granted_for = ""
    # The machine's present group hands the version out too, even if another group granted it.
    if rollout and _hands_out(state, rollout.version, version):
        is_listed = any(group is state and goal == rollout.version for group, goal in counts_for)
        if not is_listed:
            counts_for.append((state, rollout.version))
    # A machine with a full disk fails with every release. If it has an error from another release,
    # and has not updated since, its next error says little about this release.
    last_failed = machine.failed_version
    was_error = not has_rolled_back(machine, last_failed)
    is_unresolved = was_error and is_newer(last_failed, machine.version)
    _record_failure(change, event, outcome)
    # If no pair was found, the group may still have a replaced rollout of the failed version.
    for group, goal in counts_for or [(state, version)]:
        # Without a grant, anybody could stop a rollout with one request.
        if was_granted or (goal, machine.id) in group.participants:
            failed_before = is_unresolved and last_failed != goal
            count_failure(group, change, goal, event, failed_before=failed_before)


def _record_failure(change: Change, event: Event, outcome: State) -> None:
    machine = change.machine
    machine.target = machine.failed_version = event.target
    machine.failed_at = change.now
    machine.installed_in = None
    machine.error_code = event.error_code
    machine.error_text = event.detail
    machine.ordered_version = machine.ordered_at = None
    change.enter(outcome)
    change.explain(None)


def _hands_out(state: GroupState, goal: str, version: str) -> bool:
    """Return whether a version is the goal of a group's rollout, or a barrier before it."""
    source = state.catalog.source(state.group.channel)
    return version in (goal, *state.catalog.barriers(source, goal))


def infer_rollback(state: GroupState, change: Change, version: str, detail: str) -> None:
    event = Event(
        EventKind.ROLLED_BACK, target=version, error_code=int(ErrorCode.ROLLBACK), detail=detail
    )
    fail(state, change, change.log(event), State.ROLLED_BACK)


def has_rolled_back(machine: MachineRecord, version: str) -> bool:
    return machine.failed_version == version and machine.error_code == ErrorCode.ROLLBACK


def count_failure(
    state: GroupState, change: Change, goal: str, event: Event, *, failed_before: bool = False
) -> None:
    """Count a failure in the rollout of `goal`, and raise an alarm if it is a new or worse one.

    A record's `strike` is the machine's worst failure since the rollout's last reset.
    `failed_before` says that the machine has not updated since an error with another release.
    """
    record = state.participants.get((goal, change.machine.id))
    rollout = state.rollout_of(goal)
    old_strike = tally.in_this_round(record, rollout).strike if record else ""
    # A stage admits only so many machines, and one that retries after an error takes such a place.
    # If it fails again, its place becomes free for another machine.
    if rollout and event.kind is EventKind.FAILED and record and record.failure == State.FAILED:
        state.put(stages.end_retry(rollout, change.machine))
    rolled_back_version = event.target if event.kind is EventKind.ROLLED_BACK else ""
    add_failure = partial(tally.failed, event=event, failed_before=failed_before)
    count(state, change, goal, add_failure, rolled_back_version)
    new_strike = state.participants[goal, change.machine.id].strike
    if new_strike != old_strike and event not in change.alarms:
        change.alarms.append(event)


def count(
    state: GroupState,
    change: Change,
    goal: str,
    update: Callable[[Participant], Participant],
    rolled_back: str = "",
) -> None:
    """Change a machine's record for the version `goal`, and with it that version's rollout.

    `update` returns the new record. `rolled_back` is the version that the machine has just rolled
    back, if any: the goal or one of its barriers. That can stop the rollout, and halt the version.
    """
    group = state.group
    machine_id = change.machine.id
    now = change.now
    rollout = state.rollout_of(goal)
    old = state.participants.get((goal, machine_id))
    variant = architecture.counted_as(change.machine.variant)
    record = old or Participant(group.app_id, group.id, goal, machine_id, variant=variant)
    new = update(tally.in_this_round(record, rollout))
    has_rolled_back_barrier = rolled_back not in ("", goal)
    # An unchanged record needs no recount, unless a barrier has to be noted as failed.
    if new == old and not has_rolled_back_barrier:
        return
    # A repeated error does not renew the record's time, whatever its text.
    has_changed = old is None or (old.succeeded, old.strike) != (new.succeeded, new.strike)
    is_new_outcome = has_changed or bool(rolled_back)
    state.participants[goal, machine_id] = replace(new, changed_at=now) if is_new_outcome else new
    if rollout is None:
        return
    is_current = rollout is state.rollout
    rollout = tally.recount(rollout, old, new)
    if has_rolled_back_barrier and rolled_back not in rollout.failed_barriers:
        rollout = replace(rollout, failed_barriers=(*rollout.failed_barriers, rolled_back))
    if rolled_back:
        # After too many rollbacks, `brake` stops the current rollout. `remember` then halts the
        # version in the group, and does so for a replaced rollout too.
        rollout = rollouts.brake(rollout, now) if is_current else rollout
        state.group = rollouts.remember(group, rollout, now, current=is_current)
    state.put(rollout)
    # A success counts as progress of the current rollout, even if it belongs to a replaced one.
    if new.succeeded and is_new_outcome and state.rollout and state.rollout.moved_at is not None:
        state.rollout = replace(state.rollout, moved_at=now)

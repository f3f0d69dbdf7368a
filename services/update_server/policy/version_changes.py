"""Apply a change of a machine's version, which may be a completed update or a rollback."""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import (
    FAILURES,
    Event,
    EventKind,
    MachineRecord,
    Report,
    State,
    is_version,
    version_key,
)
from services.update_server.policy import outcomes
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.change import Change, end_order
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.rollouts import needs

_RETURN_IS_ROLLBACK = 12 * 3600
"""A machine that is back on an older version within this time after its update has rolled back.

A later return counts as a reinstallation, unless the client reports a rollback.
"""


def apply(state: GroupState, change: Change, report: Report, last_seen: float) -> None:
    """Apply a change of the machine's version: a completed update, a rollback, or neither.

    `last_seen` is the time of the machine's previous request, when it still ran the old version.
    """
    machine = change.machine
    catalog = state.catalog
    version = report.version
    previous = machine.version
    previous_since = machine.updated_at
    machine.version = version
    # 1.2.3 and 1.2.3+build5 can be two spellings of one version, which is no update.
    is_only_respelled = catalog.runs(previous, version) or catalog.runs(version, previous)
    if not is_only_respelled:
        machine.updated_at = change.now
    record = state.participants.get((previous, machine.id))
    # The rollout of `previous` may still go on, and needs to know how long the machine ran it.
    if record and previous_since is not None and is_newer(version, previous):
        ran_for = max(last_seen - previous_since, 0)
        state.participants[previous, machine.id] = replace(record, ran_for=ran_for)
    _settle_order(state, change, previous)
    if machine.target and catalog.runs(version, machine.target):
        if not catalog.runs(previous, machine.target):
            outcomes.complete(change, previous)
        return
    change.log(Event(EventKind.VERSION_CHANGED, detail=f"from {previous} to {version}"))
    abandoned = _abandoned(state, machine, previous)
    # Strake's agent lists its rollbacks. For other clients, a quick return counts as one.
    is_rollback = abandoned in report.failed or (
        not report.is_from_agent and _is_quick_return(state, change, previous, previous_since)
    )
    is_clone = machine.shared_at is not None
    may_count = is_rollback and not is_clone
    if abandoned and may_count and not outcomes.has_rolled_back(machine, abandoned):
        detail = f"the machine returned from {previous} to {version}"
        outcomes.infer_rollback(state, change, abandoned, detail)
    elif machine.state not in FAILURES:
        machine.installed_in = None
        change.enter(State.IDLE)
        change.explain(None)


def _is_quick_return(
    state: GroupState, change: Change, previous: str, previous_since: float | None
) -> bool:
    """Return whether a machine has left `previous` so soon that it seems to have rolled it back.

    `previous_since` is when the machine changed to `previous`, or None if that is unknown.

    During a downgrade from 402.0.0 to 400.0.0, a move up from 400.0.0 can be a rollback too. But a
    machine that had 400.0.0 before the rollout began never took the downgrade, and so cannot have
    rolled it back.
    """
    if previous_since is None:
        return False
    predates_rollout = state.rollout is not None and previous_since < state.rollout.created_at
    if predates_rollout and is_newer(change.machine.version, previous):
        return False
    return change.now - previous_since < _RETURN_IS_ROLLBACK


def _settle_order(state: GroupState, change: Change, previous: str) -> None:
    """End the machine's order if its new version is the ordered one, or is not on the way there.

    If it was ordered back to an older version, `left_version` records the one that it left. That is
    cleared when the machine runs that version again, or a newer one.
    """
    machine = change.machine
    version = machine.version
    ordered = machine.ordered_version
    if not is_newer(machine.left_version, version):
        machine.left_version = ""
    if not ordered:
        return
    is_on_way_up = is_newer(ordered, previous) and is_newer(ordered, version)
    is_on_way_down = is_newer(previous, version) and is_newer(version, ordered)
    if state.catalog.runs(version, ordered):
        newest = max(previous, machine.left_version, key=version_key)
        machine.left_version = newest if is_newer(newest, version) else ""
        machine.ordered_version = machine.ordered_at = None
    elif not (is_on_way_up or is_on_way_down):
        end_order(change, f"the machine changed to {version} in another way")


def _abandoned(state: GroupState, machine: MachineRecord, previous: str) -> str | None:
    """Return the version that a machine may have rolled back by leaving `previous`, or None.

    That is the version of the group's rollout, if the machine ran it and now needs it again. Or it
    is the version that the machine was last granted, if the machine ran that and now runs an older
    one.
    """
    catalog = state.catalog
    rollout = state.rollout
    if not is_version(machine.version) or catalog.runs(machine.version, previous):
        return None
    if rollout and catalog.runs(previous, rollout.version):
        return rollout.version if needs(rollout, machine.version) else None
    # In two cases, going back is what the operator wants. The machine now runs the version of the
    # group's rollout. Or `previous` is halted, and the machine runs the version that the group went
    # back to.
    if rollout and catalog.runs(machine.version, rollout.version):
        return None
    if (halt := state.group.halts.get(previous)) and halt.back_to == machine.version:
        return None
    was_granted = machine.granted_by and catalog.runs(previous, machine.target)
    return machine.target if was_granted and is_newer(previous, machine.version) else None

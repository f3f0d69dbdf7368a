"""Apply the events that a machine reports, such as a finished download or an error."""

from __future__ import annotations

from dataclasses import replace

from services.lib.omaha import error_name
from services.update_server.model import UNDER_WAY, Event, EventKind, Reason, State
from services.update_server.policy import outcomes
from services.update_server.policy.change import Change
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.waits import Wait

UNEXPLAINED_WAIT = "the machine puts off the reboot"
_STEPS = {
    EventKind.DOWNLOAD_STARTED: State.DOWNLOADING,
    EventKind.DOWNLOAD_FINISHED: State.DOWNLOADED,
    EventKind.INSTALLED: State.INSTALLED,
    EventKind.DEFERRED: State.DEFERRED,
}


def apply(state: GroupState, change: Change, event: Event) -> None:
    """Log an event, and apply it to the machine if it concerns an update without an outcome.

    An event that names no version is about the machine's `target`.

    A rollback is applied even if the update had completed, or was of another known version than
    `target`. A repeated report of the same rollback is only logged.
    """
    machine = change.machine
    kind = event.kind
    is_about_target = not event.target or state.catalog.runs(event.target, machine.target)
    version = machine.target if is_about_target else event.target
    under_way = is_about_target and machine.state in UNDER_WAY
    if kind in (EventKind.FAILED, EventKind.ROLLED_BACK) and not event.detail:
        event = replace(event, detail=error_name(event.error_code or 0))
    event = change.log(replace(event, target=version))
    if kind is EventKind.ROLLED_BACK:
        is_repeated = not under_way and outcomes.has_rolled_back(machine, version)
        if version in state.catalog.packages and not is_repeated:
            outcomes.fail(state, change, event, State.ROLLED_BACK)
        return
    if is_about_target and kind is EventKind.DECLINED:
        machine.installed_in = None
    # An update can lack an outcome although it is no longer under way, because the machine fell
    # silent or changed its group after the grant. Its error or its installation still counts.
    is_open = under_way or (is_about_target and _awaits_outcome(change))
    if is_open:
        _apply_to_open_update(state, change, event, under_way=under_way)


def _apply_to_open_update(
    state: GroupState, change: Change, event: Event, *, under_way: bool
) -> None:
    machine = change.machine
    kind = event.kind
    if kind is EventKind.FAILED:
        outcomes.fail(state, change, event, State.FAILED)
        return
    installed = kind in (EventKind.INSTALLED, EventKind.DEFERRED)
    if installed:
        machine.installed_in = machine.boot_id
    if under_way:
        _apply_progress(change, event, installed=installed)


def _apply_progress(change: Change, event: Event, *, installed: bool) -> None:
    """Give a machine whose update is under way the state that follows from an event.

    A `HELD` machine that reports a download or an installation stays held.
    """
    machine = change.machine
    kind = event.kind
    if kind is EventKind.DECLINED:
        change.enter(State.WAITING)
        # If the server has given the machine a reason to wait, the machine only obeys that.
        # Otherwise, it has declined by its own choice, which also ends an order.
        if machine.reason in ("", Reason.MACHINE):
            machine.ordered_version = machine.ordered_at = None
            change.explain(Wait(Reason.MACHINE, event.detail or "the machine declined the update"))
    elif kind in _STEPS and machine.state is not State.HELD:
        # A machine that has installed the update is held until the server allows its reboot.
        change.enter(State.HELD if installed and not machine.cleared else _STEPS[kind])
        if machine.state is State.DEFERRED:
            change.explain(Wait(Reason.MACHINE, event.detail or UNEXPLAINED_WAIT))


def _awaits_outcome(change: Change) -> bool:
    """Return whether the machine's last grant has neither succeeded nor failed."""
    machine = change.machine
    origin = change.origin
    if origin is None:
        return False
    record = origin.participants.get((machine.granted_for, machine.id))
    if record is None or origin.catalog.runs(machine.version, machine.target):
        return False
    # Only a change of group or a silence leaves a grant open. In any other case, such as a refusal
    # by its own group, the machine has given up the update.
    has_moved = machine.group_id != machine.granted_by
    was_silent = State.SILENT in (machine.state, record.failure)
    has_outcome = record.succeeded or machine.failed_version == machine.target
    return (has_moved or was_silent) and not has_outcome

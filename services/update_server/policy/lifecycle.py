"""Apply a machine's request, or its silence, to the machine's record and to its group's rollout.

`handle` takes a request in four steps:

1. It updates the machine's attributes, such as its group and its address.
2. It applies the events that the machine reports, and any change of its version.
3. It infers a rollback that was not reported, such as a reboot into the old version.
4. It decides the update check. If the decision has a package, that grants the update.
"""

from __future__ import annotations

from services.lib.cli.durations import format_age
from services.update_server.model import BUSY, Event, EventKind, MachineRecord, Report, State
from services.update_server.policy import (
    architecture,
    clones,
    granting,
    outcomes,
    reported_events,
    version_changes,
)
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.change import Change, end_order
from services.update_server.policy.decision import decide
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.refusals import futile_order
from services.update_server.policy.rollouts import needs
from services.update_server.policy.waits import Wait

MAY_FALL_SILENT = BUSY - {State.DEFERRED}
"""The states in which a machine must be heard from within the group's timeout."""

MAX_LOGGED = 100
"""The most entries that a machine's requests add to its timeline within an hour."""


_HOUR = 3600
_IDLE_TALK = (EventKind.OTHER, EventKind.REBOOTED)
"""Some clients send these events in every check. They are logged only up to half of the limit."""
_BEFORE_REBOOT = (State.DOWNLOADING, State.DEFERRED)
"""The states in which a machine that falls silent is assumed not to have rebooted."""
HARMLESS_SILENCE = tuple(f"in the state {state}" for state in _BEFORE_REBOOT)
"""How the text of `fall_silent` ends if the machine had not rebooted, which is no failure."""


def handle(
    state: GroupState,
    known: MachineRecord | None,
    report: Report,
    now: float,
    origin: GroupState | None = None,
) -> Change:
    """Apply a request's events and then its check. This updates `state`.

    Args:
        known: the machine's stored record, or None for a new machine. It is not changed.
        origin: the group that granted the machine's update, if the machine has left that group.
            The outcome counts there.
    """
    if known and known.group_id == state.group.id and known.state in BUSY:
        # The machine must not wait for its own slot. It is counted again below if it is still busy.
        state.usage.busy[known.zone] -= 1
    change = _arrive(known, report, now)
    machine = change.machine
    change.origin = state if machine.granted_by == state.group.id else origin
    for event in report.events:
        reported_events.apply(state, change, event)
    if report.version and report.version != machine.version:
        version_changes.apply(state, change, report, known.last_seen if known else now)
    _infer_rollbacks(state, change, known, report)
    if machine.ordered_version and (why := futile_order(state, machine, report)):
        end_order(change, why)
    if report.check:
        change.decision = decide(state, machine, report, now)
        if not report.dry_run:
            granting.apply_decision(state, change, change.decision, report)
    if machine.state in BUSY:
        state.usage.busy[machine.zone] += 1
    if change.events:
        _limit_timeline(change)
    return change


def may_have_outcome(known: MachineRecord, report: Report) -> bool:
    """Return whether a request can end an update, so that `handle` needs the granting group."""
    # `installed_in` is the ID of the boot in which the machine installed its update.
    rebooted = known.installed_in not in (None, report.boot_id)
    given_up = known.target in report.failed and known.target != known.failed_version
    if not known.granted_by:
        return False
    return bool(report.events) or report.version != known.version or rebooted or given_up


def fall_silent(state: GroupState, known: MachineRecord, now: float, silence: float = 0) -> Change:
    """Mark an updating machine as silent, so that it no longer counts towards the group's limits.

    If it may have rebooted into the update, it counts as a failure until it is heard from again.
    `silence` is the length that the timeline shows, in seconds. 0 means the group's timeout.
    """
    change = Change(MachineRecord(*known.values()), now, origin=state)
    length = format_age(silence or state.group.policy.silence_timeout, prose=True)
    text = f"no contact for {length} in the state {known.state}"
    change.machine.error_code = None
    change.machine.error_text = text
    event = change.log(Event(EventKind.SILENT, target=known.target, detail=text))
    change.enter(State.SILENT)
    change.explain(None)
    if known.state not in _BEFORE_REBOOT:
        outcomes.count_failure(state, change, known.granted_for or known.target, event)
    return change


def _arrive(known: MachineRecord | None, report: Report, now: float) -> Change:
    """Copy or create the machine's record, and give it the request's group and attributes."""
    if known is None:
        new = MachineRecord(
            report.app_id,
            report.machine_id,
            report.group_id,
            report.version,
            first_seen=now,
            last_seen=now,
        )
        new.changed_at = now
        change = Change(new, now)
        change.log(Event(EventKind.REGISTERED))
    else:
        change = Change(MachineRecord(*known.values()), now)
    machine = change.machine
    if machine.group_id != report.group_id:
        _move_to_group(change, report.group_id)
    elif machine.state is State.GONE:
        change.enter(State.IDLE)
    _note_clones(change, report, now)
    machine.last_seen = now
    _take_attributes(machine, report)
    return change


def _note_clones(change: Change, report: Report, now: float) -> None:
    """Note, or stop suspecting, that several machines share this one's ID."""
    machine = change.machine
    if machine.shared_at is not None and now - machine.shared_at > clones.SUSPECTED_FOR:
        machine.shared_at = None
    if sign := clones.observe(machine, report, now):
        if machine.shared_at is None:
            change.alarms.append(change.log(Event(EventKind.SHARED_ID, detail=sign)))
        machine.shared_at = now
        change.clones = sign


def _take_attributes(machine: MachineRecord, report: Report) -> None:
    machine.address = report.address
    # Requests with only an event often leave out these attributes.
    machine.alias = report.alias or machine.alias
    machine.oem = report.oem or machine.oem
    machine.board = report.board or machine.board
    if report.check or report.architecture or not machine.variant:
        machine.variant = architecture.variant(machine.board, report.architecture)
    if report.check:
        machine.pin = report.pin
    # A check that names no zone clears the zone, but a request with only events keeps it.
    machine.zone = machine.assigned_zone or report.zone or ("" if report.check else machine.zone)


def _move_to_group(change: Change, group_id: str) -> None:
    machine = change.machine
    machine.group_id = group_id
    # The old group's operators set these, and they have no rights in the new group.
    machine.ordered_version = machine.ordered_at = None
    machine.interval = machine.assigned_zone = None
    machine.labels = ""
    machine.zone = ""
    machine.cleared = False
    machine.left_version = ""
    change.log(Event(EventKind.MOVED, detail=f"moved to group {group_id}"))
    change.enter(State.IDLE)
    change.explain(None)


def _limit_timeline(change: Change) -> None:
    """Drop the new events that exceed the machine's hourly limit. Alarms are always kept."""
    machine = change.machine
    kept = []
    if not 0 <= change.now - machine.logged_since < _HOUR:
        machine.logged = 0
        machine.logged_since = change.now
    for event in change.events:
        limit = MAX_LOGGED // 2 if event.kind in _IDLE_TALK else MAX_LOGGED
        if machine.logged < limit or event in change.alarms:
            machine.logged += 1
            kept.append(event)
    change.events = kept


def _infer_rollbacks(
    state: GroupState, change: Change, known: MachineRecord | None, report: Report
) -> None:
    machine = change.machine
    if known and known.installed_in is not None and _booted_old_version(change, known, report):
        outcomes.infer_rollback(
            state, change, machine.target, "the machine booted its old version again"
        )
    if report.failed and (missed := _missed_rollback(state, machine, report)):
        outcomes.infer_rollback(
            state, change, missed, "the machine says that it rolled the version back"
        )


def _booted_old_version(change: Change, known: MachineRecord, report: Report) -> bool:
    """Return whether a machine that had installed its update has rebooted without it."""
    machine = change.machine
    still_has_update = machine.target in (report.staged, machine.version)
    if machine.installed_in is None or still_has_update:
        return False
    if report.is_from_agent:
        # Strake's agent may also discard a staged update, so a new boot without the update proves
        # nothing. The agent must list the version as failed.
        return machine.target in report.failed and report.boot_id != known.installed_in
    # The request may come from a clone, whose boot ID differs without any reboot.
    if machine.shared_at is not None or machine.alias != known.alias:
        return False
    if known.installed_in and report.boot_id:
        return report.boot_id != known.installed_in
    return any(event.kind is EventKind.REBOOTED for event in report.events)


def _missed_rollback(state: GroupState, machine: MachineRecord, report: Report) -> str | None:
    """Return the version that a machine has rolled back without the server's knowing, or None.

    A machine sends the rollback's event only once, so the server loses the event if a backup is
    restored or the record is deleted. But Strake's agent also lists the version in `report.failed`
    at every check. Only the machine's next step in the current rollout is looked for there.
    """
    rollout = state.rollout
    if rollout is None or machine.ordered_version or not needs(rollout, machine.version):
        return None
    # A dry run leaves out the machine's pending events. The real event, with its cause, may follow.
    if report.dry_run:
        return None
    record = state.participants.get((rollout.version, machine.id))
    if record and record.failure not in ("", State.SILENT):
        return None  # The rollout has counted an error or a rollback of this machine already.
    source = state.catalog.source(state.group.channel)
    step = state.catalog.next_step(source, machine.version, rollout.version)
    if isinstance(step, Wait) or step not in report.failed:
        return None
    # The machine's row has only its latest failure. If that is of `step` or of a newer version, the
    # rollback of `step` may have been counted already.
    return step if not machine.failed_version or is_newer(step, machine.failed_version) else None

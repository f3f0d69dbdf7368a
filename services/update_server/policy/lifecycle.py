"""Apply a machine's request, or its silence, to the machine's record and to its group's rollout.

`handle` takes a request in four steps:

1. It updates the machine's attributes, such as its group and its address.
2. It applies the events that the machine reports, and any change of its version.
3. It infers a rollback that was not reported, such as a reboot into the old version.
4. It decides the update check. If the decision has a package, that *grants* the update.

An update's outcome counts once, in the rollout of the group that granted it, even if the machine
has left that group. A `Participant` record holds what a machine has contributed to a rollout. Its
version is the *goal*: a machine that must install an update barrier first has that barrier as its
`target`, and the rollout's version as its goal.

For example, web-1 runs 400.0.0, is granted 401.0.0, and reports that it has installed it. If its
next request comes from 401.0.0, the update is complete. If it comes from a new boot of 400.0.0, the
update counts as rolled back, which may stop the rollout.

An *order* is an operator's instruction to install a version on one machine. *Clones* are machines
that share one ID.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

from services.lib.cli.durations import format_age
from services.lib.omaha import ErrorCode, error_name
from services.update_server.model import (
    BUSY,
    FAILURES,
    UNDER_WAY,
    Event,
    EventKind,
    MachineRecord,
    Participant,
    Reason,
    Report,
    State,
    is_version,
    version_key,
)
from services.update_server.policy import architecture, clones, rollouts, stages, tally
from services.update_server.policy.catalog import above
from services.update_server.policy.decision import (
    Decision,
    GroupState,
    decide,
    futile_order,
    needs,
    yields_slot,
)
from services.update_server.policy.waits import Wait

MAY_FALL_SILENT = BUSY - {State.DEFERRED}
"""The states in which a machine must be heard from within the group's timeout."""

MAX_LOGGED = 100
"""The most entries that a machine's requests add to its timeline within an hour."""

UNEXPLAINED_WAIT = "the machine puts off the reboot"

_HOUR = 3600
_IDLE_TALK = (EventKind.OTHER, EventKind.REBOOTED)
"""Some clients send these in every check. They may use only half of the entries."""
_RETURN_IS_ROLLBACK = 12 * _HOUR
"""A later return to an older version is a reinstallation, unless the client reports a rollback."""
_BEFORE_REBOOT = (State.DOWNLOADING, State.DEFERRED)
HARMLESS_SILENCE = tuple(f"in the state {state}" for state in _BEFORE_REBOOT)
"""How the text about a silence ends if the machine had not rebooted, and so has not failed."""
_STEPS = {
    EventKind.DOWNLOAD_STARTED: State.DOWNLOADING,
    EventKind.DOWNLOAD_FINISHED: State.DOWNLOADED,
    EventKind.INSTALLED: State.INSTALLED,
    EventKind.DEFERRED: State.DEFERRED,
}
_AFTER_FAILURE = {Reason.FAILED: State.FAILED, Reason.ROLLED_BACK: State.ROLLED_BACK}


@dataclass(slots=True)
class Change:
    """A machine's new record, the new entries of its timeline, and the answer to its check.

    Attributes:
        alarms: the entries that operators must learn of. A repeated failure is not among them.
        clones: a sign in this request that several machines share the ID, or empty.
        origin: the group that granted the machine's update, if it is at hand.
    """

    machine: MachineRecord
    now: float
    events: list[Event] = field(default_factory=list)
    alarms: list[Event] = field(default_factory=list)
    decision: Decision | None = None
    clones: str = ""
    origin: GroupState | None = None

    def log(self, event: Event) -> Event:
        """Complete an event with the time and the machine's facts, and add it to the timeline."""
        machine = self.machine
        event = Event(
            event.kind,
            self.now,
            machine.app_id,
            machine.group_id,
            machine.id,
            machine.version,
            event.target,
            event.event_type,
            event.event_result,
            event.error_code,
            event.detail,
            event.event_id,
        )
        self.events.append(event)
        return event

    def enter(self, state: State) -> None:
        """Set the machine's state."""
        if self.machine.state is not state:
            self.machine.state, self.machine.changed_at = state, self.now

    def explain(self, wait: Wait | None) -> None:
        """Set or clear the machine's reason."""
        self.machine.reason, self.machine.reason_text = (
            (wait[0].value, wait[1]) if wait else ("", "")
        )


def handle(
    state: GroupState,
    known: MachineRecord | None,
    report: Report,
    now: float,
    origin: GroupState | None = None,
) -> Change:
    """Apply a request's events and then its check. It updates `state`, and leaves `known` as is.

    Args:
        origin: the group that granted the machine's update, if the machine has left that group.
            The outcome counts there.
    """
    if known and known.group_id == state.group.id and known.state in BUSY:
        state.usage.busy[known.zone] -= 1
    change = _arrive(known, report, now)
    machine = change.machine
    change.origin = state if machine.granted_by == state.group.id else origin
    for event in report.events:
        _apply_event(state, change, event)
    if report.version and report.version != machine.version:
        _apply_version(state, change, report, known.last_seen if known else now)
    if known and known.installed_in is not None and _booted_old_version(change, known, report):
        _infer_rollback(state, change, machine.target, "the machine booted its old version again")
    if report.failed and (missed := _missed_rollback(state, machine, report)):
        _infer_rollback(state, change, missed, "the machine says that it rolled the version back")
    if machine.ordered_version and (why := futile_order(state, machine, report)):
        _end_order(change, why)
    if report.check:
        change.decision = decide(state, machine, report, now)
        if not report.dry_run:
            _apply_decision(state, change, change.decision, report)
    if machine.state in BUSY:
        state.usage.busy[machine.zone] += 1
    if change.events:
        _limit_timeline(change)
    return change


def may_have_outcome(known: MachineRecord, report: Report) -> bool:
    """Return whether a request can end an update, so that `handle` needs the granting group."""
    rebooted = known.installed_in not in (None, report.boot_id)
    given_up = known.target in report.failed and known.target != known.failed_version
    return bool(known.granted_by) and (
        bool(report.events) or report.version != known.version or rebooted or given_up
    )


def fall_silent(state: GroupState, known: MachineRecord, now: float, silence: float = 0) -> Change:
    """Free the slot of a silent machine. If it may have rebooted, it counts until it is back."""
    change = Change(MachineRecord(*known.values()), now, origin=state)
    length = format_age(silence or state.group.policy.silence_timeout, prose=True)
    text = f"no contact for {length} in the state {known.state}"
    change.machine.error_code, change.machine.error_text = None, text
    event = change.log(Event(EventKind.SILENT, target=known.target, detail=text))
    change.enter(State.SILENT)
    change.explain(None)
    if known.state not in _BEFORE_REBOOT:
        _count_failure(state, change, known.granted_for or known.target, event)
    return change


def _arrive(known: MachineRecord | None, report: Report, now: float) -> Change:
    if known is None:
        new = MachineRecord(
            report.app_id, report.machine_id, report.group_id, report.version, now, now
        )
        new.changed_at = now
        change = Change(new, now)
        change.log(Event(EventKind.REGISTERED))
    else:
        change = Change(MachineRecord(*known.values()), now)
    machine = change.machine
    if machine.group_id != report.group_id:
        # The old group's operators set these, and they have no rights in the new group.
        machine.ordered_version = machine.ordered_at = None
        machine.interval = machine.assigned_zone = None
        machine.group_id, machine.labels, machine.zone = report.group_id, "", ""
        machine.cleared = False
        machine.left_version = ""
        change.log(Event(EventKind.MOVED, detail=f"moved to group {report.group_id}"))
        change.enter(State.IDLE)
        change.explain(None)
    elif machine.state is State.GONE:
        change.enter(State.IDLE)
    if machine.shared_at is not None and now - machine.shared_at > clones.SUSPECTED_FOR:
        machine.shared_at = None
    if sign := clones.observe(machine, report, now):
        if machine.shared_at is None:
            change.alarms.append(change.log(Event(EventKind.SHARED_ID, detail=sign)))
        machine.shared_at, change.clones = now, sign
    machine.last_seen = now
    machine.address = report.address
    # Requests with only an event often leave out these attributes.
    machine.alias = report.alias or machine.alias
    machine.oem = report.oem or machine.oem
    machine.board = report.board or machine.board
    if report.check or report.architecture or not machine.variant:
        machine.variant = architecture.variant(machine.board, report.architecture)
    machine.zone = machine.assigned_zone or report.zone or ("" if report.check else machine.zone)
    return change


def _limit_timeline(change: Change) -> None:
    machine, kept = change.machine, []
    if not 0 <= change.now - machine.logged_since < _HOUR:
        machine.logged, machine.logged_since = 0, change.now
    for event in change.events:
        room = MAX_LOGGED // 2 if event.kind in _IDLE_TALK else MAX_LOGGED
        if machine.logged < room or event in change.alarms:
            machine.logged += 1
            kept.append(event)
    change.events = kept


def _apply_event(state: GroupState, change: Change, event: Event) -> None:
    machine, kind = change.machine, event.kind
    same = not event.target or state.catalog.runs(event.target, machine.target)
    version = machine.target if same else event.target
    under_way = same and machine.state in UNDER_WAY
    if kind in (EventKind.FAILED, EventKind.ROLLED_BACK) and not event.detail:
        event = replace(event, detail=error_name(event.error_code or 0))
    event = change.log(replace(event, target=version))
    if kind is EventKind.ROLLED_BACK:
        if version in state.catalog.packages and (
            under_way or not _has_rolled_back(machine, version)
        ):
            _fail(state, change, event, State.ROLLED_BACK)
        return
    if same and kind is EventKind.DECLINED:
        machine.installed_in = None
    # The machine may have been silent, been told to wait, or changed its group since the grant.
    if not under_way and not (same and _awaits_outcome(change)):
        return
    if kind is EventKind.FAILED:
        _fail(state, change, event, State.FAILED)
        return
    installed = kind in (EventKind.INSTALLED, EventKind.DEFERRED)
    if installed:
        machine.installed_in = machine.boot_id
    if not under_way:
        return
    if kind is EventKind.DECLINED:
        change.enter(State.WAITING)
        # With a reason, the machine only follows the server's refusal.
        if machine.reason in ("", Reason.MACHINE):
            machine.ordered_version = machine.ordered_at = None
            change.explain(Wait(Reason.MACHINE, event.detail or "the machine declined the update"))
    elif kind in _STEPS and machine.state is not State.HELD:
        change.enter(State.HELD if installed and not machine.cleared else _STEPS[kind])
        if machine.state is State.DEFERRED:
            change.explain(Wait(Reason.MACHINE, event.detail or UNEXPLAINED_WAIT))


def _awaits_outcome(change: Change) -> bool:
    """Return whether the machine's last grant has neither succeeded nor failed."""
    machine, origin = change.machine, change.origin
    record = origin.participants.get((machine.granted_for, machine.id)) if origin else None
    if origin is None or record is None or origin.catalog.runs(machine.version, machine.target):
        return False
    # A machine that its own group told to wait has given up the update.
    interrupted = machine.group_id != machine.granted_by or State.SILENT in (
        machine.state,
        record.failure,
    )
    return interrupted and not record.succeeded and machine.failed_version != machine.target


def _has_rolled_back(machine: MachineRecord, version: str) -> bool:
    return machine.failed_version == version and machine.error_code == ErrorCode.ROLLBACK


def _booted_old_version(change: Change, known: MachineRecord, report: Report) -> bool:
    """Return whether a machine that had installed its update has rebooted without it."""
    machine = change.machine
    if machine.installed_in is None or machine.target in (report.staged, machine.version):
        return False
    if report.channel:
        # Such a client also discards staged updates, and says which versions failed.
        return machine.target in report.failed and report.boot_id != known.installed_in
    if machine.shared_at is not None or machine.alias != known.alias:
        return False
    if known.installed_in and report.boot_id:
        return report.boot_id != known.installed_in
    return any(event.kind is EventKind.REBOOTED for event in report.events)


def _missed_rollback(state: GroupState, machine: MachineRecord, report: Report) -> str | None:
    """Return a version of the rollout that a machine has rolled back, unless that is known.

    A machine sends the event once, so a restored backup or a deleted record does not have it.
    """
    rollout = state.rollout
    if rollout is None or machine.ordered_version or not needs(rollout, machine.version):
        return None
    if report.dry_run:  # It leaves out the machine's pending events, which name the cause.
        return None
    record = state.participants.get((rollout.version, machine.id))
    if record and record.failure not in ("", State.SILENT):
        return None
    source = state.catalog.source(state.group.channel)
    step = state.catalog.next_step(source, machine.version, rollout.version)
    if isinstance(step, Wait) or step not in report.failed:
        return None
    # The record has only the latest failure, which may have replaced that of an older version.
    return step if not machine.failed_version or above(step, machine.failed_version) else None


def _infer_rollback(state: GroupState, change: Change, version: str, detail: str) -> None:
    event = Event(
        EventKind.ROLLED_BACK, target=version, error_code=int(ErrorCode.ROLLBACK), detail=detail
    )
    _fail(state, change, change.log(event), State.ROLLED_BACK)


def _fail(state: GroupState, change: Change, event: Event, outcome: State) -> None:
    machine, version, rollout = change.machine, event.target, state.rollout
    counts_for: list[tuple[GroupState, str]] = []
    if change.origin and version == machine.target:
        counts_for.append((change.origin, machine.granted_for))
    else:
        machine.granted_by = machine.granted_for = ""
    # The machine's present group hands the version out too, even if another group granted it.
    source = state.catalog.source(state.group.channel)
    if rollout and version in (rollout.version, *state.catalog.barriers(source, rollout.version)):
        counted = any(each is state and goal == rollout.version for each, goal in counts_for)
        if not counted:
            counts_for.append((state, rollout.version))
    last = machine.failed_version
    is_unresolved = above(last, machine.version) and not _has_rolled_back(machine, last)
    machine.target = machine.failed_version = version
    machine.failed_at, machine.installed_in = change.now, None
    machine.error_code, machine.error_text = event.error_code, event.detail
    machine.ordered_version = machine.ordered_at = None
    change.enter(outcome)
    change.explain(None)
    for group, goal in counts_for or [(state, version)]:
        _count_failure(group, change, goal, event, failed_before=is_unresolved and last != goal)


def _apply_version(state: GroupState, change: Change, report: Report, last_seen: float) -> None:
    machine, catalog, version = change.machine, state.catalog, report.version
    previous, machine.version = machine.version, version
    updated_at = machine.updated_at
    if not catalog.runs(previous, version) and not catalog.runs(version, previous):
        machine.updated_at = change.now
    record = state.participants.get((previous, machine.id))
    if record and updated_at is not None and above(version, previous):
        ran_for = max(last_seen - updated_at, 0)
        state.participants[previous, machine.id] = replace(record, ran_for=ran_for)
    if not above(machine.left_version, version):
        machine.left_version = ""
    if ordered := machine.ordered_version:
        if catalog.runs(version, ordered):
            newest = max(previous, machine.left_version, key=version_key)
            machine.left_version = newest if above(newest, version) else ""
            machine.ordered_version = machine.ordered_at = None
        elif not (above(ordered, previous) and above(ordered, version)) and not (
            above(previous, version) and above(version, ordered)
        ):
            _end_order(change, f"the machine changed to {version} in another way")
    if machine.target and catalog.runs(version, machine.target):
        if not catalog.runs(previous, machine.target):
            _complete(change, previous)
        return
    change.log(Event(EventKind.VERSION_CHANGED, detail=f"from {previous} to {version}"))
    left = _abandoned(state, machine, previous)
    is_soon = updated_at is not None and change.now - updated_at < _RETURN_IS_ROLLBACK
    if state.rollout and above(version, previous) and (updated_at or 0) < state.rollout.created_at:
        is_soon = False  # It never took the downgrade, so it cannot have returned from that.
    # A client that names its channel also lists its rollbacks.
    if left not in report.failed and (report.channel or not is_soon):
        left = None
    if left and not _has_rolled_back(machine, left) and machine.shared_at is None:
        _infer_rollback(state, change, left, f"the machine returned from {previous} to {version}")
    elif machine.state not in FAILURES:
        machine.installed_in = None
        change.enter(State.IDLE)
        change.explain(None)


def _abandoned(state: GroupState, machine: MachineRecord, previous: str) -> str | None:
    """Return the version that a machine has gone back from, if it was meant to run that one."""
    catalog, rollout = state.catalog, state.rollout
    if not is_version(machine.version) or catalog.runs(machine.version, previous):
        return None
    if rollout and catalog.runs(previous, rollout.version):
        return rollout.version if needs(rollout, machine.version) else None
    # A machine that goes back to its group's own version, or by a downgrade, follows the operator.
    if rollout and catalog.runs(machine.version, rollout.version):
        return None
    if (halt := state.group.halts.get(previous)) and halt.back_to == machine.version:
        return None
    was_granted = machine.granted_by and catalog.runs(previous, machine.target)
    return machine.target if was_granted and above(previous, machine.version) else None


def _complete(change: Change, previous: str) -> None:
    machine = change.machine
    if change.origin:
        arrived, shared = machine.target == machine.granted_for, machine.shared_at is not None

        def succeed(record: Participant) -> Participant:
            record = tally.heard_from(record)
            # The success of one clone says nothing about the clone that failed.
            return replace(record, succeeded=arrived and not (shared and record.failure))

        _count(change.origin, change, machine.granted_for, succeed)
    detail = f"from {previous} to {machine.version}"
    change.log(Event(EventKind.COMPLETE, target=machine.target, detail=detail))
    change.enter(State.COMPLETE)
    change.explain(None)
    machine.failed_version, machine.error_code, machine.error_text = "", None, ""
    machine.installed_in = None


def _end_order(change: Change, why: str) -> None:
    machine = change.machine
    change.log(Event(EventKind.ORDER_CANCELLED, target=machine.ordered_version or "", detail=why))
    machine.ordered_version = machine.ordered_at = None


def _apply_decision(state: GroupState, change: Change, decision: Decision, report: Report) -> None:
    machine, wait = change.machine, decision.wait
    if decision.package:
        yields = decision.staged and yields_slot(state.group, machine, report, change.now)
        if yields and not wait:
            change.enter(State.HELD)
            change.explain(Wait(Reason.MACHINE, report.wait_reason))
            return
        _grant(state, change, decision, decision.package.version)
        if decision.staged and not wait:
            own_wait = report.wait_reason or (
                machine.state is State.DEFERRED and not report.channel
            )
            change.enter(State.DEFERRED if own_wait else State.INSTALLED)
            if own_wait:
                wait = Wait(Reason.MACHINE, report.wait_reason or machine.reason_text)
    elif wait:
        change.enter(_waiting_state(state, machine, wait, staged=decision.staged))
    if wait and wait.reason not in (machine.reason, Reason.UP_TO_DATE):
        change.log(Event(EventKind.WAITING, detail=wait.text))
    change.explain(wait)


def _grant(state: GroupState, change: Change, decision: Decision, version: str) -> None:
    machine = change.machine
    goes_on = machine.target == version and (machine.state in BUSY or decision.staged)
    if rollout := state.rollout_of(decision.goal):
        record = state.participants.get((decision.goal, machine.id))
        rollout = stages.take_place(rollout, machine, record)
        if version != decision.goal and not state.is_proven(version, machine):
            rollout = stages.try_barrier(rollout, machine, version)
        state.put(rollout)

    def take_part(record: Participant) -> Participant:
        return replace(tally.heard_from(record), member=True)

    _count(state, change, decision.goal, take_part)
    machine.granted_by, machine.granted_for = state.group.id, decision.goal
    if decision.staged and machine.installed_in is None:
        machine.installed_in = machine.boot_id
    if not goes_on:
        machine.target, machine.cleared = version, False
        machine.installed_in = machine.boot_id if decision.staged else None
        state.usage.downloads += not decision.staged
        change.log(Event(EventKind.GRANTED, target=version))
        change.enter(State.GRANTED)
    if decision.wait is None:
        if goes_on and (not machine.cleared or machine.state not in BUSY):
            change.log(Event(EventKind.REBOOT_ALLOWED, target=version))
        state.usage.reboots += not machine.cleared
        machine.cleared = True
    elif decision.staged:
        change.enter(State.HELD)


def _waiting_state(state: GroupState, machine: MachineRecord, wait: Wait, *, staged: bool) -> State:
    if wait.reason in _AFTER_FAILURE:
        return _AFTER_FAILURE[wait.reason]
    version = state.rollout.version if state.rollout else None
    if machine.state is State.COMPLETE and version in (None, machine.version):
        return State.COMPLETE
    if wait.reason is Reason.UP_TO_DATE:
        return State.COMPLETE if machine.state is State.COMPLETE else State.IDLE
    if machine.state in FAILURES and machine.target == version:
        return machine.state
    return State.HELD if staged else State.WAITING


def _count_failure(
    state: GroupState, change: Change, goal: str, event: Event, *, failed_before: bool = False
) -> None:
    known, rollout = state.participants.get((goal, change.machine.id)), state.rollout_of(goal)
    before = tally.in_this_round(known, rollout).strike if known else ""
    if rollout and event.kind is EventKind.FAILED and known and known.failure == State.FAILED:
        state.put(stages.end_retry(rollout, change.machine))
    rolled_back = event.target if event.kind is EventKind.ROLLED_BACK else ""
    step = partial(tally.failed, event=event, failed_before=failed_before)
    _count(state, change, goal, step, rolled_back)
    if state.participants[goal, change.machine.id].strike != before and event not in change.alarms:
        change.alarms.append(event)


def _count(
    state: GroupState,
    change: Change,
    goal: str,
    step: Callable[[Participant], Participant],
    rolled_back: str = "",
) -> None:
    """Change a machine's record for the version `goal`, and with it that version's rollout."""
    group, machine_id, now = state.group, change.machine.id, change.now
    rollout, old = state.rollout_of(goal), state.participants.get((goal, machine_id))
    variant = architecture.counted_as(change.machine.variant)
    record = old or Participant(group.app_id, group.id, goal, machine_id, variant=variant)
    new = step(tally.in_this_round(record, rollout))
    if new == old and rolled_back in ("", goal):
        return
    # A repeated error does not renew the record's time, whatever its text.
    is_news = (
        old is None or rolled_back or (old.succeeded, old.strike) != (new.succeeded, new.strike)
    )
    state.participants[goal, machine_id] = replace(new, changed_at=now) if is_news else new
    if rollout is None:
        return
    current, rollout = rollout is state.rollout, tally.recount(rollout, old, new)
    if rolled_back not in ("", goal, *rollout.failed_barriers):
        rollout = replace(rollout, failed_barriers=(*rollout.failed_barriers, rolled_back))
    if rolled_back:
        rollout = rollouts.brake(rollout, now) if current else rollout
        state.group = rollouts.remember(group, rollout, now, current=current)
    state.put(rollout)
    if new.succeeded and is_news and state.rollout and state.rollout.moved_at is not None:
        state.rollout = replace(state.rollout, moved_at=now)

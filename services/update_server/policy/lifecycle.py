"""Apply a machine's request, or its silence, to the machine's record and to its group's rollout.

`handle` takes a request in four steps:

1. It updates the machine's attributes, such as its group and its address.
2. It applies the events that the machine reports, and any change of its version.
3. It infers a rollback that was not reported, such as a reboot into the old version.
4. It decides the update check. If the decision has a package, that *grants* the update.

An update's outcome counts once, in the rollout of the group that granted it, even if the machine
has left that group. A `Participant` record holds what a machine has contributed to a rollout.

A machine's *goal* is the version of the rollout, and its `target` is the version that it was last
granted. The two differ if there is an update barrier: on its way to the goal 410.0.0, a machine
may first have the target 400.0.0. A `Participant` record belongs to a goal.

For example, web-1 runs 400.0.0, is granted 401.0.0, and reports that it has installed it. If its
next request comes from 401.0.0, the update is complete. If it comes from a new boot of 400.0.0, the
update counts as rolled back, which may stop the rollout.

An *order* is an operator's instruction to install a version on one machine. *Clones* are machines
that share one ID, and their record has `shared_at` set. These fields of the record are used here:

- `granted_by` and `granted_for`: the group and the goal of its last grant.
- `installed_in`: the ID of the boot in which it installed `target`, or "" if it sends no boot ID.
  It is None before the installation, and once the update has an outcome.
- `cleared`: whether it has been allowed to reboot into `target`.
- `left_version`: the version from which an operator ordered it back.

Only Strake's agent sends `report.channel`. It also lists what it has staged and rolled back, while
for other clients that has to be inferred. Throughout, `state` is the machine's group, `known` is
its record before the request, and `change.machine` is the copy that the functions modify.
`above(a, b)` says that version a is newer than b, and `catalog.runs(a, b)` that a machine which
reports a has the version b. `BUSY` machines are those that count towards the group's limits: each
holds one of the group's *slots*. An update is *staged* if it is installed, and awaits the reboot.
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
"""Some clients send these events in every check. They are logged only up to half of the limit."""
_RETURN_IS_ROLLBACK = 12 * _HOUR
"""A machine that is back on an older version within this time after its update has rolled back.

A later return counts as a reinstallation, unless the client reports a rollback.
"""
_BEFORE_REBOOT = (State.DOWNLOADING, State.DEFERRED)
HARMLESS_SILENCE = tuple(f"in the state {state}" for state in _BEFORE_REBOOT)
"""The endings of the texts of `fall_silent` that are no failure: the machine had not rebooted."""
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
            (wait.reason.value, wait.text) if wait else ("", "")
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
        # The machine must not wait for its own slot. It is counted again below if it is still busy.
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
    """Mark an updating machine as silent, so that it no longer counts towards the group's limits.

    If it may have rebooted into the update, it counts as a failure until it is heard from again.
    `silence` is the length that the timeline shows, in seconds. 0 means the group's timeout.
    """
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
    """Copy or create the machine's record, and give it the request's group and attributes."""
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
    # A check that names no zone clears the zone, but a request with only events keeps it.
    machine.zone = machine.assigned_zone or report.zone or ("" if report.check else machine.zone)
    return change


def _limit_timeline(change: Change) -> None:
    """Drop the new events that exceed the machine's hourly limit. Alarms are always kept."""
    machine, kept = change.machine, []
    if not 0 <= change.now - machine.logged_since < _HOUR:
        machine.logged, machine.logged_since = 0, change.now
    for event in change.events:
        limit = MAX_LOGGED // 2 if event.kind in _IDLE_TALK else MAX_LOGGED
        if machine.logged < limit or event in change.alarms:
            machine.logged += 1
            kept.append(event)
    change.events = kept


def _apply_event(state: GroupState, change: Change, event: Event) -> None:
    """Log an event, and apply it to the machine if it concerns an update without an outcome.

    An event that names no version is about the machine's `target`.

    A rollback is applied even if the update had completed, or was of another known version than
    `target`. A repeated report of the same rollback is only logged.
    """
    machine, kind = change.machine, event.kind
    is_about_target = not event.target or state.catalog.runs(event.target, machine.target)
    version = machine.target if is_about_target else event.target
    under_way = is_about_target and machine.state in UNDER_WAY
    if kind in (EventKind.FAILED, EventKind.ROLLED_BACK) and not event.detail:
        event = replace(event, detail=error_name(event.error_code or 0))
    event = change.log(replace(event, target=version))
    if kind is EventKind.ROLLED_BACK:
        is_repeated = not under_way and _has_rolled_back(machine, version)
        if version in state.catalog.packages and not is_repeated:
            _fail(state, change, event, State.ROLLED_BACK)
        return
    if is_about_target and kind is EventKind.DECLINED:
        machine.installed_in = None
    # An update can lack an outcome although it is no longer under way, because the machine fell
    # silent or changed its group after the grant. Its error or its installation still counts.
    if not under_way and not (is_about_target and _awaits_outcome(change)):
        return
    if kind is EventKind.FAILED:
        _fail(state, change, event, State.FAILED)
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
    machine, kind = change.machine, event.kind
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
    machine, origin = change.machine, change.origin
    record = origin.participants.get((machine.granted_for, machine.id)) if origin else None
    if origin is None or record is None or origin.catalog.runs(machine.version, machine.target):
        return False
    # Only a change of group or a silence leaves a grant open. In any other case, such as a refusal
    # by its own group, the machine has given up the update.
    has_moved = machine.group_id != machine.granted_by
    was_silent = State.SILENT in (machine.state, record.failure)
    has_outcome = record.succeeded or machine.failed_version == machine.target
    return (has_moved or was_silent) and not has_outcome


def _has_rolled_back(machine: MachineRecord, version: str) -> bool:
    return machine.failed_version == version and machine.error_code == ErrorCode.ROLLBACK


def _booted_old_version(change: Change, known: MachineRecord, report: Report) -> bool:
    """Return whether a machine that had installed its update has rebooted without it."""
    machine = change.machine
    still_has_update = machine.target in (report.staged, machine.version)
    if machine.installed_in is None or still_has_update:
        return False
    if report.channel:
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
    return step if not machine.failed_version or above(step, machine.failed_version) else None


def _infer_rollback(state: GroupState, change: Change, version: str, detail: str) -> None:
    event = Event(
        EventKind.ROLLED_BACK, target=version, error_code=int(ErrorCode.ROLLBACK), detail=detail
    )
    _fail(state, change, change.log(event), State.ROLLED_BACK)


def _fail(state: GroupState, change: Change, event: Event, outcome: State) -> None:
    """Record an error or a rollback, and count it in each group that hands out the version."""
    machine, version, rollout = change.machine, event.target, state.rollout
    # Pairs of a group and a goal: the failure counts in that group's rollout of that goal.
    counts_for: list[tuple[GroupState, str]] = []
    if change.origin and version == machine.target:
        counts_for.append((change.origin, machine.granted_for))
    else:
        machine.granted_by = machine.granted_for = ""
    # The machine's present group hands the version out too, even if another group granted it.
    source = state.catalog.source(state.group.channel)
    if rollout and version in (rollout.version, *state.catalog.barriers(source, rollout.version)):
        counted = any(group is state and goal == rollout.version for group, goal in counts_for)
        if not counted:
            counts_for.append((state, rollout.version))
    # A machine with a full disk fails with every release. If it has an error from another release,
    # and has not updated since, its next error says little about this release.
    last_failed = machine.failed_version
    was_error = not _has_rolled_back(machine, last_failed)
    is_unresolved = was_error and above(last_failed, machine.version)
    machine.target = machine.failed_version = version
    machine.failed_at, machine.installed_in = change.now, None
    machine.error_code, machine.error_text = event.error_code, event.detail
    machine.ordered_version = machine.ordered_at = None
    change.enter(outcome)
    change.explain(None)
    for group, goal in counts_for or [(state, version)]:
        _count_failure(
            group, change, goal, event, failed_before=is_unresolved and last_failed != goal
        )


def _apply_version(state: GroupState, change: Change, report: Report, last_seen: float) -> None:
    """Apply a change of the machine's version: a completed update, a rollback, or neither."""
    machine, catalog, version = change.machine, state.catalog, report.version
    previous, previous_since = machine.version, machine.updated_at
    machine.version = version
    # 1.2.3 and 1.2.3+build5 can be two spellings of one version, which is no update.
    is_only_respelled = catalog.runs(previous, version) or catalog.runs(version, previous)
    if not is_only_respelled:
        machine.updated_at = change.now
    record = state.participants.get((previous, machine.id))
    # The rollout of `previous` may still go on, and needs to know how long the machine ran it.
    if record and previous_since is not None and above(version, previous):
        ran_for = max(last_seen - previous_since, 0)
        state.participants[previous, machine.id] = replace(record, ran_for=ran_for)
    _settle_order(state, change, previous)
    if machine.target and catalog.runs(version, machine.target):
        if not catalog.runs(previous, machine.target):
            _complete(change, previous)
        return
    change.log(Event(EventKind.VERSION_CHANGED, detail=f"from {previous} to {version}"))
    abandoned = _abandoned(state, machine, previous)
    # Strake's agent lists its rollbacks. For other clients, a quick return counts as one.
    is_rollback = abandoned in report.failed or (
        not report.channel and _is_quick_return(state, change, previous, previous_since)
    )
    is_clone = machine.shared_at is not None
    if abandoned and is_rollback and not is_clone and not _has_rolled_back(machine, abandoned):
        detail = f"the machine returned from {previous} to {version}"
        _infer_rollback(state, change, abandoned, detail)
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
    if predates_rollout and above(change.machine.version, previous):
        return False
    return change.now - previous_since < _RETURN_IS_ROLLBACK


def _settle_order(state: GroupState, change: Change, previous: str) -> None:
    """End the machine's order if its new version is the ordered one, or is not on the way there.

    This also maintains `left_version`. When a machine on 402.0.0 carries out an order for 400.0.0,
    the field becomes 402.0.0. It is cleared once the machine runs 402.0.0 or a newer version again.
    """
    machine = change.machine
    version, ordered = machine.version, machine.ordered_version
    if not above(machine.left_version, version):
        machine.left_version = ""
    if not ordered:
        return
    is_on_way_up = above(ordered, previous) and above(ordered, version)
    is_on_way_down = above(previous, version) and above(version, ordered)
    if state.catalog.runs(version, ordered):
        newest = max(previous, machine.left_version, key=version_key)
        machine.left_version = newest if above(newest, version) else ""
        machine.ordered_version = machine.ordered_at = None
    elif not (is_on_way_up or is_on_way_down):
        _end_order(change, f"the machine changed to {version} in another way")


def _abandoned(state: GroupState, machine: MachineRecord, previous: str) -> str | None:
    """Return the version that a machine may have rolled back by leaving `previous`, or None.

    That is the version of the group's rollout, if the machine ran it and now needs it again. Or it
    is the version that the machine was last granted, if the machine ran that and now runs an older
    one.
    """
    catalog, rollout = state.catalog, state.rollout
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
    return machine.target if was_granted and above(previous, machine.version) else None


def _complete(change: Change, previous: str) -> None:
    """Record that the machine runs its target. The rollout has a success if that is the goal."""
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
    """Give the machine the state and the reason to wait that follow from its check."""
    machine, wait = change.machine, decision.wait
    if decision.package:
        # A machine that has put off its reboot for too long is held, and frees its slot for others.
        yields = decision.staged and yields_slot(state.group, machine, report, change.now)
        if yields and not wait:
            change.enter(State.HELD)
            change.explain(Wait(Reason.MACHINE, report.wait_reason))
            return
        _grant(state, change, decision, decision.package.version)
        if decision.staged and not wait:
            # Strake's agent repeats its reason in every check. Other clients report a deferral only
            # once, as an event, so for them the state has to last.
            is_still_deferred = machine.state is State.DEFERRED and not report.channel
            defers_reboot = report.wait_reason or is_still_deferred
            change.enter(State.DEFERRED if defers_reboot else State.INSTALLED)
            if defers_reboot:
                wait = Wait(Reason.MACHINE, report.wait_reason or machine.reason_text)
    elif wait:
        change.enter(_waiting_state(state, machine, wait, staged=decision.staged))
    if wait and wait.reason not in (machine.reason, Reason.UP_TO_DATE):
        change.log(Event(EventKind.WAITING, detail=wait.text))
    change.explain(wait)


def _grant(state: GroupState, change: Change, decision: Decision, version: str) -> None:
    """Grant a version, or renew its grant, and count that in the stage and the group's limits.

    Each check during an update renews the grant. The download is counted at the first grant. The
    reboot is counted at the first decision without a wait, which sets `cleared`. A decision with
    both a package and a wait means "install, but do not reboot".
    """
    machine = change.machine
    is_renewal = machine.target == version and (machine.state in BUSY or decision.staged)
    if rollout := state.rollout_of(decision.goal):
        record = state.participants.get((decision.goal, machine.id))
        rollout = stages.take_place(rollout, machine, record)
        # If the version is a barrier that no earlier rollout has brought to all machines of this
        # kind, the machine may become the one that tests the barrier for the others.
        if version != decision.goal and not state.is_proven(version, machine):
            rollout = stages.try_barrier(rollout, machine, version)
        state.put(rollout)

    def take_part(record: Participant) -> Participant:
        return replace(tally.heard_from(record), member=True)

    _count(state, change, decision.goal, take_part)
    machine.granted_by, machine.granted_for = state.group.id, decision.goal
    if decision.staged and machine.installed_in is None:
        machine.installed_in = machine.boot_id
    if not is_renewal:
        machine.target, machine.cleared = version, False
        machine.installed_in = machine.boot_id if decision.staged else None
        if not decision.staged:
            state.usage.downloads += 1
        change.log(Event(EventKind.GRANTED, target=version))
        change.enter(State.GRANTED)
    if decision.wait is None:
        if is_renewal and (not machine.cleared or machine.state not in BUSY):
            change.log(Event(EventKind.REBOOT_ALLOWED, target=version))
        if not machine.cleared:
            state.usage.reboots += 1
        machine.cleared = True
    elif decision.staged:
        change.enter(State.HELD)


def _waiting_state(state: GroupState, machine: MachineRecord, wait: Wait, *, staged: bool) -> State:
    """Return the state of a machine that gets no package. A recent outcome stays visible."""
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
    """Count a failure in the rollout of `goal`, and raise an alarm if it is a new or worse one.

    A record's `strike` is the machine's worst failure since the rollout's last reset.
    `failed_before` says that the machine has not updated since an error with another release.
    """
    record, rollout = state.participants.get((goal, change.machine.id)), state.rollout_of(goal)
    old_strike = tally.in_this_round(record, rollout).strike if record else ""
    # A stage admits only so many machines, and one that retries after an error takes such a place.
    # If it fails again, its place becomes free for another machine.
    if rollout and event.kind is EventKind.FAILED and record and record.failure == State.FAILED:
        state.put(stages.end_retry(rollout, change.machine))
    rolled_back = event.target if event.kind is EventKind.ROLLED_BACK else ""
    fail = partial(tally.failed, event=event, failed_before=failed_before)
    _count(state, change, goal, fail, rolled_back)
    new_strike = state.participants[goal, change.machine.id].strike
    if new_strike != old_strike and event not in change.alarms:
        change.alarms.append(event)


def _count(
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
    group, machine_id, now = state.group, change.machine.id, change.now
    rollout, old = state.rollout_of(goal), state.participants.get((goal, machine_id))
    variant = architecture.counted_as(change.machine.variant)
    record = old or Participant(group.app_id, group.id, goal, machine_id, variant=variant)
    new = update(tally.in_this_round(record, rollout))
    has_rolled_back_barrier = rolled_back not in ("", goal)
    # An unchanged record needs no recount, unless a barrier has to be noted as failed.
    if new == old and not has_rolled_back_barrier:
        return
    # A repeated error does not renew the record's time, whatever its text.
    is_new_outcome = (
        old is None or rolled_back or (old.succeeded, old.strike) != (new.succeeded, new.strike)
    )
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

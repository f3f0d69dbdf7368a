"""Apply the decision of an update check. A decision with a package grants the update."""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import (
    BUSY,
    Event,
    EventKind,
    MachineRecord,
    Participant,
    Reason,
    Report,
    State,
)
from services.update_server.policy import barrier_trials, outcomes, stages, tally
from services.update_server.policy.change import Change
from services.update_server.policy.decision import Decision
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.pacing import yields_slot
from services.update_server.policy.waits import Wait

_AFTER_FAILURE = {Reason.FAILED: State.FAILED, Reason.ROLLED_BACK: State.ROLLED_BACK}


def apply_decision(state: GroupState, change: Change, decision: Decision, report: Report) -> None:
    """Give the machine the state and the reason to wait that follow from its check."""
    machine = change.machine
    wait = decision.wait
    if decision.package:
        # A machine that has put off its reboot for too long is held, and frees its slot for others.
        frees_slot = decision.staged and yields_slot(state.group, machine, report, change.now)
        if frees_slot and not wait:
            change.enter(State.HELD)
            change.explain(Wait(Reason.MACHINE, report.wait_reason))
            return
        _grant(state, change, decision, decision.package.version)
        if decision.staged and not wait:
            wait = _enter_installed_or_deferred(change, report) or wait
    elif wait:
        change.enter(_waiting_state(state, machine, wait, staged=decision.staged))
    if wait and wait.reason not in (machine.reason, Reason.UP_TO_DATE):
        change.log(Event(EventKind.WAITING, detail=wait.text))
    change.explain(wait)


def _enter_installed_or_deferred(change: Change, report: Report) -> Wait | None:
    """Note that a machine may reboot. Return its reason to wait, if it puts that off."""
    machine = change.machine
    # Strake's agent repeats its reason in every check. Other clients report a deferral only
    # once, as an event, so for them the state has to last.
    is_still_deferred = machine.state is State.DEFERRED and not report.is_from_agent
    defers_reboot = report.wait_reason or is_still_deferred
    change.enter(State.DEFERRED if defers_reboot else State.INSTALLED)
    if defers_reboot:
        return Wait(Reason.MACHINE, report.wait_reason or machine.reason_text)
    return None


def _grant(state: GroupState, change: Change, decision: Decision, version: str) -> None:
    """Grant a version, or renew its grant, and count that in the stage and the group's limits.

    Each check during an update renews the grant. The download is counted at the first grant. The
    reboot is counted at the first decision without a wait, which sets `cleared`. A decision with
    both a package and a wait means "install, but do not reboot".
    """
    machine = change.machine
    is_renewal = machine.target == version and (machine.state in BUSY or decision.staged)
    _join_rollout(state, change, decision.goal, version)
    machine.granted_by = state.group.id
    machine.granted_for = decision.goal
    if decision.staged and machine.installed_in is None:
        machine.installed_in = machine.boot_id
    if not is_renewal:
        machine.target = version
        machine.cleared = False
        machine.installed_in = machine.boot_id if decision.staged else None
        if not decision.staged:
            state.usage.downloads += 1
        change.log(Event(EventKind.GRANTED, target=version))
        change.enter(State.GRANTED)
    if decision.wait is None:
        _allow_reboot(state, change, version, is_renewal=is_renewal)
    elif decision.staged:
        change.enter(State.HELD)


def _allow_reboot(state: GroupState, change: Change, version: str, *, is_renewal: bool) -> None:
    machine = change.machine
    was_kept_from_reboot = not machine.cleared or machine.state not in BUSY
    if is_renewal and was_kept_from_reboot:
        change.log(Event(EventKind.REBOOT_ALLOWED, target=version))
    if not machine.cleared:
        state.usage.reboots += 1
    machine.cleared = True


def _join_rollout(state: GroupState, change: Change, goal: str, version: str) -> None:
    """Count a machine in the rollout of `goal`. It is granted `version`, which may be a barrier."""
    machine = change.machine
    if rollout := state.rollout_of(goal):
        record = state.participants.get((goal, machine.id))
        rollout = stages.take_place(rollout, machine, record)
        # If the version is a barrier that no earlier rollout has brought to all machines of this
        # kind, the machine may become the one that tests the barrier for the others.
        if version != goal and not state.is_proven(version, machine):
            rollout = barrier_trials.add_tester(rollout, machine, version)
        state.put(rollout)

    def take_part(record: Participant) -> Participant:
        return replace(tally.heard_from(record), member=True)

    outcomes.count(state, change, goal, take_part)


def _waiting_state(state: GroupState, machine: MachineRecord, wait: Wait, *, staged: bool) -> State:
    """Return the state of a machine that gets no package. A recent outcome stays visible.

    The machine stays `COMPLETE` until the group rolls out another version that it waits for. It
    keeps a failure while it waits for the rollout of the version that failed.
    """
    if wait.reason in _AFTER_FAILURE:
        return _AFTER_FAILURE[wait.reason]
    rollout_version = state.rollout.version if state.rollout else None
    if machine.state is State.COMPLETE and rollout_version in (None, machine.version):
        return State.COMPLETE
    if wait.reason is Reason.UP_TO_DATE:
        return State.COMPLETE if machine.state is State.COMPLETE else State.IDLE
    if machine.state in _AFTER_FAILURE.values() and machine.target == rollout_version:
        return machine.state
    return State.HELD if staged else State.WAITING

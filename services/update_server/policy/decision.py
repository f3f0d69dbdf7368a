"""Decide the answer to a machine's update check.

`decide` asks three questions in turn. The first "no" is the reason for which the machine waits.

1. Which version is meant for the machine? Its owner's pin comes first, then an operator's *order*
   for this one machine, and then the version of its group's rollout.
2. May it have that version? The version must be signed and not halted, must not have failed on the
   machine, and the rollout's current stage must include the machine. If an *update barrier* is in
   between, a release that cannot be skipped, the machine gets that first.
3. May it have the version now? The group's time windows and limits decide. A machine that is
   updating holds one of the *slots* that those limits allow.

An order skips the stage, earlier failures, and the third question.

A machine that fails the second question is tried with the group's earlier rollouts. For example,
402.0.0 has reached 10 % of a group, and 401.0.0 had reached all of it. A machine on 400.0.0 that is
outside the 10 % gets 401.0.0.

Nothing is changed here, so `decide` also serves to explain why a machine would wait. Throughout,
`wanted` is the version meant for the machine, `step` is the next one to install on the way there,
and `source` is the repository's channel that must have signed both.

Only Strake's agent sends `report.channel`, so that field tells it from other Omaha clients. A
version is *staged* on a machine that has installed it and has not booted it yet. A *variant* is a
flavor of x86-64, or another architecture. A version is *halted* in a group after its rollout was
stopped or cancelled. A *soak time* is how long updated machines must run a version before its
rollout widens. `above(a, b)` says that version a is newer than b.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from services.lib.omaha import ErrorCode
from services.update_server.model import (
    BUSY,
    Group,
    MachineRecord,
    Package,
    Participant,
    Reason,
    Report,
    Rollout,
    RolloutState,
    State,
    version_key,
)
from services.update_server.model.files import ServedFiles
from services.update_server.model.settings import DEFAULT_INTERVAL
from services.update_server.policy import architecture, halts, limits, rollouts, shares, stages
from services.update_server.policy.catalog import Catalog, above
from services.update_server.policy.limits import Usage
from services.update_server.policy.waits import Wait, moment

_QUEUED_INTERVAL = 5 * 60
QUEUED = limits.REASONS | {Reason.REBOOT_HELD}
"""The reasons of a machine that waits for others, or for an operator to allow its reboot."""
_PACED = QUEUED | {Reason.WINDOW}
"""The reasons of a machine that may have a version, but not yet."""
_SLOT_KEPT_FOR = 12 * 3600
"""How long a machine that puts off its reboot keeps its slot."""
_STAGED = frozenset({State.INSTALLED, State.DEFERRED, State.HELD})
_AT_REST = {
    RolloutState.PENDING: (Reason.APPROVAL, "waits for approval"),
    RolloutState.PAUSED: (Reason.PAUSED, "is paused"),
    RolloutState.STOPPED: (Reason.STOPPED, "has stopped: {note}"),
    RolloutState.CANCELLED: (Reason.CANCELLED, "was cancelled"),
}


@dataclass(slots=True)
class GroupState:
    """Everything about a group that a decision, or the count of its outcome, depends on.

    Attributes:
        earlier: the latest rollout of each other version, by version. Only the rollouts that matter
            for the machines being decided are loaded.
        participants: those machines' records, by the rollout's version and the machine's ID.
        steady_since: when the server's clock last jumped. The time for which a machine has tested
            a barrier counts only from then.
    """

    catalog: Catalog
    group: Group
    rollout: Rollout | None = None
    usage: Usage = field(default_factory=Usage)
    files: ServedFiles = field(default_factory=ServedFiles)
    earlier: dict[str, Rollout] = field(default_factory=dict)
    participants: dict[tuple[str, str], Participant] = field(default_factory=dict)
    steady_since: float = 0.0

    def rollout_of(self, version: str) -> Rollout | None:
        """Return the group's latest rollout of a version."""
        is_current = self.rollout is not None and self.rollout.version == version
        return self.rollout if is_current else self.earlier.get(version)

    def put(self, rollout: Rollout) -> None:
        """Replace the group's latest rollout of a version with its new state."""
        if self.rollout is not None and self.rollout.version == rollout.version:
            self.rollout = rollout
        else:
            self.earlier[rollout.version] = rollout

    def may_widen(self, rollout: Rollout) -> bool:
        """Return whether a rollout may go on through its stages.

        The current rollout may do so while it is running or finished. A rollout that a newer one
        has replaced may do so if neither of the two is paused, and its version is still in
        `group.earlier`. That field lists the replaced rollouts that go on, oldest first.
        """
        if self.rollout is None or rollout.version == self.rollout.version:
            return rollout.state in rollouts.SERVING
        is_paused = rollout.was_paused or rollouts.is_paused(self.rollout)
        return rollout.version in self.group.earlier and not is_paused

    def is_proven(self, version: str, machine: MachineRecord) -> bool:
        """Return whether an earlier rollout has reached all machines of a machine's variant."""
        rollout = self.earlier.get(version) if version in self.group.earlier else None
        return rollout is not None and stages.of_machine(rollout, machine).percent >= 100


class Decision(NamedTuple):
    """A package to install, a reason to wait, or both, which means "install, but do not reboot".

    Attributes:
        staged: whether the machine has installed the package already.
        order: a token for the operator's order or retry on which the package is given, such as
            `order-1798459200.0`. It is empty for an ordinary update.
        goal: the version that the machine is on its way to. The package may be a barrier before it.
    """

    package: Package | None = None
    wait: Wait | None = None
    staged: bool = False
    order: str = ""
    goal: str = ""


def decide(state: GroupState, machine: MachineRecord, report: Report, now: float) -> Decision:
    """Decide an update check. `state.usage` must not count this machine as busy."""
    if report.pin:
        return _decide_pinned(state, machine, report, now)
    if machine.ordered_version:
        return _decide_version(state, machine, report, machine.ordered_version, now)
    wanted = _rollout_version(state, machine, now)
    if isinstance(wanted, Wait):
        newest = Decision(wait=wanted)
    else:
        newest = _decide_version(state, machine, report, wanted, now)
        # A machine that had an error, and will try again at a known time, gets no older version.
        will_retry = newest.wait and newest.wait.reason is Reason.FAILED and newest.wait.until
        if will_retry or _may_have(state, machine, wanted, newest):
            return newest
    for version in fallbacks(state, machine.version):
        if above(version, machine.version) and not _goes_on(state, machine, version):
            continue
        decision = _decide_version(state, machine, report, version, now)
        if _may_have(state, machine, version, decision):
            return decision
    return newest


def _goes_on(state: GroupState, machine: MachineRecord, version: str) -> bool:
    """Return whether the replaced rollout of a version still gives that version to a machine.

    It does if it has reached 100 % of the machine's variant. Below that, it must still be free to
    widen, and somebody must have tried the version: either this machine was granted it before, or
    another machine has updated, or the rollout has left its first stage.
    """
    if state.is_proven(version, machine):
        return True
    rollout = state.earlier.get(version)
    if rollout is None or not state.may_widen(rollout):
        return False
    # No further machine should be the first to try a release that is out of date.
    has_widened = rollout.cleared is not None
    is_tried = rollout.succeeded > 0 or has_widened
    return is_tried or (version, machine.id) in state.participants


def fallbacks(state: GroupState, running: str) -> list[str]:
    """Return the versions for a machine that cannot have the rollout's, the best one first."""
    group, rollout = state.group, state.rollout
    if rollout is None:
        return []
    found = [v for v in group.earlier[::-1] if above(v, running) and above(rollout.version, v)]
    # Suppose that the group was downgraded from 402.0.0 to 401.0.0 while this machine was off. If
    # that downgrade reached 100 % (`recalled`), the machine is still sent to 401.0.0.
    if (halt := group.halts.get(running)) and halt.recalled:
        found.append(halt.back_to)
    return found


def _may_have(state: GroupState, machine: MachineRecord, version: str, decision: Decision) -> bool:
    """Return whether a version fits a machine, which gets it now or when the limits allow."""
    if decision.wait and decision.wait.reason not in _PACED:
        return False
    source = state.catalog.source(state.group.channel)
    return architecture.has_build(state.catalog, source, version, machine.variant)


def _decide_pinned(
    state: GroupState, machine: MachineRecord, report: Report, now: float
) -> Decision:
    """Decide for a machine whose owner has pinned it to a version.

    The pinned version is first decided like any other, unless an operator has ordered a different
    one. For most clients, that is the answer.

    Strake's agent differs: it installs its pinned version from the repository by itself, and obeys
    only a halt. For example, it does not wait for the group's window, so that reason would be
    untrue. If the decision for such an agent is a wait, the wait is therefore chosen again:

    - If the pinned version or its next barrier is halted, the machine is told of the halt.
    - If the machine cannot install the version at all, the first reason stays. The version may lack
      its architecture, need an unusable barrier (`FLOOR`), or have been rolled back on it.
    - Otherwise the reason is `PINNED`.
    """
    pin, catalog = report.pin, state.catalog
    pinned = Wait(Reason.PINNED, f"the machine is pinned to {pin}")
    if catalog.runs(machine.version, pin):
        return Decision(wait=pinned)
    decision = Decision(wait=pinned)
    if machine.ordered_version in (None, pin):
        decision = _decide_version(state, machine, report, pin, now)
    if decision.wait is None or not report.channel or catalog.refusal(report.channel, pin):
        return decision
    # From here on, the client is Strake's agent, and can get the version from the repository.
    if report.staged == pin:
        return Decision(wait=Wait(Reason.PINNED, f"the machine's owner has installed {pin}"))
    step = catalog.next_step(report.channel, machine.version, pin)
    if halt := halts.wait(state.group, pin, pin if isinstance(step, Wait) else step):
        return Decision(wait=halt)
    if decision.wait.reason in (Reason.ARCHITECTURE, Reason.FLOOR, Reason.ROLLED_BACK):
        return decision
    return Decision(wait=Wait(Reason.PINNED, f"{pinned.text}, and installs it by itself"))


def _decide_version(
    state: GroupState, machine: MachineRecord, report: Report, wanted: str, now: float
) -> Decision:
    """Decide whether a machine may have `wanted`, and may have it now (questions 2 and 3)."""
    source = report.channel or state.catalog.source(state.group.channel)
    package = _next_package(state, machine, report, source, wanted)
    if isinstance(package, Wait):
        return Decision(wait=package)
    version = package.version
    staged = _is_staged(machine, report, version)
    no_files = _files_wait(state, machine, source, version, staged=staged)
    rollout = state.rollout if state.rollout and state.rollout.version == wanted else None
    if machine.ordered_version:
        # An order overrides the pauses and stops that came before it, but not later ones.
        ordered_at = machine.ordered_at or 0.0
        wait = _halt(state.group, rollout, wanted, version, since=ordered_at) or no_files
        order = f"order-{machine.ordered_at}"
        return Decision(None if wait else package, wait, staged, order, wanted)

    retry_before = rollout.retry_before if rollout else 0.0
    if refusal := (
        _exclusion(state.group, machine, report, wanted)
        or _failure_wait(state.group, machine, report, version, retry_before, now)
        or _earlier_rollback(machine, state.participants.get((wanted, machine.id)), retry_before)
        or _halt(state.group, rollout, wanted, version)
        or _later_barrier_halt(state, source, wanted, version)
        or _turn_wait(state, rollout, machine, report, wanted, version, now)
        or no_files
    ):
        return Decision(wait=refusal, staged=staged)
    may_install, wait = _pace(state, machine, report, version, now)
    order = f"retry-{retry_before}" if version in report.failed else ""
    return Decision(package if may_install else None, wait, staged, order, wanted)


def _next_package(
    state: GroupState, machine: MachineRecord, report: Report, source: str, wanted: str
) -> Package | Wait:
    """Return the package of a version or of its barrier, or why the machine can have neither."""
    catalog = state.catalog
    machine_architecture = architecture.named(machine.board, report.architecture)
    version = _unusable(state, source, wanted) or catalog.next_step(source, machine.version, wanted)
    if isinstance(version, Wait):
        return version
    # The machine does not start if a barrier further on lacks its architecture.
    later = [barrier for barrier in catalog.barriers(source, wanted) if above(barrier, version)]
    for step in (version, *later):
        if lacking := architecture.wait(catalog, source, step, machine_architecture):
            return lacking
    return architecture.package(catalog, source, version, machine_architecture, machine.board)


def _turn_wait(
    state: GroupState,
    rollout: Rollout | None,
    machine: MachineRecord,
    report: Report,
    wanted: str,
    step: str,
    now: float,
) -> Wait | None:
    """Return why it is not a machine's turn yet, or None if it is.

    `rollout` is the group's current rollout if that has the version `wanted`. It is None in two
    cases. If the machine is pinned to another version, it has no turn to wait for. If the machine
    falls back to an earlier release, it waits for its turn in that release's replaced rollout.
    """
    if rollout is None and report.pin:
        return None
    if rollout is None and above(wanted, machine.version):
        rollout = state.earlier.get(wanted)
    source = report.channel or state.catalog.source(state.group.channel)
    wait = _share_wait(state, rollout, machine, source, wanted, step)
    return wait if wait or not rollout else _evidence_wait(state, rollout, machine, step, now)


def yields_slot(group: Group, machine: MachineRecord, report: Report, now: float) -> bool:
    """Return whether a machine has put off its reboot for so long that others get its slot.

    With `max_concurrent=1`, one machine that never reboots would block the group. After twelve
    hours in the state `DEFERRED`, it therefore loses its slot. It becomes `HELD` with the reason
    `MACHINE`, and stays so while it reports a `wait_reason` of its own. This is safe only with
    Strake's agent, which asks the server again before it reboots.
    """
    policy = group.policy
    has_slots = policy.max_concurrent or policy.max_per_zone or policy.max_zones
    if not (has_slots and report.channel and report.wait_reason):
        return False
    if machine.state is State.HELD:
        return machine.reason == Reason.MACHINE
    return machine.state is State.DEFERRED and now - machine.changed_at >= _SLOT_KEPT_FOR


def poll_interval(group: Group, machine: MachineRecord, decision: Decision, now: float) -> int:
    """Return the seconds until a machine's next check, or 0 to leave that to the machine."""
    chosen = machine.interval or group.policy.interval
    seconds: float = chosen or DEFAULT_INTERVAL
    if machine.state in BUSY:
        # A machine that is updating checks three times before it would count as silent.
        seconds = min(seconds, group.policy.silence_timeout / 3)
    if decision.wait and decision.wait.reason in QUEUED:
        seconds = min(seconds, _QUEUED_INTERVAL)
    if decision.wait and decision.wait.until:
        # The wait has a known end, such as the opening of a window. Machines come back within half
        # a minute of that, spread by a hash of their IDs, so that no window is too short for them.
        seconds = min(seconds, decision.wait.until - now + 1 + shares.place(machine.id, "") % 30)
    return max(int(seconds), 1) if chosen or seconds < DEFAULT_INTERVAL else 0


def needs(rollout: Rollout, running: str) -> bool:
    """Return whether a rollout would change the version of a machine that runs `running`."""
    running_key, rollout_key = version_key(running), version_key(rollout.version)
    return running_key < rollout_key or (rollout.plan.downgrade and running_key > rollout_key)


def futile_order(state: GroupState, machine: MachineRecord, report: Report) -> str:
    """Return why a machine's order can no longer be carried out, or ""."""
    version, catalog, group = machine.ordered_version or "", state.catalog, state.group
    source = catalog.source(group.channel)
    wait = (
        catalog.refusal(source, version)
        or catalog.refusal(report.channel or source, version)
        or _max_version_wait(group, version)
    )
    if not wait and isinstance(step := catalog.next_step(source, machine.version, version), Wait):
        wait = step
    if not wait:
        own = architecture.named(machine.board, report.architecture)
        wait = architecture.wait(catalog, report.channel or source, version, own)
    # Suppose that a machine was ordered to 402.0.0, and the rollout of 402.0.0 is then paused or
    # halted. While that rollout is the current one, it may resume, so the order only waits. Once
    # the group has moved on to another rollout, the order is futile.
    if not wait and not (state.rollout and state.rollout.version == version):
        ordered_at, replaced = machine.ordered_at or 0.0, state.earlier.get(version)
        wait = halts.wait(group, version, version, ordered_at)
        if replaced and replaced.was_paused and (replaced.halted_at or 0) > ordered_at:
            return f"the rollout of {version} was paused after the order, and then replaced"
    return wait.text if wait else ""


def _rollout_version(state: GroupState, machine: MachineRecord, now: float) -> str | Wait:
    """Return the version of the group's rollout if the machine needs it, or else why not."""
    group, rollout, running = state.group, state.rollout, machine.version
    if rollout and needs(rollout, running):
        return rollout.version
    newest = state.catalog.head(group.channel)
    if newest is None and rollout is None:
        return Wait(Reason.NO_PACKAGE, f"channel {group.channel} has no version")
    if newest is not None and above(newest, running):
        return _max_version_wait(group, newest) or Wait(
            Reason.NO_ROLLOUT, f"{newest} is available, but the group has no rollout of it"
        )
    if rollout and above(running, rollout.version):
        return Wait(Reason.UP_TO_DATE, f"{running} is newer than the group's {rollout.version}")
    return Wait(Reason.UP_TO_DATE, f"{running} is up to date", _end_of_soak(rollout, machine, now))


def _end_of_soak(rollout: Rollout | None, machine: MachineRecord, now: float) -> float | None:
    """Return when an updated machine should check again, or None if that does not matter.

    A stage passes only when its machines are heard from after the soak time. A machine that updated
    at 10:00, with a soak of an hour, is therefore asked back at 11:00, but never sooner than five
    minutes from now.
    """
    if rollout is None or rollout.state not in rollouts.SERVING:
        return None
    end = stages.end_of_soak(rollout, machine)
    return max(end, now + _QUEUED_INTERVAL) if end and end > now else None


def _evidence_wait(
    state: GroupState, rollout: Rollout, machine: MachineRecord, step: str, now: float
) -> Wait | None:
    """Return what a machine still waits for although its stage includes it, or None.

    There are three such waits:

    - Too many updates of its variant have failed, and the rollout is on hold for that variant.
    - `step` is a barrier, which another machine has to test first.
    - The machine is itself still testing the release that it runs.
    """
    record = state.participants.get((rollout.version, machine.id))
    if wait := stages.hold_wait(rollout, machine, record):
        return wait
    if step != rollout.version and not state.is_proven(step, machine):
        return stages.barrier_wait(rollout, machine, step)
    # The machine may have taken 401.0.0 in an early stage just before 402.0.0 appeared. It then
    # finishes the soak time of 401.0.0 first. Otherwise, if releases came faster than a stage
    # soaks, no rollout would ever get past its first stage.
    tested = state.earlier.get(machine.version)
    if tested and state.may_widen(tested) and stages.of_machine(rollout, machine).percent < 100:
        source = state.catalog.source(state.group.channel)
        end = stages.end_of_soak(tested, machine)
        if end and now < end and not _unusable(state, source, tested.version):
            text = f"the machine tests {tested.version} until {moment(end)}"
            return Wait(Reason.STAGE, text, end)
    return None


def _unusable(state: GroupState, source: str, version: str) -> Wait | None:
    """Return why no machine of the group can have a version, or None."""
    catalog = state.catalog
    if state.files.moved and catalog.application.signed:
        return Wait(Reason.REPOSITORY, state.files.outage)
    if problem := catalog.application.problem:
        return Wait(Reason.REPOSITORY, f"the release repository cannot be used: {problem}")
    return (
        catalog.refusal(catalog.source(state.group.channel), version)
        or catalog.refusal(source, version)
        or _max_version_wait(state.group, version)
    )


def _max_version_wait(group: Group, version: str) -> Wait | None:
    highest = group.policy.max_version
    if not above(version, highest):
        return None
    return Wait(Reason.MAX_VERSION, f"{version} is above the group's highest version, {highest}")


def _is_staged(machine: MachineRecord, report: Report, version: str) -> bool:
    # Strake's agent reports what it has staged. For other clients, the server infers that from the
    # state that their events have led to.
    if report.staged or report.channel:
        return report.staged == version
    return machine.state in _STAGED and machine.target == version


def _exclusion(group: Group, machine: MachineRecord, report: Report, version: str) -> Wait | None:
    """Return the operator's choice that keeps a version from one machine, or None."""
    if machine.oem in group.policy.oem_blacklist:
        return Wait(Reason.OEM, f"the group gives no updates to machines of the OEM {machine.oem}")
    # A machine that was ordered back from 402.0.0 to 400.0.0 gets neither 401.0.0 nor 402.0.0 from
    # a rollout. It does get 403.0.0, a downgrade, or a version that its owner has pinned.
    left = machine.left_version
    if report.pin or not left:
        return None
    leads_back_up = not above(version, left) and above(version, machine.version)
    if not leads_back_up:
        return None
    text = f"an operator ordered it back from {left}, so it waits for a newer release or an order"
    return Wait(Reason.PINNED, text)


def _failure_wait(
    group: Group,
    machine: MachineRecord,
    report: Report,
    version: str,
    retry_before: float,
    now: float,
) -> Wait | None:
    """Return the wait after a version's error or rollback on this machine, or None.

    After an error, the machine tries again when the group's `retry_after` has passed. After a
    rollback, it does not try again by itself. `retry_before` is the time of the last `rollout reset
    --retry`, or 0. That command allows another attempt after any failure before it.
    """
    recorded = machine.failed_version == version
    if retry_before > (machine.failed_at if recorded else 0):
        return None
    if version in report.failed or (recorded and machine.error_code == ErrorCode.ROLLBACK):
        return Wait(Reason.ROLLED_BACK, f"{version} was rolled back on this machine")
    if not recorded:
        return None
    failed = f"the update to {version} failed on this machine"
    if group.policy.retry_after is None:
        return Wait(Reason.FAILED, f"{failed}, and only an operator can retry it")
    again = machine.failed_at + group.policy.retry_after
    if now < again:
        return Wait(Reason.FAILED, f"{failed}, and is tried again after {moment(again)}", again)
    return None


def _earlier_rollback(
    machine: MachineRecord, record: Participant | None, retry_before: float
) -> Wait | None:
    """Return a wait if the machine rolled a version back, and has been granted another since.

    The machine's own row remembers only its latest failure, and forgets that after a successful
    update. Suppose that it rolled back 402.0.0, and then updated to 401.0.0. Only `record`, its
    outcome in the rollout of 402.0.0, still has the rollback, and keeps it from getting 402.0.0
    again. A `rollout reset --retry` after the rollback ends the wait.
    """
    if record is None or record.succeeded or record.failure != State.ROLLED_BACK:
        return None
    was_granted_another = machine.granted_for not in ("", record.version)
    if not was_granted_another or retry_before > record.changed_at:
        return None
    return Wait(Reason.ROLLED_BACK, f"{record.version} was rolled back on this machine")


def _halt(
    group: Group, rollout: Rollout | None, wanted: str, step: str, since: float | None = None
) -> Wait | None:
    """Return the pause, stop or cancellation that keeps a version from the group, or None.

    A rollout that awaits approval causes a wait too. `since` is the time of an operator's order:
    whatever was paused or halted before that time is ignored.
    """
    if group.paused_at is not None and (since is None or group.paused_at > since):
        return Wait(Reason.PAUSED, f"updates are paused for group {group.id}")
    if (
        rollout
        and rollout.state in _AT_REST
        and (since is None or (rollout.halted_at or 0) > since)
    ):
        reason, text = _AT_REST[rollout.state]
        return Wait(reason, f"the rollout of {wanted} {text.format(note=rollout.note)}")
    return halts.wait(group, wanted, step, since)


def _later_barrier_halt(state: GroupState, source: str, wanted: str, step: str) -> Wait | None:
    """Return the halt of a barrier between `step` and `wanted`, or None.

    If the way to 404.0.0 leads through 402.0.0 and 403.0.0, and 403.0.0 is halted, the machine does
    not get 402.0.0 either.
    """
    for barrier in state.catalog.barriers(source, wanted):
        if above(barrier, step) and (wait := halts.wait(state.group, wanted, barrier)):
            return wait
    return None


def _share_wait(
    state: GroupState,
    rollout: Rollout | None,
    machine: MachineRecord,
    source: str,
    version: str,
    step: str,
) -> Wait | None:
    """Return the wait for the smallest percentage that leaves a machine out, or None.

    Three percentages limit who gets a version: that of the rollout's stage, the group's own, and
    the one that is signed in the repository. A hash of the machine's ID and of a `cohort`, which is
    usually the version itself, decides whether a percentage includes the machine.
    """
    group_percent = state.group.policy.percent
    excluding = []
    record = state.participants.get((version, machine.id))
    if rollout and not stages.admits(rollout, machine, record):
        percent = stages.of_machine(rollout, machine).percent
        # The rollout is in its last stage, but this machine's variant is still in an earlier one.
        if percent < rollout.percent and rollouts.is_last_stage(rollout):
            variant = architecture.counted_as(machine.variant)
            return Wait(Reason.UNPROVEN, f"other {variant} machines try {version} first")
        excluding.append((percent, Reason.STAGE, f"the rollout of {version} has reached"))
    if not shares.includes(group_percent, machine.id, state.catalog.cohort(source, version)):
        excluding.append((group_percent, Reason.PERCENT, f"the group limits {version} to"))
    for needed in dict.fromkeys((version, step)):
        signed = state.catalog.offer(source, needed).percent
        if not shares.includes(signed, machine.id, state.catalog.cohort(source, needed)):
            excluding.append((signed, Reason.SIGNED_PERCENT, f"{needed} is signed for"))
    if not excluding:
        return None
    percent, reason, subject = min(excluding, key=lambda share: share[0])
    if reason is Reason.STAGE and not percent:
        return Wait(reason, f"{subject} only its canaries, which do not include this machine")
    return Wait(reason, f"{subject} {percent:g}% of machines, which do not include this one")


def _files_wait(
    state: GroupState, machine: MachineRecord, source: str, version: str, *, staged: bool
) -> Wait | None:
    """Return a wait if this replica cannot serve the files that the machine would download."""
    if not state.catalog.application.signed:
        return None
    # An update that is under way is not refused: another replica may have served its files, and a
    # refusal would cancel it.
    under_way = staged or (machine.target == version and machine.state in BUSY)
    # A machine whose flavor the release lacks may switch to the default one.
    is_built = architecture.has_build(state.catalog, source, version, machine.variant)
    variant = architecture.counted_as(machine.variant if is_built else "")
    if under_way or state.files.has(source, version, variant):
        return None
    text = f"the update server cannot serve the {variant} files of {version} now"
    return Wait(Reason.REPOSITORY, state.files.outage or text)


def _pace(
    state: GroupState, machine: MachineRecord, report: Report, version: str, now: float
) -> tuple[bool, Wait | None]:
    """Return whether a machine may have the package now, and what it waits for.

    (True, None)    it may install the package and reboot
    (True, wait)    it may install the package, but must not reboot yet
    (False, wait)   it must not download the package yet

    The limit per period applies to downloads and to reboots separately. A machine that already has
    a slot, or whose reboot has been counted, does not wait for the same limit again.
    """
    policy, usage = state.group.policy, state.usage
    is_granted, staged = machine.target == version, _is_staged(machine, report, version)
    has_slot = is_granted and machine.state in BUSY
    # `machine.cleared` says that the server has allowed its reboot, and has counted that reboot.
    is_reboot_counted = is_granted and machine.cleared and (has_slot or staged)
    window_wait = limits.window_wait(policy, now)
    hold = window_wait
    if policy.hold_reboots:
        hold = Wait(Reason.REBOOT_HELD, "the group holds all reboots until an operator allows them")
    needs_no_slot = has_slot or (staged and yields_slot(state.group, machine, report, now))
    slot_wait = None if needs_no_slot else limits.slot_wait(policy, usage, machine.zone)
    reboot_wait = None if is_reboot_counted else limits.period_wait(policy, usage.reboots)
    if staged or has_slot:
        return True, hold or slot_wait or reboot_wait
    if window_wait and not policy.download_early:
        return False, window_wait
    download_wait = slot_wait or limits.period_wait(policy, usage.downloads)
    return not download_wait, download_wait or hold or reboot_wait

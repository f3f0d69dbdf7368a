"""The reasons for which a machine may not have a version, even if its turn has come.

A `Wait` is such a reason. An *order* is an operator's instruction that one machine get a version. A
*barrier* is a release that a machine must install on its way to later ones. `source` is the
release repository's channel that must have signed the version.
"""

from __future__ import annotations

from services.lib.omaha import ErrorCode
from services.update_server.model import (
    BUSY,
    Group,
    MachineRecord,
    Participant,
    Reason,
    Report,
    Rollout,
    RolloutState,
    State,
)
from services.update_server.policy import architecture, halts
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.waits import Wait, moment

_AT_REST = {
    RolloutState.PENDING: (Reason.APPROVAL, "waits for approval"),
    RolloutState.PAUSED: (Reason.PAUSED, "is paused"),
    RolloutState.STOPPED: (Reason.STOPPED, "has stopped: {note}"),
    RolloutState.CANCELLED: (Reason.CANCELLED, "was cancelled"),
}


def unusable(state: GroupState, source: str, version: str) -> Wait | None:
    """Return why no machine of the group can have a version, or None."""
    catalog = state.catalog
    if state.files.moved and catalog.application.signed:
        return Wait(Reason.REPOSITORY, state.files.outage)
    if problem := catalog.application.problem:
        return Wait(Reason.REPOSITORY, f"the release repository cannot be used: {problem}")
    return (
        catalog.refusal(catalog.source(state.group.channel), version)
        or catalog.refusal(source, version)
        or max_version_wait(state.group, version)
    )


def max_version_wait(group: Group, version: str) -> Wait | None:
    highest = group.policy.max_version
    if not is_newer(version, highest):
        return None
    return Wait(Reason.MAX_VERSION, f"{version} is above the group's highest version, {highest}")


def exclusion(group: Group, machine: MachineRecord, report: Report, version: str) -> Wait | None:
    """Return the operator's choice that keeps a version from one machine, or None."""
    if machine.oem in group.policy.oem_blacklist:
        return Wait(Reason.OEM, f"the group gives no updates to machines of the OEM {machine.oem}")
    # A machine that was ordered back from 402.0.0 to 400.0.0 gets neither 401.0.0 nor 402.0.0 from
    # a rollout. It does get 403.0.0, a downgrade, or a version that its owner has pinned.
    left = machine.left_version
    if report.pin or not left:
        return None
    leads_back_up = not is_newer(version, left) and is_newer(version, machine.version)
    if not leads_back_up:
        return None
    text = f"an operator ordered it back from {left}, so it waits for a newer release or an order"
    return Wait(Reason.PINNED, text)


def failure_wait(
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
    is_last_failure = machine.failed_version == version
    failed_at = machine.failed_at if is_last_failure else 0
    if retry_before > failed_at:
        return None
    if version in report.failed or (is_last_failure and machine.error_code == ErrorCode.ROLLBACK):
        return Wait(Reason.ROLLED_BACK, f"{version} was rolled back on this machine")
    if not is_last_failure:
        return None
    failed = f"the update to {version} failed on this machine"
    if group.policy.retry_after is None:
        return Wait(Reason.FAILED, f"{failed}, and only an operator can retry it")
    retry_at = machine.failed_at + group.policy.retry_after
    if now < retry_at:
        return Wait(
            Reason.FAILED, f"{failed}, and is tried again after {moment(retry_at)}", retry_at
        )
    return None


def earlier_rollback(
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


def halt_wait(
    group: Group,
    rollout: Rollout | None,
    wanted: str,
    next_version: str,
    since: float | None = None,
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
    return halts.wait(group, wanted, next_version, since)


def later_barrier_halt(
    state: GroupState, source: str, wanted: str, next_version: str
) -> Wait | None:
    """Return the halt of a barrier between `next_version` and `wanted`, or None."""
    for barrier in state.catalog.barriers(source, wanted):
        if is_newer(barrier, next_version) and (wait := halts.wait(state.group, wanted, barrier)):
            return wait
    return None


def files_wait(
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


def futile_order(state: GroupState, machine: MachineRecord, report: Report) -> str:
    """Return why a machine's order can no longer be carried out, or ""."""
    version = machine.ordered_version or ""
    catalog = state.catalog
    group = state.group
    source = catalog.source(group.channel)
    wait = (
        catalog.refusal(source, version)
        or catalog.refusal(report.channel or source, version)
        or max_version_wait(group, version)
    )
    if wait:
        return wait.text
    step = catalog.next_step(source, machine.version, version)
    if isinstance(step, Wait):
        return step.text
    machine_architecture = architecture.named(machine.board, report.architecture)
    if wait := architecture.wait(catalog, report.channel or source, version, machine_architecture):
        return wait.text
    # A halted rollout may resume while it is the current one, so the order then only waits.
    if state.rollout and state.rollout.version == version:
        return ""
    wait = halts.wait(group, version, version, since=machine.ordered_at or 0.0)
    return wait.text if wait else ""

"""Whether it is a machine's turn to get a version that is being rolled out."""

from __future__ import annotations

from services.update_server.model import MachineRecord, Reason, Report, Rollout
from services.update_server.policy import (
    architecture,
    barrier_trials,
    holds,
    refusals,
    rollouts,
    shares,
    stages,
)
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.waits import Wait, moment


def turn_wait(
    state: GroupState,
    rollout: Rollout | None,
    machine: MachineRecord,
    report: Report,
    wanted: str,
    next_version: str,
    now: float,
) -> Wait | None:
    """Return why it is not a machine's turn yet, or None if it is.

    `rollout` is the group's current rollout if that has the version `wanted`. It is None in two
    cases. If the machine is pinned to another version, it has no turn to wait for. If the machine
    falls back to an earlier release, it waits for its turn in that release's replaced rollout.
    """
    if rollout is None and report.pin:
        return None
    if rollout is None and is_newer(wanted, machine.version):
        rollout = state.earlier.get(wanted)
    source = report.channel or state.catalog.source(state.group.channel)
    if wait := _share_wait(state, rollout, machine, source, wanted, next_version):
        return wait
    if rollout is None:
        return None
    return _evidence_wait(state, rollout, machine, next_version, now)


def _share_wait(
    state: GroupState,
    rollout: Rollout | None,
    machine: MachineRecord,
    source: str,
    version: str,
    next_version: str,
) -> Wait | None:
    """Return the wait for the smallest percentage that leaves a machine out, or None.

    Three percentages limit who gets a version: that of the rollout's stage, the group's own, and
    the one that is signed in the repository. A hash of the machine's ID and of a `cohort`, which is
    usually the version itself, decides whether a percentage includes the machine.
    """
    group_percent = state.group.policy.percent
    excluding = []  # Each entry has a percentage, its reason, and the start of a sentence.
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
    for needed in dict.fromkeys((version, next_version)):
        signed_percent = state.catalog.offer(source, needed).percent
        if not shares.includes(signed_percent, machine.id, state.catalog.cohort(source, needed)):
            excluding.append((signed_percent, Reason.SIGNED_PERCENT, f"{needed} is signed for"))
    if not excluding:
        return None
    percent, reason, subject = min(excluding, key=lambda share: share[0])
    if reason is Reason.STAGE and not percent:
        return Wait(reason, f"{subject} only its canaries, which do not include this machine")
    return Wait(reason, f"{subject} {percent:g}% of machines, which do not include this one")


def _evidence_wait(
    state: GroupState, rollout: Rollout, machine: MachineRecord, next_version: str, now: float
) -> Wait | None:
    """Return what a machine still waits for although its stage includes it, or None.

    There are three such waits:

    - Too many updates of its variant have failed, and the rollout is on hold for that variant.
    - `next_version` is a barrier, which another machine has to test first.
    - The machine is itself still testing the release that it runs.
    """
    record = state.participants.get((rollout.version, machine.id))
    if wait := holds.wait(rollout, machine, record):
        return wait
    if next_version != rollout.version and not state.is_proven(next_version, machine):
        return barrier_trials.wait(rollout, machine, next_version)
    # The machine may have taken 401.0.0 in an early stage just before 402.0.0 appeared. It then
    # finishes the soak time of 401.0.0 first. Otherwise, if releases came faster than a stage
    # soaks, no rollout would ever get past its first stage. Once 402.0.0 has reached 100 % of the
    # machine's variant, no machine needs 401.0.0 any more, and the wait ends.
    tested = state.earlier.get(machine.version)
    if tested and state.may_widen(tested) and stages.of_machine(rollout, machine).percent < 100:
        source = state.catalog.source(state.group.channel)
        end = stages.end_of_soak(tested, machine)
        if end and now < end and not refusals.unusable(state, source, tested.version):
            text = f"the machine tests {tested.version} until {moment(end)}"
            return Wait(Reason.STAGE, text, end)
    return None

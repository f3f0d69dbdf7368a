"""Pilots: the single machines that try a release for a variant without other evidence.

A variant gets one if the rollout's share has none of its machines, or if the rollout has widened
without it. The pilot is the first machine that asks and may update, so it is known to be alive.
An update barrier that is not proven gets a pilot too.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import (
    BUSY,
    BarrierTrial,
    Group,
    MachineRecord,
    Participant,
    Reason,
    Rollout,
    State,
    same_version,
)
from services.update_server.policy import architecture, rollouts, shares
from services.update_server.policy.waits import Wait


def fills_vacancy(rollout: Rollout, machine: MachineRecord) -> bool:
    """Return whether a machine outside the rollout's share may be the pilot of its variant."""
    # While a fleet registers, the share's own machines may yet arrive.
    is_known = machine.first_seen < machine.last_seen
    return is_known and architecture.counted_as(machine.variant) in rollout.vacancies


def wait(rollout: Rollout, machine: MachineRecord) -> Wait | None:
    """Return why no further machine of this machine's variant gets the version, or None."""
    variant, version = architecture.counted_as(machine.variant), rollout.version
    if variant in rollouts.failing_variants(rollout):
        return Wait(Reason.UNPROVEN, f"{version} has only failed on {variant} machines")
    if variant in rollout.vacancies or variant not in rollouts.untested_variants(rollout):
        return None
    return Wait(Reason.UNPROVEN, f"another {variant} machine tries {version} first")


def enlist(rollout: Rollout, machine: MachineRecord) -> Rollout:
    """Return a rollout after its grant to a machine, which may make that machine a pilot."""
    variant = architecture.counted_as(machine.variant)
    is_late = rollout.cleared is not None and variant not in (*rollout.cleared, *rollout.pilots)
    if variant not in rollout.vacancies and not (is_late and shares.reaches(rollout, machine)):
        return rollout
    return replace(
        rollout,
        pilots=rollout.pilots | {variant: machine.id},
        vacancies=tuple(other for other in rollout.vacancies if other != variant),
    )


def barrier_wait(rollout: Rollout, machine: MachineRecord, step: str) -> Wait | None:
    """Return the wait for the pilot of an update barrier that no stage has tried."""
    variant = architecture.counted_as(machine.variant)
    for trial in rollouts.untested_barriers(rollout):
        has_begun = machine.id == trial.pilot or machine.target == step
        if (trial.version, trial.variant) == (step, variant) and not has_begun:
            return Wait(
                Reason.UNPROVEN, f"another {variant} machine tries the barrier {step} first"
            )
    return None


def enlist_for_barrier(
    group: Group, rollout: Rollout, machine: MachineRecord, step: str
) -> Rollout:
    """Return a rollout after its grant of `step`, which may be a barrier that is not proven."""
    variant, proof = architecture.counted_as(machine.variant), group.proven.get(step)
    is_tried = any((trial.version, trial.variant) == (step, variant) for trial in rollout.barriers)
    if step == rollout.version or is_tried or (proof and variant in proof.cleared):
        return rollout
    return replace(rollout, barriers=(*rollout.barriers, BarrierTrial(step, variant, machine.id)))


def heard_from(
    rollout: Rollout, machine: MachineRecord, record: Participant, steady_since: float
) -> Rollout:
    """Return a rollout after a request of a machine that runs its version."""
    soaked_at = max(record.changed_at, steady_since) + soak(rollout)
    if not record.succeeded or machine.last_seen < soaked_at:
        return rollout
    if any(trial.pilot == machine.id for trial in rollout.barriers):
        trials = (replace(t, passed=t.passed or t.pilot == machine.id) for t in rollout.barriers)
        rollout = replace(rollout, barriers=tuple(trials))
    variant = architecture.counted_as(machine.variant)
    if rollout.cleared is None or variant in rollout.cleared:
        return rollout
    return replace(rollout, cleared=tuple(sorted({*rollout.cleared, variant})))


def follow_proven(group: Group, machine: MachineRecord, steady_since: float) -> Group:
    """Do for a group's proven version what `enlist` and `heard_from` do for its rollout."""
    proof, variant = group.proven.get(machine.granted_for), architecture.counted_as(machine.variant)
    if proof is None or machine.granted_by != group.id or variant in proof.cleared:
        return group
    has_updated = same_version(machine.version, machine.granted_for)
    if has_updated and machine.last_seen >= max(machine.changed_at, steady_since) + proof.soak:
        proof = replace(proof, cleared=(*proof.cleared, variant))
    elif variant not in proof.pilots and machine.state in BUSY | {State.HELD}:
        proof = replace(proof, pilots=proof.pilots | {variant: machine.id})
    else:
        return group
    return replace(group, proven=group.proven | {machine.granted_for: proof})


def dismiss(group: Group, rollout: Rollout, machine_id: str) -> tuple[Group, Rollout]:
    """Free the places of a pilot that an operator has deleted."""

    def others(pilots: dict[str, str]) -> dict[str, str]:
        return {variant: pilot for variant, pilot in pilots.items() if pilot != machine_id}

    proven = {v: replace(proof, pilots=others(proof.pilots)) for v, proof in group.proven.items()}
    trials = tuple(trial for trial in rollout.barriers if trial.passed or trial.pilot != machine_id)
    rollout = replace(rollout, pilots=others(rollout.pilots), barriers=trials)
    return replace(group, proven=proven), rollout


def soak(rollout: Rollout) -> float:
    """Return how long a late pilot must run the version: the longest soak that it has missed."""
    if rollout.plan.ramp:
        return rollout.plan.ramp.frame
    return max((stage.soak for stage in rollout.plan.stages[: rollout.stage]), default=0)

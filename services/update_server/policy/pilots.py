"""Pilots: the single machines that try a release for a variant without other evidence.

A variant gets one if the rollout's share has none of its machines, or if the rollout has widened
without it. The pilot is the first machine that asks and may update, so it is known to be alive.
An update barrier that is not proven gets a pilot too.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TypeVar

from services.update_server.model import (
    BUSY,
    BarrierTrial,
    Group,
    MachineRecord,
    Participant,
    Proof,
    Reason,
    Rollout,
    State,
    same_version,
)
from services.update_server.policy import architecture, rollouts, shares
from services.update_server.policy.waits import Wait

_Tested = TypeVar("_Tested", Rollout, Proof)
_Trials = tuple[BarrierTrial, ...]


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


def barrier_wait(
    group: Group, rollout: Rollout | None, machine: MachineRecord, goal: str, step: str
) -> Wait | None:
    """Return the wait for the pilot of an update barrier on the way to `goal`."""
    variant = architecture.counted_as(machine.variant)
    proof = group.proven.get(goal) or Proof()
    untested = [trial for trial in proof.barriers if not trial.passed]
    for trial in rollouts.untested_barriers(rollout) if rollout else untested:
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
    if step == rollout.version:
        return rollout
    return replace(rollout, barriers=_with_trial(group, rollout.barriers, machine, step))


def _with_trial(group: Group, trials: _Trials, machine: MachineRecord, step: str) -> _Trials:
    variant, proof = architecture.counted_as(machine.variant), group.proven.get(step)
    is_tried = any((trial.version, trial.variant) == (step, variant) for trial in trials)
    if is_tried or (proof and variant in proof.cleared):
        return trials
    return (*trials, BarrierTrial(step, variant, machine.id))


def _passed_by(trials: _Trials, machine: MachineRecord) -> _Trials:
    return tuple(replace(t, passed=True) if t.pilot == machine.id else t for t in trials)


def _without_switched(pilots: dict[str, str], machine: MachineRecord) -> dict[str, str]:
    """Free the place of a pilot whose update has changed its flavor."""
    variant = architecture.counted_as(machine.variant)
    return {name: pilot for name, pilot in pilots.items() if pilot != machine.id or name == variant}


def heard_from(
    rollout: Rollout, machine: MachineRecord, record: Participant, steady_since: float
) -> Rollout:
    """Return a rollout after a request of a machine that runs its version."""
    if machine.id in rollout.pilots.values():
        rollout = replace(rollout, pilots=_without_switched(rollout.pilots, machine))
    soaked_at = max(record.changed_at, steady_since) + soak(rollout)
    if not record.succeeded or machine.last_seen < soaked_at:
        return rollout
    if any(trial.pilot == machine.id for trial in rollout.barriers):
        rollout = replace(rollout, barriers=_passed_by(rollout.barriers, machine))
    variant = architecture.counted_as(machine.variant)
    if rollout.cleared is None or variant in rollout.cleared:
        return rollout
    return replace(rollout, cleared=tuple(sorted({*rollout.cleared, variant})))


def follow_proven(group: Group, machine: MachineRecord, steady_since: float) -> Group:
    """Do for a group's proven version what `enlist` and `heard_from` do for its rollout."""
    goal, variant = machine.granted_for, architecture.counted_as(machine.variant)
    proof = group.proven.get(goal)
    if proof is None or machine.granted_by != group.id:
        return group
    cleared, barriers = proof.cleared, proof.barriers
    pilots = _without_switched(proof.pilots, machine)
    if same_version(machine.version, goal):
        if machine.last_seen >= max(machine.changed_at, steady_since) + proof.soak:
            cleared = tuple(sorted({*cleared, variant}))
            barriers = _passed_by(barriers, machine)
    elif machine.state in BUSY | {State.HELD}:
        if variant not in cleared:
            pilots.setdefault(variant, machine.id)
        if machine.target != goal:
            barriers = _with_trial(group, barriers, machine, machine.target)
    if (cleared, pilots, barriers) == (proof.cleared, proof.pilots, proof.barriers):
        return group
    proof = replace(proof, cleared=cleared, pilots=pilots, barriers=barriers)
    return replace(group, proven=group.proven | {goal: proof})


def awaited(group: Group, rollout: Rollout) -> set[str]:
    """Return the IDs of the pilots that other machines of a group may wait for."""
    found = {rollout.pilots[variant] for variant in rollouts.untested_variants(rollout)}
    found.update(trial.pilot for trial in rollouts.untested_barriers(rollout))
    for proof in group.proven.values():
        found.update(pilot for name, pilot in proof.pilots.items() if name not in proof.cleared)
        found.update(trial.pilot for trial in proof.barriers if not trial.passed)
    return found


def dismiss(group: Group, rollout: Rollout, machine_id: str) -> tuple[Group, Rollout]:
    """Free the places of a pilot that an operator has deleted."""

    def without(tested: _Tested) -> _Tested:
        pilots = {name: pilot for name, pilot in tested.pilots.items() if pilot != machine_id}
        barriers = tuple(t for t in tested.barriers if t.passed or t.pilot != machine_id)
        return replace(tested, pilots=pilots, barriers=barriers)

    proven = {version: without(proof) for version, proof in group.proven.items()}
    return replace(group, proven=proven), without(rollout)


def soak(rollout: Rollout) -> float:
    """Return how long a late pilot must run the version: the longest soak that it has missed."""
    if rollout.plan.ramp:
        return rollout.plan.ramp.frame
    return max((stage.soak for stage in rollout.plan.stages[: rollout.stage]), default=0)

"""What time and a new census do to a rollout. This is the only place where one widens by itself.

A stage goes through three phases, in each of which every variant must have enough machines: they
update, the stage soaks, and they are heard from again.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import Ramp, Rollout, RolloutState
from services.update_server.policy import limits, obstacles, rollouts
from services.update_server.policy.census import Census
from services.update_server.policy.decision import GroupState

_MAX_TICK = 30
"""A longer time between two ticks is an outage, which is no part of a soak or a ramp."""


def tick(
    state: GroupState, rollout: Rollout, census: Census, now: float, since: float = 0.0
) -> Rollout:
    """Take a new census, let time pass, and widen the rollout if the evidence allows it.

    The time before `since` does not count, because nobody has watched it.
    """
    passed = now - max(rollout.ticked_at, since)
    if not 0 < passed <= _MAX_TICK:
        passed = 0
    had_succeeded = rollouts.has_succeeded(rollout)
    rollout = replace(
        rollout,
        members=census.members,
        updated=census.updated,
        had_members=rollout.had_members or census.members > 0,
        unmatched=census.unmatched,
        ticked_at=now,
    )
    if rollout.state is not RolloutState.RUNNING or obstacles.suspension(state, rollout):
        # Machines may die meanwhile, so they have to be heard from again afterwards.
        return replace(rollout, soaked_at=None, vacancies=())
    if rollout.percent >= 100:
        return _finish(replace(rollout, evidence={}, vacancies=()), census, now)
    takes_pilots = rollout.percent > 0 or rollout.plan.downgrade
    rollout = replace(
        rollout,
        evidence=census.evidence,
        stuck=census.stuck,
        stuck_reason=census.stuck_reason,
        vacancies=tuple(sorted(census.waiting - census.evidence.keys())) if takes_pilots else (),
    )
    if obstacles.missing_files(state, rollout):
        return rollout
    closed = obstacles.restriction(state, rollout) or limits.window_wait(state.group.policy, now)
    if ramp := rollout.plan.ramp:
        return rollout if closed else _climb(rollout, ramp, passed)
    # Machines that updated in this stage go on testing the release after a window has closed.
    if rollouts.is_last_stage(rollout) or (closed and not census.has_new_update):
        return rollout
    return _soak(rollout, passed if had_succeeded else 0, now)


def _finish(rollout: Rollout, census: Census, now: float) -> Rollout:
    needed = rollouts.needed(rollout)
    if census.members - census.stuck < max(needed, 1):
        rollout = replace(rollout, stuck=census.stuck, stuck_reason=census.stuck_reason)
    else:
        rollout = replace(rollout, stuck=0, stuck_reason="")
    all_tried = census.populated and census.updated + census.failed >= census.members
    all_failed = census.failed and not census.updated
    if not all_tried or all_failed or census.updated < needed:
        return rollout
    return replace(rollout, state=RolloutState.FINISHED, ended_at=now)


def _climb(rollout: Rollout, ramp: Ramp, passed: float) -> Rollout:
    if obstacles.backlog(rollout) or not rollouts.is_confirmed(rollout):
        return rollout
    elapsed = rollout.elapsed + passed
    return replace(
        rollout,
        elapsed=elapsed,
        percent=rollouts.ramp_percent(ramp, elapsed),
        cleared=rollouts.cleared_variants(rollout),
    )


def _soak(rollout: Rollout, passed: float, now: float) -> Rollout:
    if not rollouts.has_succeeded(rollout):
        return replace(rollout, soaked_at=None)
    stage = rollouts.current_stage(rollout)
    rollout = replace(rollout, elapsed=min(rollout.elapsed + passed, stage.soak))
    if rollout.elapsed < stage.soak:
        return rollout
    rollout = replace(rollout, soaked_at=rollout.soaked_at or now)
    if stage.confirm or not rollouts.is_confirmed(rollout):
        return rollout
    return rollouts.advance(rollout, now)

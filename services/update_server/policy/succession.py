"""What outlasts a rollout: the group keeps its plan, its halts, its way back and what it proved."""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import (
    Group,
    Halt,
    Plan,
    Proof,
    Rollout,
    RolloutState,
    version_key,
)
from services.update_server.policy import halts, rollouts
from services.update_server.policy.catalog import Catalog, above

_MAX_PROVEN = 50


def retire(group: Group, rollout: Rollout, now: float) -> Group:
    """Return a group whose current rollout is being replaced."""
    group = rollouts.remember(group, rollout, now, current=False)
    version, proven = rollout.version, dict(group.proven)
    if rollouts.is_paused(rollout):
        proven.pop(version, None)
    elif rollout.state in rollouts.SERVING and rollout.percent >= 100:
        if rollout.plan.downgrade:
            group = halts.recall(group, version)
        worked = rollout.state is RolloutState.FINISHED or rollout.succeeded > 0
        if worked and version not in group.halts:
            failed = (name for name, tally in rollout.variants.items() if tally.has_only_failed)
            proven[version] = Proof(rollout.cleared, tuple(sorted(failed)))
    kept = sorted(proven, key=version_key)[-_MAX_PROVEN:]
    return replace(group, proven={version: proven[version] for version in kept})


def adopt(catalog: Catalog, group: Group, rollout: Rollout) -> Group:
    """Return a group whose current rollout this is."""
    plan = replace(rollout.plan, downgrade=False)
    # A way back is usually faster than the next release should be.
    if rollout.plan.downgrade and group.last_plan != Plan():
        plan = group.last_plan
    head = catalog.head(group.channel, group.policy.max_version)
    return replace(group, rollout_id=rollout.id, followed=head, last_plan=plan)


def choose(catalog: Catalog, group: Group, previous: Rollout | None, rollout: Rollout) -> Group:
    """Return a group in which an operator has started a rollout.

    That allows its version again. A downgrade halts the versions that it leaves.
    """
    group = halts.lift(group, rollout.version)
    if not rollout.plan.downgrade:
        return group
    source, left = catalog.source(group.channel), {}
    newest = max(group.followed or "", previous.version if previous else "", key=version_key)
    for version, package in catalog.packages.items():
        in_channel = source in package.offers or not catalog.application.signed
        if in_channel and above(version, rollout.version) and not above(version, newest):
            halt = group.halts.get(version) or Halt(version, 0, cancelled=True)
            left[version] = replace(
                halt, time=rollout.created_at, back_to=rollout.version, recalled=False
            )
    return halts.extend(group, left)


def outlasts(group: Group, rollout: Rollout, version: str) -> bool:
    """Return whether a rollout stays in effect when the channel moves to `version`."""
    return rollout.version == version or (rollout.plan.downgrade and version in group.halts)


def steered(group: Group, old: Rollout, new: Rollout) -> Group:
    """Return a group whose current rollout an operator has changed."""
    if new.resets != old.resets:
        return halts.lift(group, new.version)
    return rollouts.remember(group, new, new.halted_at or 0.0)


def restored(
    group: Group, rollout: Rollout | None, later: Group, now: float
) -> tuple[Group, Rollout | None]:
    """Return a backup's group and rollout, with the halts and the pause of the `later` group."""
    group = halts.extend(replace(group, paused_at=later.paused_at or group.paused_at), later.halts)
    return group, rollout and rollouts.under_halt(group, rollout, now)

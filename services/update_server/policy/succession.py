"""What outlasts a rollout: the group keeps its plan, its halts, its way back and what it proved."""

from __future__ import annotations

from dataclasses import replace

from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import (
    Group,
    Halt,
    Proof,
    Rollout,
    RolloutState,
    version_key,
)
from services.update_server.policy import halts, pilots, rollouts
from services.update_server.policy.catalog import Catalog, above

_MAX_PROVEN = 50


def retire(group: Group, rollout: Rollout, now: float) -> Group:
    """Return a group whose current rollout is being replaced."""
    group = rollouts.remember(group, rollout, now, current=False)
    version, proven = rollout.version, dict(group.proven)
    if rollouts.is_paused(rollout):
        # An inherited pause was meant for another version.
        if rollout.halted_at != rollout.created_at or rollout.created_by != rollouts.AUTOMATIC:
            proven.pop(version, None)
    elif rollout.state in rollouts.SERVING and rollout.percent >= 100:
        if rollout.plan.downgrade:
            group = halts.recall(group, version)
        # An operator may have paused or limited the group because of this version.
        is_held = group.paused_at is not None or group.policy.percent < 100
        worked = rollout.state is RolloutState.FINISHED or 2 * rollout.updated > rollout.members
        if worked and not is_held and version not in group.halts:
            proven[version] = _proof(rollout)
    kept = sorted(proven, key=version_key)[-_MAX_PROVEN:]
    return replace(group, proven={version: proven[version] for version in kept})


def _proof(rollout: Rollout) -> Proof:
    tallies = sorted(rollout.variants.items())
    updated = tuple(name for name, tally in tallies if tally.succeeded)
    return Proof(
        updated if rollout.cleared is None else rollout.cleared,
        tuple(name for name, tally in tallies if tally.has_only_failed),
        rollout.pilots,
        pilots.soak(rollout),
        rollout.barriers,
    )


def adopt(catalog: Catalog, group: Group, rollout: Rollout) -> Group:
    """Return a group whose current rollout this is. Newer versions are no longer proven."""
    is_continued = rollout.created_by == rollouts.AUTOMATIC and rollout.plan != group.next_plan
    return replace(
        group,
        rollout_id=rollout.id,
        followed=catalog.head(group.channel, group.policy.max_version),
        last_plan=group.last_plan if rollout.plan.downgrade or is_continued else rollout.plan,
        proven={v: proof for v, proof in group.proven.items() if not above(v, rollout.version)},
    )


def default_version(catalog: Catalog, group: Group, current: Rollout | None) -> str:
    """Return the version of a rollout that names none. Raises InvalidError or ConflictError."""
    head = catalog.head(group.channel, group.policy.max_version)
    if head is None:
        raise InvalidError(
            f"channel {group.channel} has no version", "name a version, or set the channel's"
        )
    halt = group.halts.get(head)
    if halt and (halt.back_to or (current and current.version != head)):
        raise ConflictError(
            f"the channel's version {head} is halted in group {group.id}, which has left it",
            "name the version with --version",
        )
    return head


def choose(catalog: Catalog, group: Group, previous: Rollout | None, rollout: Rollout) -> Group:
    """Return a group in which an operator has started a rollout.

    Once approved, that allows its version again, which then has to be proven by the new plan. A
    downgrade halts the versions that it leaves.
    """
    proven = {v: proof for v, proof in group.proven.items() if v != rollout.version}
    group = replace(group, proven=proven)
    if rollout.state is not RolloutState.PENDING:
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
    approved = new.approved_by != old.approved_by and new.created_by != rollouts.AUTOMATIC
    if new.resets != old.resets or (approved and not new.note):
        return halts.lift(group, new.version)
    return rollouts.remember(group, new, new.halted_at or 0.0)


def restored(
    group: Group, rollout: Rollout | None, later: Group, now: float
) -> tuple[Group, Rollout | None]:
    """Return a backup's group and rollout, with the halts and the pause of the `later` group."""
    group = halts.extend(replace(group, paused_at=later.paused_at or group.paused_at), later.halts)
    if rollout is None:
        return group, None
    rollout = rollouts.under_halt(group, rollout, now)
    if (later.rollout_id or 0) > rollout.id:
        # What the group has left since without a proof, an operator may have held or taken back.
        known = {*group.proven, rollout.version}
        proven = {v: proof for v, proof in later.proven.items() if v in known}
        group = replace(group, proven=proven)
        if rollout.state in rollouts.SERVING and rollout.version not in later.proven:
            rollout = rollouts.pause(rollout, now)
    return group, rollout

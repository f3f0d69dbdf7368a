"""The rollout that a group starts by itself when its channel moves to another version."""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import Group, Rollout, RolloutState, VariantStage
from services.update_server.policy import rollouts, stages
from services.update_server.policy.catalog import Catalog

AUTOMATIC = "server"
"""The author of the rollouts that a group starts by itself."""
_INHERITED = (
    *("granted", "succeeded", "failed", "rolled_back", "silent", "had_members", "retry_before"),
    *("brake_granted", "brake_failed", "brake_rolled_back", "resets", "failed_barriers"),
    "variants",
)
"""The counts that a new rollout takes over from an earlier one of the same version."""
_PROGRESS = ("stage", "percent", "skipped", "cleared", "barriers")
"""The fields that it also takes over if it continues where the earlier rollout was."""


def version_to_follow(catalog: Catalog, group: Group) -> str | None:
    """Return the channel's version if a group that follows it has not acted on that version yet."""
    head = catalog.head(group.channel, group.policy.max_version)
    return head if group.policy.follow and head != group.followed else None


def follow(
    group: Group, previous: Rollout | None, version: str, now: float, earlier: Rollout | None = None
) -> Rollout:
    """Return the rollout that a group starts by itself when its channel moves to `version`.

    `previous` is the group's current rollout, and `earlier` is its last rollout of the same
    version, if there was one. The new rollout takes over the counts of `earlier`, and its progress
    as `_continued` describes. If the version is halted, so is the new rollout.
    """
    rollout = rollouts.new(group, version, group.next_plan, AUTOMATIC, now)
    if previous and previous.state is RolloutState.RUNNING and previous.stalled_at is None:
        # The time of the last progress is kept. Otherwise, each new release would restart the wait
        # after which a stall is reported, and frequent releases would hide that nothing moves.
        rollout = replace(rollout, moved_at=previous.moved_at or now)
    if previous and not (previous.percent or previous.succeeded or rollout.percent):
        # Both rollouts are in the canaries' stage of 0 %, and no canary has updated. The time that
        # the stage has waited is kept. Otherwise, each release would give the canaries another day
        # before other machines may stand in for them.
        waits = {
            name: VariantStage(since=stage_state.since)
            for name, stage_state in previous.by_variant.items()
        }
        rollout = replace(rollout, by_variant=waits)
    if earlier:
        rollout = replace(rollout, **{name: getattr(earlier, name) for name in _INHERITED})
        rollout = _continued(group, rollout, earlier)
    return rollouts.under_halt(group, rollout, now)


def _with_progress(rollout: Rollout, earlier: Rollout) -> Rollout:
    """Give a rollout the plan and the stages of an `earlier` one, but keep its direction.

    A stage's soak time starts again. A ramp keeps its `elapsed` time, which determines its share.
    """
    plan = replace(earlier.plan, downgrade=rollout.plan.downgrade)
    progress = {name: getattr(earlier, name) for name in _PROGRESS}
    # The thresholds that an operator chose for a downgrade do not apply to an upgrade.
    if earlier.plan.downgrade and not plan.downgrade:
        plan = replace(plan, stop_after_failures=None, stop_above_percent=None)
    by_variant = {
        variant: replace(stage_state, since=None, elapsed=stage_state.elapsed if plan.ramp else 0)
        for variant, stage_state in earlier.by_variant.items()
    }
    elapsed = earlier.elapsed if plan.ramp else 0
    return replace(rollout, **progress, plan=plan, elapsed=elapsed, by_variant=by_variant)


def _continued(group: Group, rollout: Rollout, earlier: Rollout) -> Rollout:
    """Let a new automatic rollout continue an `earlier` one of the same version.

    The progress is taken over, but for the stage's soak, in two cases:

    - The new rollout is an upgrade, and the earlier one is still giving the version to the machines
      that its replacement has not reached. `group.earlier` lists such versions.
    - The earlier rollout had not reached 100 %, and both are upgrades or both are downgrades.

    Otherwise, the new rollout starts from the beginning.
    """
    is_still_serving = rollout.version in group.earlier and not rollout.plan.downgrade
    was_under_way = earlier.percent < 100 and earlier.plan.downgrade == rollout.plan.downgrade
    if is_still_serving or was_under_way:
        return _with_progress(rollout, earlier)
    # A group whose policy has no plan reuses that of its last rollout. Suppose that 401.0.0 went
    # out in stages, and an operator then sent 402.0.0 to all machines at once. A new rollout of
    # 401.0.0 would inherit "all at once", which nobody chose for it, so it gets its old plan.
    inherits_all_at_once = rollout.percent >= 100 and not group.policy.plan
    if inherits_all_at_once and not earlier.plan.downgrade:
        plan = replace(earlier.plan, downgrade=rollout.plan.downgrade)
        return replace(rollout, plan=plan, percent=stages.first_percent(plan))
    return rollout

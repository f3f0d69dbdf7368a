"""The versions that are halted in a group, because a rollout was stopped, cancelled or paused.

A halt outlasts its rollout, and ends only when an operator asks for the version again. A *barrier*,
a version that machines must install before a later one, is halted too if they rolled it back.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import Group, Halt, Reason, Rollout, RolloutState
from services.update_server.policy.waits import Wait


def add(group: Group, rollout: Rollout, note: str, now: float) -> Group:
    """Halt a rollout's version, and the barriers that have failed in it.

    `note` says which failures stopped the rollout. It is empty for a rollout that was cancelled
    or paused without failures, and the barriers are then not halted.
    """
    halt = Halt(rollout.version, now, note, cancelled=rollout.state is RolloutState.CANCELLED)
    if rollout.state is RolloutState.PAUSED and not note:
        halt = Halt(rollout.version, rollout.halted_at or now, paused=True)
    versions = (rollout.version, *(rollout.failed_barriers if note else ()))
    # A version that is halted already keeps its halt, unless that is only a pause.
    kept = {version for version, old in group.halts.items() if not old.paused}
    new = {version: halt for version in versions if version not in kept}
    # But if an operator cancels a rollout that had stopped earlier, its halt now says "cancelled".
    is_just_cancelled = halt.cancelled and rollout.halted_at == now
    if is_just_cancelled:
        new[rollout.version] = halt
    return extend(group, new) if new else group


def extend(group: Group, new: dict[str, Halt]) -> Group:
    """Add halts, by version. That ends the replaced rollouts of those versions."""
    earlier = tuple(version for version in group.earlier if version not in new)
    return replace(group, halts=group.halts | new, earlier=earlier)


def recall(group: Group, back_to: str) -> Group:
    """Make a finished downgrade to `back_to` outlast its rollout, for machines that return late."""
    left = {version: halt for version, halt in group.halts.items() if halt.back_to == back_to}
    return extend(group, {version: replace(halt, recalled=True) for version, halt in left.items()})


def lift(group: Group, version: str) -> Group:
    """Forget the halt of a version, and those of the barriers that its rollout has halted."""
    kept = {
        halted: halt
        for halted, halt in group.halts.items()
        if version not in (halted, halt.rollout)
    }
    return replace(group, halts=kept)


def wait(group: Group, wanted: str, next_version: str, since: float | None = None) -> Wait | None:
    """Return why a machine must wait if `wanted` or `next_version` is halted, and otherwise None.

    `since` is the time at which an operator ordered this machine to update. The order overrides the
    halts that existed by then, but not later ones.
    """
    for version in (wanted, next_version):
        halt = group.halts.get(version)
        if halt is None or (since is not None and halt.time <= since):
            continue
        reason = Reason.STOPPED
        what = f"has stopped: {halt.note}"
        if halt.cancelled:
            cause = f" by the downgrade to {halt.back_to}" if halt.back_to else ""
            reason = Reason.CANCELLED
            what = f"was cancelled{cause}"
        elif halt.paused:
            reason = Reason.PAUSED
            what = "was paused"
        if version != wanted:
            return Wait(
                Reason.FLOOR,
                f"{wanted} requires {version} first, which is halted in this group until an"
                f" operator starts a rollout of {version}: the rollout of {halt.rollout} {what}",
            )
        return Wait(reason, f"the rollout of {halt.rollout} {what}")
    return None

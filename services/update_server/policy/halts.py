"""The versions that are halted in a group, because their rollout was stopped or cancelled.

A halt outlasts its rollout, and ends only when an operator asks for the version again. An update
barrier is halted too if machines rolled it back.

A downgrade halts the versions that the group leaves. After a downgrade from 403.0.0 to 401.0.0,
402.0.0 and 403.0.0 are halted, and the field `back_to` of both halts is 401.0.0.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import Group, Halt, Reason, Rollout, RolloutState
from services.update_server.policy.waits import Wait


def add(group: Group, rollout: Rollout, note: str, now: float) -> Group:
    """Halt a rollout's version, and the barriers that have failed in it.

    `note` says which failures stopped the rollout. It is empty for a rollout that was cancelled
    without such failures, and the barriers are then not halted.
    """
    halt = Halt(rollout.version, now, note, cancelled=rollout.state is RolloutState.CANCELLED)
    versions = (rollout.version, *(rollout.failed_barriers if note else ()))
    # A version that is halted already keeps its halt. But if an operator cancels a rollout that had
    # stopped earlier, the halt of its version is replaced, so that it says "cancelled".
    new = {version: halt for version in versions if version not in group.halts}
    is_cancelled_now = halt.cancelled and rollout.halted_at == now
    if is_cancelled_now:
        new[rollout.version] = halt
    return extend(group, new) if new else group


def extend(group: Group, new: dict[str, Halt]) -> Group:
    """Add halts, by version.

    `group.earlier` has the versions whose rollouts were replaced by a newer one, but go on for some
    machines. A halted version is taken out of that list, which ends its rollout.
    """
    earlier = tuple(version for version in group.earlier if version not in new)
    return replace(group, halts=group.halts | new, earlier=earlier)


def recall(group: Group, back_to: str) -> Group:
    """Make a finished downgrade to `back_to` outlast its rollout, which a newer one is replacing.

    For example, the group went back from 403.0.0 to 401.0.0 while one machine was switched off. The
    halt of 403.0.0 is marked as `recalled`, so that machine is still sent to 401.0.0 on its return.
    """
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
        what = "was cancelled" if halt.cancelled else f"has stopped: {halt.note}"
        if halt.cancelled and halt.back_to:
            what = f"was cancelled by the downgrade to {halt.back_to}"
        if version != wanted:
            return Wait(
                Reason.FLOOR,
                f"{wanted} requires {version} first, which is halted in this group until an"
                f" operator starts a rollout of {version}: the rollout of {halt.rollout} {what}",
            )
        reason = Reason.CANCELLED if halt.cancelled else Reason.STOPPED
        return Wait(reason, f"the rollout of {halt.rollout} {what}")
    return None

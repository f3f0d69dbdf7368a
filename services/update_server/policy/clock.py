"""Correct the stored times that are in the future, after the server's clock has been set back.

A time in the future becomes the present, with two exceptions: the time at which an operator ordered
a version for a machine, and the time at which an operator allowed failed machines to retry. Both
become a millisecond before the present.

The reason is that an order or a retry overrides only the stops, pauses and failures that came
before it. Suppose that an order is dated 14:00 and a pause 14:05, and the clock is set back to
12:00. The pause moves to 12:00 and the order to just before that, so the pause stays in force.
"""

from __future__ import annotations

from dataclasses import replace

from services.update_server.model import Group, MachineRecord, Rollout

TOLERANCE = 2
"""The seconds by which the clocks of replicas may differ."""


def rewind_group(group: Group, now: float) -> Group:
    """Return a group without times in the future."""
    halts = {
        version: replace(halt, time=min(halt.time, now)) for version, halt in group.halts.items()
    }
    return replace(group, paused_at=_at_most(group.paused_at, now), halts=halts)


def rewind_rollout(rollout: Rollout, now: float) -> Rollout:
    """Return a rollout without times in the future."""
    return replace(
        rollout,
        created_at=min(rollout.created_at, now),
        halted_at=_at_most(rollout.halted_at, now),
        ended_at=_at_most(rollout.ended_at, now),
        stage_started_at=min(rollout.stage_started_at, now),
        ticked_at=min(rollout.ticked_at, now),
        moved_at=_at_most(rollout.moved_at, now),
        stalled_at=_at_most(rollout.stalled_at, now),
        by_variant={
            variant: replace(stage, since=_at_most(stage.since, now))
            for variant, stage in rollout.by_variant.items()
        },
        retry_before=_before(rollout.retry_before, now),
    )


def rewind_machine(machine: MachineRecord, now: float) -> MachineRecord:
    """Return a machine without times in the future."""
    return replace(
        machine,
        last_seen=min(machine.last_seen, now),
        changed_at=min(machine.changed_at, now),
        updated_at=_at_most(machine.updated_at, now),
        failed_at=min(machine.failed_at, now),
        ordered_at=machine.ordered_at and _before(machine.ordered_at, now),
    )


def _at_most(time: float | None, now: float) -> float | None:
    """Return `time`, or `now` if `time` is set and in the future."""
    return min(time, now) if time else time


def _before(time: float, now: float) -> float:
    """Return `time`, or a millisecond before `now` if `time` is in the future."""
    return time if time <= now else now - 0.001

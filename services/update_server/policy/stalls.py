"""When a rollout has stalled, and what the machines that it waits for are doing.

A rollout gives a release to a group of machines in *stages*. Each stage has a share of the group,
and a *soak time* to wait before the next one.

A rollout moves when a machine updates, a stage's soak time runs, or its share of the group grows.
It has stalled in these cases, and stays so until it moves:

- It is on hold. There is one exception: with the default thresholds, a hold that only errors have
  caused ends by itself after an hour. That hold is a stall only if nothing has moved for an hour.
- It has machines left to update, and has not moved for a day. Waiting for the group's next window
  does not count.

Machines that keep checking in, and only wait for their own reboot window, get eight days instead of
one, which covers a weekly window. Other causes, such as a reboot lock or a failed hook, may never
end, so they get one day.
"""

from __future__ import annotations

import re
from dataclasses import replace

from services.update_server.model import (
    AwaitedMachine,
    MachineRecord,
    Policy,
    Reason,
    Rollout,
    RolloutState,
    State,
)
from services.update_server.policy import (
    holds,
    limits,
    machine_counts,
    progress,
    rollouts,
    thresholds,
)
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import (
    DAY,
    HOUR,
    RESERVED_FOR,
    GroupCount,
    Snapshot,
)
from services.update_server.policy.reported_events import UNEXPLAINED_WAIT
from services.update_server.policy.waits import moment

_WINDOW_GRACE = 6 * HOUR
"""The time that machines get to update after a window has opened."""


def watch(
    state: GroupState, rollout: Rollout, group_count: GroupCount, snapshot: Snapshot, now: float
) -> Rollout:
    """Return a group's current rollout with `stalled_at` set or cleared.

    Only a running rollout can stall, and only while it has machines to update. Without such
    machines, its `moved_at` is None. When one appears, the wait counts from that moment.
    """
    if rollout.state is not RolloutState.RUNNING:
        return replace(rollout, stalled_at=None) if rollout.stalled_at else rollout
    if not _has_work(rollout, group_count):
        return replace(rollout, moved_at=None, stalled_at=None)
    # The rollout of 401.0.0 may go on after that of 402.0.0 has replaced it. Its moves count too.
    earlier = (replaced.moved_at or 0 for replaced in state.earlier.values())
    moved_at = max((rollout.moved_at or now, *earlier))
    still_for = now - moved_at
    has_not_moved_since_stall = moved_at < (rollout.stalled_at or 0)
    if has_not_moved_since_stall or _is_held_up(rollout, still_for):
        is_stalled = True
    elif _is_overdue(state.group.policy, moved_at, now):
        # `RESERVED_FOR` is the eight days that machines get for their own reboot windows.
        is_in_time = still_for <= RESERVED_FOR
        is_excused = is_in_time and _only_waits(state, rollout, group_count, snapshot)
        is_stalled = not is_excused
    else:
        is_stalled = False
    stalled_at = (rollout.stalled_at or now) if is_stalled else None
    return replace(rollout, moved_at=moved_at, stalled_at=stalled_at)


def _is_held_up(rollout: Rollout, still_for: float) -> bool:
    """Return whether a rollout is on hold in a way that counts as a stall.

    `still_for` is the time since the rollout last moved. Each flavor or architecture is put on hold
    separately, in `by_variant`. `holds_reboots` marks a hold that silent machines have caused,
    which does not get the hour to end by itself.
    """
    has_silence = any(stage.holds_reboots for stage in rollout.by_variant.values())
    may_end = thresholds.has_default_rules(rollout.plan) and not has_silence and still_for < HOUR
    return bool(holds.reasons(rollout)) and not may_end


def _has_work(rollout: Rollout, group_count: GroupCount) -> bool:
    """Return whether a rollout still has machines to update."""
    # A plan may end below 100 %. The machines outside its last share are then not waited for.
    if rollout.plan.stages and rollouts.is_last_stage(rollout) and rollout.percent < 100:
        return rollout.updated < rollout.members
    # If all machines of the group have been silent for so long that they count as gone, the
    # count is empty. The rollout has not ended then, and must still be able to stall.
    are_all_gone = rollout.had_members and not group_count.versions
    return group_count.updated < group_count.members or are_all_gone


def _only_waits(
    state: GroupState, rollout: Rollout, group_count: GroupCount, snapshot: Snapshot
) -> bool:
    """Return whether a rollout waits for nothing but its machines' own reboot windows.

    All machines that put off their reboot must name that reason, and nothing else, such as missing
    files, may block the rollout. At 100 %, the reboots must also be enough: if the stage requires
    90 % success and 2 of 10 machines have failed, waiting for the other 8 does not help.
    """
    if not snapshot.reboot_waits or not all(map(_is_own_window, snapshot.reboot_waits)):
        return False
    not_failed = group_count.members - group_count.failed
    can_succeed = machine_counts.is_enough(rollout, not_failed, group_count)
    if rollout.percent >= 100 and not can_succeed:
        return False
    return not progress.blocker(state, rollout, group_count)


def _is_own_window(reason: str) -> bool:
    """Return whether a machine's reason for putting off its reboot is its own reboot window.

    The reason is free text. It counts if it has the word "window" and not the word "lock". A
    machine that gives no reason is assumed to wait for its window.
    """
    words = re.findall(r"\w+", reason.lower())
    return reason in ("", UNEXPLAINED_WAIT) or ("window" in words and "lock" not in words)


def _is_overdue(policy: Policy, moved_at: float, now: float) -> bool:
    """Return whether a rollout that last moved at `moved_at` should have moved again by now.

    The rollout gets a day, or the period of the group's limit plus an hour if that is longer. If
    the group has windows, the first one after the last move must also have opened six hours ago.
    """
    limit_seconds = policy.period + HOUR if policy.max_per_period else 0
    if now < moved_at + max(DAY, limit_seconds):
        return False
    # Step forward from the last move to a time when no window is open. The wait at that time ends
    # when the next window opens. Without such a time within a day, windows are no excuse.
    for minutes in range(0, 24 * 60, 15):
        if closed := limits.window_wait(policy, moved_at + 60 * minutes):
            return now >= (closed.until or 0) + _WINDOW_GRACE
    return True


def explain(
    state: GroupState, rollout: Rollout, machine: MachineRecord, now: float
) -> AwaitedMachine:
    """Say what a machine that a rollout waits for is doing.

    `machine.target` is the release that the machine was told to install: the rollout's version, or
    an update barrier on the way to it. `installed_in` is set from the installation of that release
    until the update has succeeded or failed.
    """
    is_granted = machine.granted_for == rollout.version
    is_overdue = machine.last_seen < machine_counts.overdue_before(state.group.policy, now)
    if is_overdue or machine.state in (State.SILENT, State.GONE):
        text = f"not seen since {moment(machine.last_seen)}"
        if state.catalog.runs(machine.version, rollout.version):
            text = f"updated, and {text}"
        elif is_granted and machine.installed_in is not None:
            text = f"installed {machine.target}, and {text}"
    elif is_granted and machine.failed_version == machine.target:
        text = f"its update failed: {machine.error_text}"
    elif machine.reason_text and machine.reason != Reason.UP_TO_DATE:
        text = machine.reason_text
    else:
        text = f"{machine.state} since {moment(machine.changed_at)}"
    return AwaitedMachine(machine.id, machine.alias, machine.state, machine.last_seen, text)

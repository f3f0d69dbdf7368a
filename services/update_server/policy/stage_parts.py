"""Give each machine its `Part` in a rollout's stage. The module `evidence` counts the parts.

A machine has *soaked* once it has run the release for the stage's soak time. A `MachineCount`
stands for several machines in the same situation.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence

from services.update_server.model import UNDER_WAY, Reason, Rollout, State, same_version
from services.update_server.policy.machine_counts import (
    DAY,
    RESERVED_FOR,
    MachineCount,
    awaits_update,
    total,
)

_UNABLE = (Reason.FAILED, Reason.ROLLED_BACK, Reason.NOT_SIGNED, Reason.FLOOR, Reason.MACHINE)
"""The reasons of the machines that need the release, but cannot or will not install it."""


class Part(enum.Enum):
    """The part that a machine has in a stage."""

    SOAKED = enum.auto()
    SOAKING = enum.auto()
    """It runs the release, but not yet for the soak time."""
    MISSING = enum.auto()
    """It may have booted the release, and is silent without having soaked."""
    ROLLED_BACK = enum.auto()
    UPDATING = enum.auto()
    """It has a grant, and is on its way."""
    EXPECTED = enum.auto()
    """It has a place, and is about to take it."""
    SPARE = enum.auto()
    """It could be a substitute."""
    UNABLE = enum.auto()
    """It needs the release, but has failed, cannot install it, or has taken too long."""
    EXEMPT = enum.auto()
    """The rollout is not meant for it."""


UPDATED = (Part.SOAKED, Part.SOAKING)
HAS_PLACE = (*UPDATED, Part.UPDATING)
ACTIVE_CANARY = (*HAS_PLACE, Part.EXPECTED, Part.MISSING, Part.ROLLED_BACK)
"""While a named canary has one of these parts, no other machine stands in for the canaries."""
NOT_EXEMPT = tuple(part for part in Part if part is not Part.EXEMPT)


class Parts(dict[MachineCount, Part]):
    """Some machines, each with its part."""

    def only(self, test: Callable[[MachineCount], object]) -> Parts:
        """Return those that pass a test."""
        return Parts({count: part for count, part in self.items() if test(count)})

    def count(self, *parts: Part) -> int:
        """Return the number of machines that have one of some parts."""
        return total(count for count, part in self.items() if part in parts)


def assign(rollout: Rollout, machines: Sequence[MachineCount], soak: float, waited: float) -> Parts:
    """Return the parts of one variant's machines. `soak` and `waited` are as in `part_of`."""
    parts = Parts({count: part_of(rollout, count, soak, waited) for count in machines})
    # A soaked machine normally still counts when it falls silent. But if mainly the updated
    # machines do, the release may be killing them after the soak time, and they count as missing.
    for count in _vanished(rollout, machines):
        if parts[count] is Part.SOAKED:
            parts[count] = Part.EXEMPT if count.forgiven else Part.MISSING
    return parts


def part_of(rollout: Rollout, count: MachineCount, soak: float, waited: float) -> Part:
    """Return the part that some machines have in a stage.

    `soak` is the stage's soak time, and `waited` is how long the stage has waited for its machines.
    Both are in seconds.
    """
    if count.strike == State.ROLLED_BACK and not count.succeeded:
        return Part.ROLLED_BACK
    # Cloned machines share an ID, and so one record. If one clone has failed and another runs the
    # version, the record has a `failure` and has not `succeeded`, and proves nothing.
    has_run = count.has_updated and (count.succeeded or not count.failure)
    if has_run and count.soaked_for >= soak:
        return Part.SOAKED
    is_running = has_run and same_version(count.version, rollout.version)
    if is_running and not count.is_silent:
        return Part.SOAKING
    # A machine that the release has broken cannot report that it has booted the release. So it is
    # enough that the machine fell silent during its update, or after installing it.
    may_have_booted = (
        is_running or count.strike == State.SILENT or (count.granted and count.installed)
    )
    if may_have_booted and count.is_silent and not count.forgiven:
        return Part.MISSING
    if not awaits_update(rollout, count):
        return Part.EXEMPT
    return _part_before_update(rollout, count, waited)


def _part_before_update(rollout: Rollout, count: MachineCount, waited: float) -> Part:
    """Return the part of machines that the rollout has yet to update."""
    if count.is_updating:
        return _part_during_update(count, waited)
    # A named canary keeps its place for a day, whatever its state.
    if count.is_canary and waited < DAY:
        return Part.EXPECTED
    is_in_other_rollout = count.state in UNDER_WAY and not count.granted
    # If our rollout has ended, the other one is for a newer release, and they do not need ours.
    if is_in_other_rollout and rollout.ended_at is not None:
        return Part.EXEMPT
    # Otherwise the other rollout is for an older release, which they are about to give up for ours.
    # What keeps them from installing that older release does not make them unable here.
    cannot_update = count.failure == State.FAILED or count.reason in _UNABLE
    if cannot_update and not is_in_other_rollout:
        return Part.UNABLE
    # After eight days, the stage stops counting on the machines of its share that have not started,
    # and on silent ones.
    if waited >= RESERVED_FOR and (count.in_share or count.is_silent):
        return Part.UNABLE
    # A machine outside the share that has a record was a substitute before.
    is_invited = count.in_share or count.has_record
    return Part.EXPECTED if is_invited and not count.is_silent else Part.SPARE


def _part_during_update(count: MachineCount, waited: float) -> Part:
    # An update that has not ended after eight days no longer keeps its place. For a canary,
    # the days count from when the stage began to wait. For any other machine, they begin again
    # when its record changes.
    under_way_for = waited if count.is_canary else min(count.age, waited)
    return Part.UPDATING if under_way_for < RESERVED_FOR else Part.UNABLE


def _vanished(rollout: Rollout, machines: Sequence[MachineCount]) -> list[MachineCount]:
    """Return the silent machines that run the version, if the release is the likely cause.

    That is assumed if all updated machines are silent, or if more than half of them are, while less
    than half of the machines on other versions are. If 6 of 10 updated machines are silent, and 2
    of 90 others, the 6 are returned. If 60 of the 90 are silent too, as in an outage, none is.
    """

    def silent_share(counts: list[MachineCount]) -> float:
        return total(count for count in counts if count.is_silent) / max(total(counts), 1)

    running = {count for count in machines if same_version(count.version, rollout.version)}
    silent_among_updated = silent_share(
        [count for count in running if count.has_updated and not count.forgiven]
    )
    silent_among_others = silent_share([count for count in {*machines} - running if count.in_group])
    is_singled_out = silent_among_updated == 1 or silent_among_updated > 0.5 > silent_among_others
    return [count for count in running if count.is_silent and is_singled_out]

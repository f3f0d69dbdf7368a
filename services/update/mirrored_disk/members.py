"""Decide from their superblocks which members of the array have the newest data. It does no I/O.

md, Linux's software RAID, counts *events* in the superblock of each member that it writes. A member
that was absent for a write has a lower count, and the others have recorded that its role is vacant.

A stale member that is alone cannot know that it is stale. So while the array lacks a disk, the
firmware keeps a `Survivor`, which no change of disks takes away.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from uuid import UUID


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """The superblock of a member.

    Attributes:
        disk: the kernel's name for the disk, such as sda.
        role: its place in the array, or None until it has been rebuilt.
        active: the roles that were taken when it was last written.
    """

    disk: str
    array: UUID
    uuid: UUID
    events: int
    role: int | None
    active: frozenset[int]


@dataclass(frozen=True, slots=True)
class Survivor:
    """A member that has run without another. Members with fewer `events` have missed writes."""

    array: UUID
    uuid: UUID
    events: int


@dataclass(frozen=True, slots=True)
class Selection:
    """The members to start the array with. The first is the newest.

    Attributes:
        is_complete: whether all members are there that were in the array when it last ran.
        is_outdated: whether a newer member is known to exist, and is absent.
    """

    current: tuple[Member, ...] = ()
    is_complete: bool = False
    is_outdated: bool = False


def select(members: Sequence[Member], survivor: Survivor | None) -> Selection:
    """Select among the members of one array. Of two clones, the earlier one is taken."""
    rebuilt = [member for member in members if member.role is not None]
    if not rebuilt:
        return Selection()
    # With equal counts, the member that has seen the other leave was written last.
    newest = max(rebuilt, key=lambda member: (member.events, -len(member.active)))
    if survivor and survivor.array != newest.array:
        survivor = None
    surviving_member = next(
        (member for member in rebuilt if survivor and member.uuid == survivor.uuid), None
    )
    # If two members have each run without the other, the one that the firmware names wins.
    if surviving_member and _have_diverged(surviving_member, newest):
        newest = surviving_member
    current = _in_step_with(newest, rebuilt)
    unbuilt_events = [member.events for member in members if member.role is None]
    being_rebuilt = sum(events >= newest.events - 1 for events in unbuilt_events)
    # The count of a member that was being rebuilt proves that its source has got that far.
    proven_events = max(
        [survivor.events if survivor else 0, *(events - 1 for events in unbuilt_events)]
    )
    return Selection(
        current,
        is_complete=len(current) + being_rebuilt >= len(newest.active),
        is_outdated=surviving_member is None and newest.events < proven_events,
    )


def _in_step_with(newest: Member, rebuilt: Sequence[Member]) -> tuple[Member, ...]:
    """Return `newest`, and for each other role the first member that has missed no write."""
    by_role = {newest.role: newest}
    for member in rebuilt:
        # A power cut can come between the writes of two superblocks.
        is_recent = newest.events - 1 <= member.events <= newest.events
        if is_recent and member.role in newest.active and newest.role in member.active:
            by_role.setdefault(member.role, member)
    return tuple(by_role.values())


def may_rejoin(member: Member, in_array: Sequence[Member]) -> bool:
    """Return whether a member that the array does not use has nothing that rebuilding would lose.

    It would lose data if it has run without the others, or if it is a clone of a member, which is
    somebody's backup.
    """
    return not any(
        member.uuid == other.uuid or _has_run_without(member, other) for other in in_array
    )


def survivor_after(
    current: Sequence[Member], known: Survivor | None, *, is_degraded: bool
) -> Survivor | None:
    """Return what the firmware should keep, once the array runs with the `current` members."""
    newest = current[0]
    if is_degraded:
        # After a power cut between two superblocks, the absent member is one event ahead.
        # The noted count is higher still, so that such a member is found to be outdated too.
        return Survivor(newest.array, newest.uuid, newest.events + 2)
    # If nothing was written in the absence of a member, that member has not fallen behind.
    is_void = known is not None and known.events >= min(member.events for member in current)
    return None if is_void else known


def _has_run_without(member: Member, other: Member) -> bool:
    return member.role is not None and other.role is not None and other.role not in member.active


def _have_diverged(one: Member, other: Member) -> bool:
    return _has_run_without(one, other) and _has_run_without(other, one)

"""Carry out a move that `moves` has planned, whichever command has asked for it.

Every move ends by one rule. Its source stays on record until the group is healthy on the new
machine: as the assignment of an old copy that still runs, or else as `Job.source`. If the group
fails there, or is not healthy within `START_TIMEOUT_S`, it goes on to another machine. When none is
left to try, it returns to the source.
"""

from __future__ import annotations

from typing import Protocol

from services.fleet.engine import moves
from services.fleet.engine.moves import Move
from services.fleet.engine.records import Job, MachineRecord
from services.fleet.engine.state import SHORT_ID_LENGTH, ClusterState
from services.fleet.goals import Failure
from services.fleet.model import START_TIMEOUT_S, JobState


class Scheduler(Protocol):
    """What a move needs of `scheduler.Scheduler`, which calls this module."""

    cluster: ClusterState

    def place(self, job: Job, host: MachineRecord, reason: str) -> None: ...

    def unassign(
        self, job: Job, host: MachineRecord, reason: str, *, graceful: bool = False
    ) -> None: ...

    def check_healthy(self, job: Job, machine_id: str) -> bool: ...


def begin(scheduler: Scheduler, move: Move, reason: str) -> None:
    """Place the units that start first, and stop those that stop first.

    There is one exception. Suppose that `web` starts first, and `report.timer` with `MachineOf=web`
    stops first. The timer is not stopped yet, because the new copy of `web` may still fail, and the
    move would then be undone. It is stopped along with the old `web`.
    """
    source = move.source.machine.id[:SHORT_ID_LENGTH]
    for job in move.starting_first:
        scheduler.place(job, move.target, f"it has moved from {source}: {reason}")
    for job in move.stopping_first:
        job.destination = move.target
        is_main = not job.unit.requirements.machine_of
        # The exception is for a follower that is not yet under way, while others start first.
        if is_main or job.source or not move.starting_first:
            _stop(scheduler, job, move.source, reason)


def follow(scheduler: Scheduler, job: Job, host: MachineRecord) -> None:
    """End the move of a unit's group to `host` if it is healthy there, or redirect the move."""
    cluster = scheduler.cluster
    machine_id = host.machine.id
    if job.unit.requirements.run_once:  # A job that fails is not repeated.
        cluster.set_source(job, None)
    group = moves.group_of(cluster, job)
    # A unit is moving if it has stopped on its source, or still has an old copy there.
    moving = [member for member in group if member.source or len(member.assignments) > 1]
    launched = [member for member in moving if member.unit.desired is JobState.LAUNCHED]
    awaited = [member for member in launched if not scheduler.check_healthy(member, machine_id)]
    if not awaited:
        _finish(scheduler, moving, host)
    elif all(member.has_one_version for member in group):  # An update judges its own moves.
        for member in awaited:
            if _redirect_on_failure(scheduler, member, group, host):
                return


def try_another_machine(
    scheduler: Scheduler, group: list[Job], host: MachineRecord, reason: str
) -> bool:
    """Move a group on from a machine where it has failed. Return False if none is left to try."""
    for member in group:
        member.failed_moves[host.machine.id] = reason
    target = moves.find_target(scheduler.cluster, group, host)
    if isinstance(target, str):
        return False
    redirect(scheduler, group, host, target, reason)
    return True


def redirect(
    scheduler: Scheduler, group: list[Job], host: MachineRecord, target: MachineRecord, reason: str
) -> None:
    """Send a group that has been moving to `host` to `target` instead, which may be its source.

    A unit whose old copy still runs is simply placed on `target` and removed from `host`. The
    others make an ordinary move from `host`, but keep their original source on record.
    """
    cluster = scheduler.cluster
    source = _source_of(scheduler, group)
    without_old_copy = [member for member in group if not moves.old_hosts(cluster, member)]
    move = moves.between(cluster, without_old_copy, host, target)
    for member in group:
        if member not in without_old_copy:
            where = "it kept running there" if member.is_wanted_on(target) else "it was moved there"
            scheduler.place(member, target, f"{where}, because {reason}")
            scheduler.unassign(member, host, reason)
    for member in move.stopping_first:
        cluster.set_source(member, source)
    begin(scheduler, move, reason)


def _redirect_on_failure(
    scheduler: Scheduler, job: Job, group: list[Job], host: MachineRecord
) -> bool:
    """Redirect a group if `job` has failed on `host`, or is overdue. Return whether it has.

    There are two reasons to wait for the deadline after a failure. If the old copy is down too,
    either may recover. And if another unit is healthy on `host`, but its old copy is not, leaving
    would take that unit down. Such a group stays on `host` in the end.
    """
    cluster = scheduler.cluster
    machine_id = host.machine.id
    source = _source_of(scheduler, [job])
    if source is None or source is host:
        return False
    is_overdue = cluster.is_overdue(job.unit.name, machine_id, START_TIMEOUT_S)
    failure = moves.failure_of(job, host)
    down_on_source = [m for m in group if m.is_wanted_on(source) and not m.is_serving(source)]
    would_lose_copy = any(member.is_serving(host) for member in down_on_source)
    should_wait = failure is None or job in down_on_source or would_lose_copy
    if should_wait and not is_overdue:
        return False
    failure = failure or Failure("did not come up in time", machine_id)
    reason = f"the new copy of {moves.describe(job.unit.name, failure)}"
    if not would_lose_copy and try_another_machine(scheduler, group, host, reason):
        return True
    if _can_return(cluster, group, source) and not would_lose_copy:
        redirect(scheduler, group, host, source, reason)
    else:
        _finish(scheduler, group, host)
    return True


def _can_return(cluster: ClusterState, group: list[Job], source: MachineRecord) -> bool:
    return all(
        member.is_wanted_on(source) or moves.can_return(cluster, member, source) for member in group
    )


def _source_of(scheduler: Scheduler, group: list[Job]) -> MachineRecord | None:
    for job in group:
        if job.source:
            return job.source
        if old_hosts := moves.old_hosts(scheduler.cluster, job):
            return max(old_hosts, key=job.is_serving)  # Prefer one on which it is healthy.
    return None


def _finish(scheduler: Scheduler, group: list[Job], host: MachineRecord) -> None:
    """Stop the old copies of a group, and the units that were waiting to follow it."""
    cluster = scheduler.cluster
    reason = f"it runs on {host.machine.id[:SHORT_ID_LENGTH]}"
    for member in group:
        cluster.clear_deadline(member.unit.name)
        cluster.set_source(member, None)
        if member.has_one_version:
            _stop_followers(scheduler, member, reason)
        for other in cluster.hosts_of(member):
            if other is not host:
                scheduler.unassign(member, other, reason, graceful=True)


def _stop_followers(scheduler: Scheduler, job: Job, reason: str) -> None:
    """Stop the units that wait beside a unit's old copies to follow it."""
    cluster = scheduler.cluster
    for old in moves.old_hosts(cluster, job):
        for name in cluster.followers.get(job.unit.name, ()):
            follower = cluster.jobs[name]
            if follower.holder is old and follower.destination and follower.is_placed:
                _stop(scheduler, follower, old, reason)


def _stop(scheduler: Scheduler, job: Job, host: MachineRecord, reason: str) -> None:
    """Stop a unit that is to start elsewhere, and record where it comes from.

    A unit that has ended by itself says nothing about the next machine, and a failed sidekick must
    not hold its group back. Such a unit gets no source, so its move ends with its placement.
    """
    state = job.states.get(host.machine.id)
    has_ended = state is not None and state.active == "inactive"
    is_sidekick = bool(job.unit.requirements.machine_of)
    is_excused = moves.failure_of(job, host) and (has_ended or is_sidekick)
    if job.source is None and not is_excused:
        scheduler.cluster.set_source(job, host)
    scheduler.cluster.clear_deadline(job.unit.name)
    scheduler.unassign(job, host, reason, graceful=True)

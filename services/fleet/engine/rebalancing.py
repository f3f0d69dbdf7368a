"""Plan and carry out `fleetctl rebalance`, which spreads the units evenly over the machines.

The plan is made once, and stored in the `Rebalance` goal. It has two parts:

1. An instance that shares its machine with others of its template moves to a machine with fewer.
2. A machine with more units than the average, rounded up, gives units to machines that have at
   least two fewer. Such a move never undoes the first part.

Units with `MachineID=` or local data, and those that `MachineOf=` ties together, do not move.
Cordoned machines neither give nor take units.

For example, A has `web@1`, `web@2`, `api` and `cache`, and B is empty. The first part moves `web@1`
to B. A then has three units and the average is two, so the second part moves `api` too.
"""

from __future__ import annotations

from dataclasses import replace

from services.fleet.engine import handover, moves
from services.fleet.engine.moves import Move
from services.fleet.engine.records import Job, MachineRecord
from services.fleet.engine.scheduler import Scheduler
from services.fleet.engine.state import ClusterState, Reservations
from services.fleet.goals import GoalChange, PlannedMove, Rebalance

MAX_MOVES = 2000
"""The limit for one rebalancing, whose plan has to fit into one key."""


def advance(scheduler: Scheduler, goal: Rebalance) -> GoalChange | None:
    """Plan the moves, or begin those whose turn has come. Return the goal's change, if it has one.

    A planned move that has become impossible is skipped.
    """
    cluster = scheduler.cluster
    if goal.moves is None:
        with cluster.reservations() as reservations:
            return GoalChange(replace(goal, moves=_Planner(cluster, reservations).plan()))
    under_way = [_advance_move(scheduler, planned) for planned in goal.moves]
    return None if any(under_way) else GoalChange(replace(goal, done=True))


def preview(cluster: ClusterState) -> dict[str, str]:
    """Return the units that a rebalancing would move, without moving them.

    Each maps to the reason why its move would interrupt it, such as "it must not run twice". The
    reason is "" for a move that causes no interruption.
    """
    with cluster.reservations() as reservations:
        planner = _Planner(cluster, reservations)
        return {move.name: planner.interruptions.get(move.name, "") for move in planner.plan()}


def separating_move(cluster: ClusterState, job: Job) -> Move | None:
    """Return the move that takes an instance to a machine with fewer instances of its template.

    Return None unless the move makes the spread more even. Going from a machine with 2 instances to
    one with 0 does, but going to one with 1 would only swap the numbers. A unit that asks for bin
    packing is not moved.
    """
    host = job.holder
    if host is None or host.instances_of(job) < 2 or job.unit.requirements.pack:
        return None
    move = moves.plan(cluster, job, host)  # A string says why no move is possible.
    if isinstance(move, str) or move.target.instances_of(job) + 1 >= host.instances_of(job):
        return None
    return move


def _advance_move(scheduler: Scheduler, planned: PlannedMove) -> bool:
    """Begin a planned move if its turn has come. Return whether the move is unfinished.

    Instances of one template move one at a time, so `web@2` waits while `web@1` moves. If `web@2`
    has to stop before it can start elsewhere, it also waits until `web@1` is up.
    """
    cluster = scheduler.cluster
    job = cluster.jobs.get(planned.name)
    source = cluster.host(planned.source)
    if job is None:  # The unit has been destroyed.
        return False
    if moves.is_moving(cluster, job) or planned.name in cluster.updating:
        return True
    if job.holder is not source or not job.is_placed:  # It has moved, or has lost its machine.
        return False
    if job.failed_moves:  # Its move has failed, and it is back on its source.
        return False
    move = moves.plan(cluster, job, source, cluster.host(planned.target))
    if isinstance(move, str):  # The move has become impossible.
        return False
    if not moves.awaited_sibling(cluster, job, until_up=bool(move.stopping_first)):
        handover.begin(scheduler, move, planned.reason)
    return True


class _Planner:
    """The planning of the moves. Each one is reserved, so that later ones see its effect."""

    def __init__(self, cluster: ClusterState, reservations: Reservations) -> None:
        self._cluster = cluster
        self._reservations = reservations
        hosts = sorted(cluster.hosts.values(), key=lambda host: host.machine.id)
        self._held = {
            host: _held_by(cluster, host)
            for host in hosts
            if host.alive and not host.machine.cordoned
        }
        self._counts = {host: len(jobs) for host, jobs in self._held.items()}
        self._moves: dict[str, PlannedMove] = {}
        self.interruptions: dict[str, str] = {}

    def plan(self) -> tuple[PlannedMove, ...]:
        movable = [
            (host, job) for host, jobs in self._held.items() for job in jobs if self._may_move(job)
        ]
        for _, job in movable:
            job.failed_moves.clear()  # Machines to which earlier moves have failed are tried again.
        self._separate_instances(movable)
        self._even_out_counts(movable)
        return tuple(self._moves.values())[:MAX_MOVES]

    def _separate_instances(self, movable: list[tuple[MachineRecord, Job]]) -> None:
        for host, job in movable:
            if move := separating_move(self._cluster, job):
                self._add(job, move, f"the machine has {host.instances_of(job)} of its instances")

    def _even_out_counts(self, movable: list[tuple[MachineRecord, Job]]) -> None:
        before = dict(self._counts)
        average = -(-sum(before.values()) // max(1, len(before)))  # Rounded up.
        for host, job in movable:
            if self._counts[host] > average and job.unit.name not in self._moves:
                move = moves.plan(self._cluster, job, host)
                if isinstance(move, Move) and self._evens_out(job, move):
                    reason = f"the machine has {before[host]} units, and the target is {average}"
                    self._add(job, move, reason)

    def _may_move(self, job: Job) -> bool:
        """Return whether a unit may move: nothing ties it to its machine, and it has one copy."""
        requirements = job.unit.requirements
        has_followers = bool(self._cluster.followers.get(job.unit.name))
        is_tied = requirements.machine or requirements.machine_of or has_followers
        is_settled = job.is_placed and len(job.assignments) == 1 and not job.source
        may_have_data = self._cluster.has_local_data(job) or moves.reason_to_await_volumes([job])
        return is_settled and not is_tied and not may_have_data

    def _evens_out(self, job: Job, move: Move) -> bool:
        """Return whether a move evens out the numbers of units, and keeps instances apart.

        The target must have at least two units fewer than the source. It must also have no instance
        of the unit's template, or fewer than the source has.
        """
        gathers = move.target.instances_of(job) >= max(1, move.source.instances_of(job))
        return self._counts[move.target] + 1 < self._counts[move.source] and not gathers

    def _add(self, job: Job, move: Move, reason: str) -> None:
        if interruption := moves.interruption(move, job):
            self.interruptions[job.unit.name] = interruption
            reason += f"; it stops first, because {interruption}"
        self._reservations.remove(move.source, job)
        self._reservations.add(move.target, job)
        self._counts[move.source] -= 1
        self._counts[move.target] += 1
        self._moves[job.unit.name] = PlannedMove(
            job.unit.name, _id(move.source), _id(move.target), reason
        )


def _held_by(cluster: ClusterState, host: MachineRecord) -> list[Job]:
    jobs = (cluster.jobs[name] for name in sorted(host.jobs))
    return [job for job in jobs if job.holder is host]


def _id(host: MachineRecord) -> str:
    return host.machine.id

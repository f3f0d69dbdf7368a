"""Move the units off a drained machine, and report which units are left on it and why.

The engine calls `advance` after each batch of events, until the machine is uncordoned. So a unit
that fits nowhere else moves as soon as another machine has capacity. Global units are not moved.

Each unit that is still on the machine, or may have to return to it, is reported in one of three
ways:

- `MOVING`: its new copy is starting on another machine, or its old copy is stopping.
- `WAITING`: a job, an update, another move or a container's start has to end first.
- `STAYING`: it has local data, no other machine fits it, or it has failed on the others. A drain
  with `force` moves or stops the unit instead.

For example, machine A has `web@1`, `web@2`, and `db` with `MachineID=A`. The first pass starts
`web@1` on B, lets `web@2` wait for it, and reports that `db` stays. A later pass moves `web@2`.

A `Job` is the engine's record of any unit. In prose, a *job* is a unit that runs to its end.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.fleet.engine import failures, handover, moves
from services.fleet.engine.moves import Move
from services.fleet.engine.records import Job, MachineRecord
from services.fleet.engine.scheduler import Scheduler
from services.fleet.engine.state import SHORT_ID_LENGTH, Reservations
from services.fleet.goals import STILL_RUNNING, DrainReport, Progress, RemainingUnit
from services.fleet.model import CANNOT_STOP, Drain

REASON = "its machine is being drained"


def advance(scheduler: Scheduler, host: MachineRecord, drain: Drain) -> DrainReport:
    """Begin the moves that can begin now, and return what is left on the machine."""
    cluster = scheduler.cluster
    remaining: dict[str, RemainingUnit] = {}
    with cluster.reservations() as reservations:
        draining = _Draining(scheduler, host, drain, reservations)
        for job in [cluster.jobs[name] for name in sorted(host.jobs)]:
            if job.unit.name not in remaining and not job.unit.requirements.is_global:
                remaining |= {unit.name: unit for unit in draining.advance(job)}
    # A unit that has left still counts until its move has ended, because it may have to return.
    for name, job in host.departed.items():
        if name not in remaining and moves.is_moving(cluster, job):
            remaining[name] = RemainingUnit(name, Progress.MOVING, _arrival(job))
    # A machine may keep running a unit that the registry lacks, as after etcd was restored from an
    # older backup. The engine cannot move such a unit.
    for name in host.machine.kept:
        reason = "the machine keeps it against the registry: see `fleetctl recover`"
        remaining[name] = RemainingUnit(name, Progress.STAYING, reason)
    units = tuple(remaining[name] for name in sorted(remaining))
    return DrainReport(host.machine.id, drain.id, units, dict(host.interruptions))


class _Draining:
    """One pass over a machine's units.

    A group that has to wait reserves its capacity on the target until the end of the pass, so that
    the next group is not planned into the same capacity.
    """

    def __init__(
        self, scheduler: Scheduler, host: MachineRecord, drain: Drain, reservations: Reservations
    ) -> None:
        self._scheduler = scheduler
        self._cluster = scheduler.cluster
        self._host = host
        self._drain = drain
        self._reservations = reservations

    def advance(self, job: Job) -> list[RemainingUnit]:
        """Begin to move a unit's group if that is possible, and return the progress.

        A unit that has already begun to leave is reported without its group. `job.holder` is the
        machine that owns the unit, which is the new machine once a move has begun.
        """
        if not self._host.alive:
            return _all([job], Progress.STAYING, "the machine is down")
        if not job.is_wanted_on(self._host):
            return [self._stopping(job)]
        if job.holder is not self._host:
            return [self._old_copy(job)]
        group = moves.group_of(self._cluster, job)
        if busy := self._other_work(group):
            return _all(group, Progress.WAITING, busy)
        keeps_data = self._drain.keep_single_writers or not self._drain.force
        if keeps_data and (reason := moves.reason_to_stay(self._cluster, group)):
            return _all(group, Progress.STAYING, reason)
        if keeps_data and (reason := moves.reason_to_await_volumes(group)):
            return _all(group, Progress.WAITING, reason)
        move = moves.plan(self._cluster, job, self._host, force=True)  # Data was checked above.
        if isinstance(move, str):
            return self._without_target(group, move)
        return self._begin_or_wait(move)

    def _other_work(self, group: list[Job]) -> str:
        """Return why a group has to wait for an update or another move, or "" if it need not."""
        for job in group:
            if job.unit.name in self._cluster.updating:
                return f"{job.unit.name} is being updated"
            if moves.is_moving(self._cluster, job):
                return f"{job.unit.name} is still arriving on this machine"
            for name in job.unit.requirements.machine_of:
                if (peer := self._cluster.jobs.get(name)) and peer.holder is not self._host:
                    return f"it follows {name}"
        return ""

    def _begin_or_wait(self, move: Move) -> list[RemainingUnit]:
        for job in move.group:
            if interruption := moves.interruption(move, job):
                self._host.interruptions[job.unit.name] = interruption
        if reason := self._reason_to_wait(move):
            for job in move.group:
                self._reservations.add(move.target, job)
            return _all(move.group, Progress.WAITING, reason)
        handover.begin(self._scheduler, move, REASON)
        return _all(move.group, Progress.MOVING, f"it moves to {_short(move.target)}")

    def _reason_to_wait(self, move: Move) -> str:
        """Return why a planned move cannot begin yet, or "" if it can.

        A unit in `move.starting_first` starts on the target before it stops here. One in
        `move.stopping_first` stops here first, and so is down for a moment. Take `web@2`:

        - It waits while `web@1` is moving or being updated, because siblings move one at a time.
        - If it stops first, it also waits while `web@1` is still starting, so that both are not
          down at once.
        - If it stops first and is not healthy anyway, its move takes nothing down, so it waits for
          no sibling.
        """
        for job in move.group:
            if job.is_serving(self._host) or job in move.starting_first:
                stops_first = job in move.stopping_first
                if sibling := moves.awaited_sibling(self._cluster, job, until_up=stops_first):
                    return f"it waits until {sibling.unit.name} is up"
        return self._running_job(move)

    def _running_job(self, move: Move) -> str:
        """Return the reason to wait for a job that the move could cut short, or ""."""
        # A current agent lets a running job finish before it stops it, but older agents may cut it
        # short, so the drain waits for such jobs itself. An agent of base 2027-01-04 spares only a
        # timer's job. An earlier one, which reports no `last_run` of timers, spares none.
        at_risk = [job for job in move.group if job.unit.requirements.run_once]
        for timer, job in moves.timer_jobs(move.group):
            timer_state = timer.states.get(self._host.machine.id)
            at_risk = [other for other in at_risk if other is not job]
            if timer_state is not None and not timer_state.last_run:
                at_risk.append(job)
        for job in at_risk:
            if job.is_running_on(self._host) and not self._drain.force:
                return f"{job.unit.name} {STILL_RUNNING}"
        return ""

    def _without_target(self, group: list[Job], reason: str) -> list[RemainingUnit]:
        """Report on a group that no other machine can take, or stop it if the drain is forced."""
        for job in group:
            # Before giving up on `web@2`, wait for `web@1` on another machine in two cases:
            # - `web@1` is moving or being updated, which may free capacity for `web@2`.
            # - `web@1` is starting, and `web@2` is the last healthy instance. The service would be
            #   down if this machine stopped now.
            is_last = self._cluster.is_last_healthy_copy(job, self._host)
            sibling = moves.awaited_sibling(self._cluster, job, until_up=is_last)
            if sibling and self._host.machine.id not in sibling.assignments:
                return _all(group, Progress.WAITING, f"it waits until {sibling.unit.name} is up")
        if not self._drain.force:
            return _all(group, Progress.STAYING, reason)
        return [self._force(job, reason) for job in group]

    def _force(self, job: Job, reason: str) -> RemainingUnit:
        """Stop a unit here without a replacement. If it was healthy, note the interruption."""
        if job.is_serving(self._host):
            self._host.interruptions[job.unit.name] = reason
        self._scheduler.unassign(job, self._host, REASON)
        return RemainingUnit(job.unit.name, Progress.MOVING, "it is stopping")

    def _stopping(self, job: Job) -> RemainingUnit:
        """Report on a unit that this machine has been told to stop."""
        name = job.unit.name
        state = job.states.get(self._host.machine.id)
        if state is not None and state.cause.startswith(CANNOT_STOP):
            return RemainingUnit(name, Progress.STAYING, state.cause)
        # A job may finish its run first. A timer's service has no start time in `since`, and a
        # oneshot service is activating while it runs. With `force`, the run is cut short.
        may_finish = state is not None and (
            job.unit.requirements.run_once or not state.since or state.active == "activating"
        )
        if not (may_finish and job.is_running_on(self._host)):
            return RemainingUnit(name, Progress.MOVING, "it is stopping")
        if self._drain.force:  # This replaces the graceful removal, which would wait for the run.
            self._scheduler.unassign(job, self._host, REASON)
        return RemainingUnit(name, Progress.MOVING, f"{name} {STILL_RUNNING}")

    def _old_copy(self, job: Job) -> RemainingUnit:
        """Report on a copy that keeps running here until the new machine's copy is healthy."""
        name = job.unit.name
        holder = job.holder
        failure = moves.failure_of(job, holder) if holder else None
        if failure is None or name in self._cluster.updating:
            return RemainingUnit(name, Progress.MOVING, _arrival(job))
        reason = f"the new copy of {moves.describe(name, failure)}"
        # The new copy has failed. The old copy stays if it is healthy, unless the drain is forced.
        if self._drain.force or not job.is_serving(self._host):
            return self._force(job, reason)
        return RemainingUnit(name, Progress.STAYING, reason)


def _arrival(job: Job) -> str:
    """Say how far a unit has got on its new machine."""
    if job.holder is None:
        return "it waits for a machine"
    state = job.states.get(job.holder.machine.id)
    cause = failures.cause(state) if state else ""
    return f"it is starting on {_short(job.holder)}" + (f": {cause}" if cause else "")


def _all(group: Sequence[Job], progress: Progress, reason: str) -> list[RemainingUnit]:
    return [RemainingUnit(job.unit.name, progress, reason) for job in group]


def _short(host: MachineRecord) -> str:
    return host.machine.id[:SHORT_ID_LENGTH]

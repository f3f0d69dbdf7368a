"""The scheduler's state machine, which turns one event into placement and removal decisions.

An *assignment* tells one machine what to do with a unit. Of the machines that have one, the
*holder* is the one on which the unit is placed. The rules, in order of priority:

1. A healthy unit is not moved, unless a goal or its own requirements demand it. A new leader that
   reads a converged registry makes no decisions.
2. A unit has one holder. The holder changes when it has stopped and released the unit, when it has
   gone down, or when a move starts the unit on another machine first.
3. The units of a machine that goes down are rescheduled at once, unless they wait for it; see
   `moves.waits_for_machine`. With `CutOff.KEEP`, the old assignment remains until the unit runs
   elsewhere, so a machine that returns before then keeps running the unit without interruption.
4. Units with `MachineOf=` follow the unit that they name.
5. A new version of a unit starts on another feasible machine, and the old version runs until the
   new one is healthy. A unit that cannot move, or must not run twice, is updated in place.
6. A unit with `After=` is only loaded until its dependencies have started or failed. Once it has
   been launched, its dependencies no longer affect it.
7. If a machine has kept a unit running while the registry was lost, the unit is placed there.
   `cluster.keepers` has that machine for each such unit.
8. A unit that is unloaded or destroyed, and then started again, returns to its local data. Only
   if that machine is down when the unit is unloaded or destroyed, the data is given up.

For example, `web.service` runs on A, and a `UnitSet` brings a new version. That gives a `Placement`
on B, which becomes the holder. B reports the unit as active with a `StateSet`, which sets a timer.
If the unit is still up at the `HealthTimerFired`, that gives a `Removal` from A. A stops its copy,
and `UnitReleased` ends its assignment.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import replace

from services.fleet.engine import handover, moves
from services.fleet.engine.failures import UP
from services.fleet.engine.moves import Move
from services.fleet.engine.records import Job, MachineRecord
from services.fleet.engine.rollout import Rollout
from services.fleet.engine.state import SHORT_ID_LENGTH, ClusterState
from services.fleet.events import (
    AssignmentsObserved,
    DeadlinePassed,
    DrainOfDownMachine,
    Event,
    GoalGone,
    GoalSet,
    HealthTimerFired,
    MachineGone,
    MachineSet,
    Ready,
    StateSet,
    UnitGone,
    UnitReleased,
    UnitSet,
)
from services.fleet.goals import Origin
from services.fleet.model import Assignment, Data, JobState, Outcome, Placement, Removal, Unit
from services.fleet.unit_state import UnitState

Decision = Placement | Removal
_WRONG_METADATA = "the machine does not match its MachineMetadata="


def step(cluster: ClusterState, event: Event) -> tuple[Decision, ...]:
    """Apply an event to `cluster`, and return the decisions to commit, in order.

    `cluster` assumes that the decisions succeed. If one fails, the caller must correct the state
    with an `AssignmentsObserved` event.
    """
    return Scheduler(cluster).apply(event)


class Scheduler:
    """One round of decisions, which follow from an event or from a goal."""

    def __init__(self, cluster: ClusterState) -> None:
        self.cluster = cluster
        self.decisions: list[Decision] = []
        self.queue: deque[Job] = deque()
        """The jobs to reconcile, in order."""
        self.freed: dict[str, MachineRecord] = {}
        """The hosts that joined or gained free capacity, by machine ID."""

    def apply(self, event: Event) -> tuple[Decision, ...]:
        match event:
            case UnitSet(unit):
                job = self.on_unit_set(unit)
                job.revision = event.revision
            case UnitGone(name):
                if name in self.cluster.jobs:
                    job = self.cluster.jobs[name]
                    job.gone = True
                    self.give_up_lost_data(job)
                    self.queue.append(job)
            case MachineSet(machine):
                self.on_machine_up(self.cluster.set_machine(machine))
            case MachineGone(machine_id):
                self.on_machine_down(self.cluster.host(machine_id))
            case AssignmentsObserved():
                self.on_assignments_observed(event)
            case UnitReleased(name, machine_id):
                self.on_released(name, self.cluster.host(machine_id))
            case StateSet(state):
                self.on_state_set(state)
            case HealthTimerFired():
                self.on_health_timer(event)
            case GoalSet(goal):
                self.cluster.goals[goal.id] = goal
                self.cluster.index_updates()
            case GoalGone(goal_id):
                self.cluster.remove_goal(goal_id)
            case DeadlinePassed(subject):
                self.cluster.pass_deadline(event)
                if subject in self.cluster.jobs:
                    self.enqueue([subject])
            case DrainOfDownMachine():
                self.on_drain_of_down_machine(event)
            case Origin():
                self.cluster.restore_origin(event)
            case Ready():
                self.cluster.ready = True
                self.queue.extend(self.cluster.jobs.values())
        self.settle()
        return tuple(self.decisions)

    def settle(self) -> None:
        """Make the decisions that follow from what has changed so far."""
        while self.cluster.ready and (self.queue or self.freed):
            if self.queue:
                self.reconcile(self.queue.popleft())
            else:
                first_freed = next(iter(self.freed))
                self.retry_pending_on(self.freed.pop(first_freed))

    def mark_freed(self, host: MachineRecord) -> None:
        """Schedule a retry of the pending units on `host` for the end of this step."""
        self.freed[host.machine.id] = host

    def enqueue(self, names: Iterable[str]) -> None:
        """Queue units for reconciliation later in this step."""
        for name in names:
            self.queue.append(self.cluster.jobs[name])

    # Events

    def on_unit_set(self, unit: Unit) -> Job:
        job = self.cluster.jobs.get(unit.name)
        if job is None:
            job = self.cluster.add_job(unit)
        else:
            self._update_job(job, unit)
        self.queue.append(job)
        # A unit that lost against this one in a mutual `Replaces=` waits under this one's name.
        if blocked := self.cluster.pending.get(unit.name):
            self.enqueue(blocked)
        self.enqueue_successors(job)
        return job

    def _update_job(self, job: Job, unit: Unit) -> None:
        self.cluster.clear_pending(job)
        if unit.contents != job.unit.contents:
            for member in moves.group_of(self.cluster, job):
                member.failed_moves.clear()
        if unit.desired is JobState.INACTIVE and job.should_be_scheduled:
            self.give_up_lost_data(job)
        if unit.requirements != job.unit.requirements:
            for machine_id in job.assignments:
                self.mark_freed(self.cluster.hosts[machine_id])
        self.cluster.update_job(job, unit)
        job.gone = False

    def give_up_lost_data(self, job: Job) -> None:
        """Forget the unit's *home*, the machine that has its data, if that is down (rule 8)."""
        home = self.cluster.homes.get(job.unit.name)
        if home is not None and not home.alive:
            self.cluster.set_home(job, None)

    def on_drain_of_down_machine(self, event: DrainOfDownMachine) -> None:
        if event.drain or event.machine_id in self.cluster.drained:
            host = self.cluster.host(event.machine_id)
            self.cluster.set_drain(host, event.drain)
            self.enqueue(host.jobs)

    def on_machine_up(self, host: MachineRecord) -> None:
        self.enqueue(host.jobs)
        self.enqueue(name for name in host.machine.kept if name in self.cluster.jobs)
        self.queue.extend(self.cluster.global_jobs.values())
        self.mark_freed(host)

    def on_machine_down(self, host: MachineRecord) -> None:
        host.alive = False
        for name in host.jobs:
            self.cluster.jobs[name].states.pop(host.machine.id, None)
        self.enqueue(host.jobs)
        for name in host.jobs:
            self.enqueue(self.cluster.pending.get(name, ()))

    def retry_pending_on(self, host: MachineRecord) -> None:
        """Try to place pending units now that `host` has capacity.

        A unit that could not be placed waits in a queue of `cluster.pending`. If the queue's key is
        a string, the units wait for the machine or the unit that it names. Only the queue that
        names `host` is tried here.

        Any other key describes the requirements that the queue's units share. If web@1 still finds
        no machine, web@2 will find none either, so the rest of the queue is skipped. That does not
        follow if a conflict or a port excludes web@1 from certain machines (`excluded_hosts`).
        Other machines may be excluded for web@2, so it is tried too.
        """
        if not host.alive or host.machine.cordoned:
            return
        self._assign_global_units(host)
        for key, names in list(self.cluster.pending.items()):
            waits_for_another = isinstance(key, str) and key != host.machine.id[:SHORT_ID_LENGTH]
            if not waits_for_another:
                self._retry_queue(names, host)

    def _assign_global_units(self, host: MachineRecord) -> None:
        for job in self.cluster.global_jobs.values():
            absent = job.should_be_scheduled and host.machine.id not in job.assignments
            if absent and not self.cluster.infeasible_reason(host, job):
                self.assign(job, host, "it is global")

    def _retry_queue(self, names: Iterable[str], host: MachineRecord) -> None:
        cluster = self.cluster
        for job in [cluster.jobs[name] for name in names]:
            if host.infeasible_reason(cluster.scheduling_class(job)):
                break
            self.reconcile(job)
            if job.pending_key is not None and not any(cluster.excluded_hosts(job)):
                break

    def on_assignments_observed(self, event: AssignmentsObserved) -> None:
        """Replace a unit's assignments and holder with those that the registry really has."""
        cluster = self.cluster
        job = cluster.jobs.get(event.unit)
        if job is None:
            if not event.assignments and not event.machine:
                return
            # The unit is destroyed, but machines still have it. Track it until they release it.
            job = cluster.add_job(Unit(event.unit, ""))
            job.gone = True
        obsolete = [other_id for other_id in job.assignments if other_id not in event.assignments]
        for machine_id in obsolete:
            cluster.remove_assignment(cluster.hosts[machine_id], job)
        for machine_id, assignment in event.assignments.items():
            cluster.add_assignment(cluster.host(machine_id), job, assignment)
        holder = cluster.host(event.machine) if event.machine else None
        job.holder = holder
        self.queue.append(job)

    def on_released(self, name: str, host: MachineRecord) -> None:
        job = self.cluster.jobs.get(name)
        if job is not None and host.machine.id in job.assignments:
            self.cluster.remove_assignment(host, job)
            self.queue.append(job)
            self.enqueue_dependents(job)
            self.mark_freed(host)

    def on_state_set(self, state: UnitState) -> None:
        job = self.cluster.jobs.get(state.name)
        host = self.cluster.host(state.machine)
        if job is None or state.machine not in job.assignments:
            return
        if self.cluster.record_usage(host, job, state.used):
            self.mark_freed(host)
        if moves.reason_to_await_volumes([job]):  # An eviction may be waiting for this report.
            self.queue.extend(moves.group_of(self.cluster, job))
        job.states[state.machine] = state
        if job.rollout is not None:
            if state.machine in job.rollout.in_progress and self.check_healthy(job, state.machine):
                self.on_rollout_healthy(job, job.rollout, state.machine)
        elif job.source or (len(job.assignments) > 1 and not job.unit.requirements.is_global):
            self.queue.append(job)
        if job.unit.requirements.data and job.holder is host:
            self.note_data(job, host, state)
        self.enqueue_successors(job)

    def note_data(self, job: Job, host: MachineRecord, state: UnitState) -> None:
        """Record where a unit's data is, once the unit has run there."""
        data = job.unit.requirements.data
        if data is Data.AS_IMAGE and state.has_volumes is None:
            # The machine has not said whether the unit's image has volumes, so the record stays. A
            # machine that has rolled back to an older release never says so, but still has them.
            return
        if state.active in UP or state.outcome is Outcome.FINISHED:
            has_data = data is Data.LOCAL or (data is Data.AS_IMAGE and state.has_volumes)
            self.cluster.set_home(job, host if has_data else None)

    def on_health_timer(self, event: HealthTimerFired) -> None:
        """Count a copy as healthy if it still works, and has not restarted meanwhile."""
        job = self.cluster.jobs.get(event.unit)
        state = job.states.get(event.machine) if job else None
        if (
            job is None
            or state is None
            or (state.since, state.restarts) != (event.since, event.restarts)
            or not job.is_working(event.machine)
        ):
            return
        job.healthy_since[event.machine] = event.since
        if job.rollout is None:
            self.queue.append(job)
        else:
            self.on_rollout_healthy(job, job.rollout, event.machine)

    def check_healthy(self, job: Job, machine_id: str) -> bool:
        """Return whether a unit is healthy on a machine.

        A copy that works counts as healthy only once it has stayed up for a while. Until then, this
        sets a timer and returns False. `on_health_timer` records the result.
        """
        if not job.is_working(machine_id):
            return False
        state = job.states[machine_id]
        if job.healthy_since.get(machine_id) != state.since:
            timer = HealthTimerFired(job.unit.name, machine_id, state.since, state.restarts)
            self.cluster.timers[timer] = None
            return False
        return True

    # Decisions

    def reconcile(self, job: Job) -> None:
        """Make the decisions that bring one unit's assignments in line with its desired state."""
        cluster = self.cluster
        name = job.unit.name
        if cluster.jobs.get(name) is not job:
            return  # The job was removed while it waited in the queue.
        if not job.should_be_scheduled:
            cluster.clear_pending(job)
            cluster.set_source(job, None)
            job.destination = None
            for machine_id in list(job.assignments):
                self.unassign(job, cluster.hosts[machine_id], "it is inactive or destroyed")
            if job.gone and not job.assignments:
                cluster.remove_job(job)
        elif job.unit.requirements.is_global:
            cluster.set_source(job, None)
            self.reconcile_global(job)
        elif job.holder is None:
            self.schedule(job)
        elif job.holder.alive:
            self.reconcile_placed(job, job.holder)
        elif not moves.waits_for_machine(cluster, job):
            self.schedule(job)

    def reconcile_placed(self, job: Job, host: MachineRecord) -> None:
        """Reconcile a unit whose holder, `host`, is up: update it, move it, or finish its move."""
        self.cluster.clear_pending(job)
        machine_id = host.machine.id
        assignment = job.assignments.get(machine_id)
        if assignment is None or assignment.desired is JobState.INACTIVE:
            # The holder is releasing the unit, and may be waiting for a run to finish first. That
            # wait is cut short if fleet has started the unit (`since`), and it is now to be only
            # loaded, which means that an operator has stopped it.
            state = job.states.get(machine_id)
            if state and state.since and job.unit.desired is JobState.LOADED:
                self.unassign(job, host, "it was stopped")
            return  # Reconciled again once the machine has released the unit.
        if job.source is host:  # It has returned, which ends its move.
            self.cluster.set_source(job, None)
        is_outdated = assignment.hash != job.unit.hash
        if is_outdated and self.start_replacement(job, host, assignment):
            return
        if job.unit.requirements.machine_of and self.rejoin_peers(job):
            return
        reason = self.eviction_reason(job, host)
        if reason and is_outdated and self._will_roll_back(job, host):
            return  # The old version is left running here.
        if reason and self.evict(job, host, reason):
            return
        wanted, _ = self.assignment_for(job, machine_id)
        if assignment != wanted:
            self.assign(job, host, job.reason or "it is already running there", previous=host)
        if job.source or len(job.assignments) > 1:
            handover.follow(self, job, host)

    def _will_roll_back(self, job: Job, host: MachineRecord) -> bool:
        """Return whether an update that rules out `host` cannot move the unit elsewhere either."""
        if job.unit.name not in self.cluster.updating:
            return False
        # In place of a move, `moves.plan` returns a string that says why there is none.
        return isinstance(moves.plan(self.cluster, job, host), str)

    # Moves

    def evict(self, job: Job, host: MachineRecord, reason: str) -> bool:
        """Take a unit off a machine that it should not be on. Return False if it stays after all.

        A unit stays against the machine's metadata if its data is or may be there, or if it has
        failed on the other machines. `MachineID=` moves a unit even away from its data.
        """
        cluster = self.cluster
        requirements = job.unit.requirements
        if job.holder is host and job.is_placed:
            group = moves.group_of(cluster, job)
            if reason == _WRONG_METADATA and moves.reason_to_await_volumes(group):
                return False
            move = moves.plan(cluster, job, host, force=bool(requirements.machine))
            if isinstance(move, str):
                has_data = moves.reason_to_stay(cluster, group)
                if (has_data or job.failed_moves) and reason == _WRONG_METADATA:
                    return False
            elif self._is_handed_over(job, host, move):
                handover.begin(self, move, reason)
                return True
        self.unassign(job, host, reason, graceful=True)
        return True

    def _is_handed_over(self, job: Job, host: MachineRecord, move: Move) -> bool:
        """Return whether an evicted unit leaves by `move`, with its group, or is simply removed.

        It is simply removed, and scheduled afresh, if it would start first but is not serving, or
        if it would stop first and follows another unit with `MachineOf=`.
        """
        if job in move.starting_first:
            return job.is_serving(host)
        return not job.unit.requirements.machine_of

    def start_replacement(self, job: Job, host: MachineRecord, assignment: Assignment) -> bool:
        """Start a unit's new version on another machine while the old version keeps running.

        When an update is rolled back, the previous machine may still run the requested version. The
        unit then simply goes back there. Return False if the unit has to be updated in place: it
        is exclusive, is among the `keepers`, is not running, is moving already, or cannot move.
        """
        target = job.assignment
        state = job.states.get(host.machine.id)
        stays_launched = target.desired is assignment.desired is JobState.LAUNCHED
        if (
            job.exclusive
            or assignment.exclusive
            or job.unit.name in self.cluster.keepers
            or not stays_launched
        ):
            return False
        for other in moves.old_hosts(self.cluster, job):
            old_assignment = job.assignments[other.machine.id]
            if (old_assignment.hash, old_assignment.desired) == (target.hash, target.desired):
                self.place(job, other, "it kept running there")
                return True
        if moves.old_hosts(self.cluster, job) or state is None or state.active not in UP:
            return False
        move = self.plan_update(job, host)
        if isinstance(move, str):
            return False
        handover.begin(self, move, "the new version starts while the old one runs")
        return True

    def plan_update(self, job: Job, host: MachineRecord) -> Move | str:
        """Return the move by which a unit is updated, or the reason why it restarts in place."""
        if peers := job.unit.requirements.machine_of:
            return f"it follows {peers[0]}"
        move = moves.plan(self.cluster, job, host)
        if isinstance(move, str):
            return move
        # Of the units that stop first, only followers that may run twice are taken along.
        for other in move.stopping_first:
            if other is job:
                return "it must not run twice"
            if other.exclusive or not other.unit.requirements.machine_of:
                return f"{other.unit.name} would have to move with it"
        return move

    def rejoin_peers(self, job: Job) -> bool:
        """Follow the units in `MachineOf=` back to their old machine. Return whether it did.

        That happens when their move has failed, and this unit's old copy still runs there.
        """
        for other in moves.old_hosts(self.cluster, job):
            if all(self.current_host(peer) is other for peer in job.unit.requirements.machine_of):
                self.place(job, other, "it kept running there")
                return True
        return False

    # Global units

    def reconcile_global(self, job: Job) -> None:
        """Assign a global unit to each machine that it fits. Update running copies in batches.

        A copy that is down has nothing to interrupt, so it is updated at once. `was_down` has the
        machines on which the unit was down before the update, and no batch waits for those.
        """
        rollout = Rollout()
        updated = []
        update = self.cluster.updating.get(job.unit.name)
        was_down = update.down_on if update else ()
        for machine_id, host in list(self.cluster.hosts.items()):
            assignment = job.assignments.get(machine_id)
            if assignment is None:
                if not self.cluster.infeasible_reason(host, job):
                    self.assign(job, host, "it is global")
            elif host.alive and assignment.desired is not JobState.INACTIVE:
                target, _ = self.assignment_for(job, machine_id)
                if not self.cluster.scheduling_class(job).matches_metadata(host.machine.metadata):
                    self.unassign(job, host, "the machine's metadata changed")
                elif assignment == target:
                    updated.append(machine_id)
                elif (
                    assignment.desired is target.desired is JobState.LAUNCHED
                    and machine_id not in was_down
                    and self.may_be_running(job, machine_id)
                ):
                    rollout.remaining.append(machine_id)
                else:
                    self.assign(job, host, "it is global")
        if not rollout.remaining:
            job.rollout = None
            return
        job.rollout = rollout
        rollout.in_progress = {
            machine_id
            for machine_id in updated
            if machine_id not in was_down and not self.check_healthy(job, machine_id)
        }
        self.advance_rollout(job, rollout)

    def may_be_running(self, job: Job, machine_id: str) -> bool:
        """Return whether an update could interrupt the unit on this machine."""
        state = job.states.get(machine_id)
        return state is None or state.active not in ("failed", "inactive")

    def on_rollout_healthy(self, job: Job, rollout: Rollout, machine_id: str) -> None:
        """Record that the updated unit is healthy on a machine, and continue the rollout."""
        rollout.in_progress.discard(machine_id)
        self.advance_rollout(job, rollout)

    def advance_rollout(self, job: Job, rollout: Rollout) -> None:
        """Update a global unit on the next batch of machines, if the previous batch is healthy."""
        hosts = self.cluster.hosts
        rollout.remaining = [
            other_id
            for other_id in rollout.remaining
            if hosts[other_id].alive and other_id in job.assignments
        ]
        for machine_id in rollout.next_batch(len(job.assignments)):
            self.assign(job, hosts[machine_id], "it is global")
        if not rollout.remaining:
            job.rollout = None

    # Placement

    def eviction_reason(self, job: Job, host: MachineRecord) -> str:
        """Return the reason why a unit must leave `host`, or an empty string if it can stay."""
        requirements = job.unit.requirements
        if requirements.machine and self.cluster.find_host(requirements.machine) is not host:
            return f"it requires MachineID={requirements.machine}"
        if not self.cluster.scheduling_class(job).matches_metadata(host.machine.metadata):
            return _WRONG_METADATA
        for name in requirements.machine_of:
            peer = self.cluster.jobs.get(name)
            # Suppose that this unit has `MachineOf=web`, and web is moving from A to B, so that it
            # runs on both. If this unit's holder is A, it may stay there for now, because the move
            # of web may still fail. But it can be newly placed only on B, the holder of web.
            is_here = peer and peer.holder and peer.should_be_scheduled and peer.is_wanted_on(host)
            may_use_host = job.holder is host or self.current_host(name) is host
            if not (is_here and may_use_host):
                return f"{name} is no longer on this machine"
        return ""

    def current_host(self, name: str) -> MachineRecord | None:
        """Return a unit's holder, or None if it has none or is being removed from it."""
        job = self.cluster.jobs.get(name)
        if job is None or job.holder is None or not job.should_be_scheduled:
            return None
        assignment = job.assignments.get(job.holder.machine.id)
        return None if assignment is None or assignment.desired is JobState.INACTIVE else job.holder

    def schedule(self, job: Job) -> None:
        """Place a unit on the best machine, or put it into a pending queue.

        The unit has no holder, or its holder is down. The first of these that applies decides:

        1. A live machine still has an assignment, as after an unfinished move. The unit stays
           there.
        2. A machine has kept the unit running while the registry was lost (rule 7).
        3. The unit and a placed unit name each other in `Replaces=`. The unit waits, because the
           two would evict each other forever.
        4. `MachineID=`, `MachineOf=` or local data pins the unit.
        5. A move has stopped the unit, and a machine is left for that move.
        6. The unit goes to the best machine, or waits for one.
        """
        cluster = self.cluster
        requirements = job.unit.requirements
        if self._stay_where_assigned(job) or self._stay_with_keeper(job):
            return
        if requirements.replaces and (rival := cluster.mutual_replacement(job)):
            cluster.set_pending(job, rival)
            return
        # A unit that still has a holder is failing over, and one with a source was forced to move.
        may_go_home = cluster.homes and not (job.holder or job.source or requirements.machine)
        home = cluster.home_of(job) if may_go_home else None
        if requirements.machine or requirements.machine_of or home:
            self.schedule_pinned(job, home)
            return
        if (job.destination or job.source) and self.continue_move(job):
            return
        self._place_on_best_host(job)

    def _stay_where_assigned(self, job: Job) -> bool:
        """Place a unit on a live machine that still has it. Return whether there is one."""
        cluster = self.cluster
        for host in [cluster.hosts[machine_id] for machine_id in job.assignments]:
            if host.alive and job.assignments[host.machine.id].desired is not JobState.INACTIVE:
                reason = self.eviction_reason(job, host)
                if not reason:
                    self.place(job, host, "it kept running there")
                    return True
                self.unassign(job, host, reason)
        return False

    def _stay_with_keeper(self, job: Job) -> bool:
        """Return whether a unit belongs on the machine that kept it, and place it there if so."""
        keeper = self.cluster.keepers.get(job.unit.name)
        if keeper is None or not keeper.alive or self.eviction_reason(job, keeper):
            return False
        if keeper.machine.id not in job.assignments:  # Otherwise wait for its release.
            self.place(job, keeper, "it kept running there")
        return True

    def _place_on_best_host(self, job: Job) -> None:
        cluster = self.cluster
        best = cluster.best_host(job)
        if best is None:
            # Units with the same requirements share a queue; see `retry_pending_on`.
            excluded, ports = cluster.excluded_hosts(job)
            cluster.set_pending(job, (cluster.scheduling_class(job), ports, bool(excluded)))
            return
        host, candidates = best
        strategy = "most loaded" if job.unit.requirements.pack else "least loaded"
        self.place(job, host, f"{strategy} of {candidates} eligible machines")

    def continue_move(self, job: Job) -> bool:
        """Place a unit that has stopped for a move. Return False if no machine is left for that."""
        cluster = self.cluster
        source = job.source
        target = job.destination
        job.destination = None
        if target is None or target is source or cluster.infeasible_reason(target, job):
            # A string in place of a machine means that there is none. A unit whose destination is
            # its source is to return there, so it takes no other machine.
            other = moves.find_target(cluster, [job], source) if source else ""
            target = None if isinstance(other, str) or target is source else other
        if target is not None:
            self.place(job, target, "it was moved there")
        elif source is not None and moves.can_return(cluster, job, source):
            last_failure = next(reversed(job.failed_moves.values()), "no other machine fits it")
            self.place(job, source, f"it has returned there, because {last_failure}")
        else:
            cluster.set_source(job, None)
            return False
        return True

    def schedule_pinned(self, job: Job, home: MachineRecord | None) -> None:
        """Place a unit that is pinned by `MachineID=`, by `MachineOf=`, or by its data."""
        cluster = self.cluster
        requirements = job.unit.requirements
        hosts = {self.current_host(peer) for peer in requirements.machine_of}
        if home is not None:
            hosts.add(home)
        if requirements.machine:
            hosts.add(cluster.find_host(requirements.machine))
        host = hosts.pop()
        pins_disagree = bool(hosts)
        if pins_disagree or host is None:
            # The unit is retried when a peer moves, or when the machine with this ID joins.
            cluster.set_pending(job, requirements.machine[:SHORT_ID_LENGTH])
            return
        is_returning = host is job.source and moves.can_return(cluster, job, host)
        if cluster.infeasible_reason(host, job) and not is_returning:
            cluster.set_pending(job, host.machine.id[:SHORT_ID_LENGTH])
            return
        job.destination = None
        if peers := ", ".join(requirements.machine_of):
            self.place(job, host, f"colocated with {peers}")
        else:
            self.place(job, host, "its data is there" if home else "pinned by MachineID=")

    def place(self, job: Job, host: MachineRecord, reason: str) -> None:
        """Make `host` the holder of a unit, and evict the units that it replaces there."""
        cluster = self.cluster
        previous = job.holder
        cluster.clear_pending(job)
        if previous is not None:
            cluster.clear_deadline(job.unit.name)
            # Delete the old assignment, so that a machine that returns cannot resume the unit.
            if job.exclusive:
                cluster.remove_assignment(previous, job)
        job.holder = host
        self.assign(job, host, reason, previous)
        if job.unit.requirements.replaces:
            self.evict_replaced(job, host)
        if job.source or len(job.assignments) > 1:
            self.queue.append(job)  # Its move gets a deadline, even if the machine never reports.
        self.enqueue_dependents(job)

    def assign(
        self, job: Job, host: MachineRecord, reason: str, previous: MachineRecord | None = None
    ) -> None:
        """Write an assignment. `previous` is the unit's holder so far, which may be `host`."""
        machine_id = host.machine.id
        is_global = job.unit.requirements.is_global
        assignment, awaited = self.assignment_for(job, machine_id)
        job.reason = reason
        self.cluster.add_assignment(host, job, assignment)
        self.decisions.append(
            Placement(
                job.unit.name,
                machine_id,
                f"{reason}; it starts after {awaited}" if awaited else reason,
                assignment,
                previous=previous.machine.id if previous else "",
                is_global=is_global,
                exclusive=job.exclusive,
                overlap=previous is not None and previous is not host and previous.alive,
            )
        )

    def assignment_for(self, job: Job, machine_id: str) -> tuple[Assignment, str]:
        """Return a machine's assignment, and the `After=` unit that delays the start, if any.

        While such a unit is starting, the assignment only loads `job`. A unit that is itself
        ordered after `job` is not waited for, because the two would wait for each other.
        """
        assignment = job.assignment
        current = job.assignments.get(machine_id)
        is_launched_already = current is not None and current.desired is JobState.LAUNCHED
        if assignment.desired is JobState.LAUNCHED and not is_launched_already:
            for name in job.unit.requirements.after:
                peer = self.cluster.jobs.get(name)
                if peer and peer.starting and not self.cluster.comes_after(name, job.unit.name):
                    return replace(assignment, desired=JobState.LOADED), name
        return assignment, ""

    def enqueue_successors(self, job: Job) -> None:
        """Queue the units that are ordered after `job`, unless `job` is still starting."""
        successors = self.cluster.successors.get(job.unit.name)
        if successors and not job.starting:
            self.enqueue(successors)

    def evict_replaced(self, job: Job, host: MachineRecord) -> None:
        """Evict the units on `host` that `job` names in `Replaces=`."""
        others = [self.cluster.jobs[name] for name in host.jobs if name != job.unit.name]
        for other in filter(job.replaces, others):
            other.failed_moves.clear()
            self.evict(other, host, f"it is replaced by {job.unit.name}")

    def unassign(
        self, job: Job, host: MachineRecord, reason: str, *, graceful: bool = False
    ) -> None:
        """Remove a unit from a machine.

        In a `graceful` removal, the machine first lets a run that a timer has started finish, and
        gives clients time to switch to other instances. A later call without `graceful` cuts that
        wait short.
        """
        machine_id = host.machine.id
        is_holder = job.holder is host
        if host.alive:
            before = job.assignments[machine_id]
            cuts_wait_short = before.graceful and not graceful
            if before.desired is JobState.INACTIVE and not cuts_wait_short:
                return  # The machine has been told already.
            job.assignments[machine_id] = Assignment(JobState.INACTIVE, graceful=graceful)
        else:
            self.cluster.remove_assignment(host, job)
        self.decisions.append(
            Removal(
                job.unit.name,
                machine_id,
                reason,
                machine_gone=not host.alive,
                is_holder=is_holder,
                graceful=graceful,
            )
        )
        self.enqueue_dependents(job)

    def enqueue_dependents(self, job: Job) -> None:
        """Queue the units that name `job` in `MachineOf=` or `After=`, or that it blocks."""
        if followers := self.cluster.followers.get(job.unit.name):
            self.enqueue(followers)
        if blocked := self.cluster.pending.get(job.unit.name):
            self.enqueue(blocked)
        self.enqueue_successors(job)

"""Carry out a rolling update: give units new unit files, and roll back if one fails.

The rules:

1. When a unit's turn comes, its new version is stored, and the scheduler starts it. The same
   transaction saves the old version in the goal, so that any later leader can restore it.
2. All instances of a template are updated before the next template. Instances that are down go
   last, because their failure would say nothing about the new version. The template's own file is
   replaced after its instances.
3. The operator's latest command wins. A unit that was stopped or started since the request keeps
   its desired state, and one that was destroyed or given another file is left alone. An instance
   that was created from the old file joins the update.
4. A version that fails on a new machine is tried on others, as in any move. If it fails there too,
   the unit and its updated siblings get their old versions back, and the rest is skipped.
5. A failure causes no rollback where the unit was down before, and the new version works in a
   sibling or, for a global unit, on another machine.
6. Two updates of one template do not run at the same time: the later one waits. But if `api@1` is
   being updated to v2, and a waiting update has v3 for `api@1`, the update to v2 is rolled back, so
   that the update to v3 can begin.
7. A unit that already has the new version when its turn comes is only checked.

For example, `api@1` and `api@2` are updated, and the new `api@2` never gets healthy. Its old copy
has kept running, so restoring it only stops the new one. `api@1` is then replaced with its old
version, and `api@.service` is never changed.

`advance` returns the next change of the goal. The engine acts on that change only once it has read
it back from etcd, so a change that loses a race is simply decided again.
"""

from __future__ import annotations

from dataclasses import replace

from services.fleet.engine import handover, moves, rebalancing
from services.fleet.engine.explain import infeasible_reasons
from services.fleet.engine.records import Job, MachineRecord
from services.fleet.engine.scheduler import Scheduler
from services.fleet.goals import (
    Failure,
    GoalChange,
    Phase,
    UnitUpdate,
    Update,
    Version,
    Wishes,
    template,
)
from services.fleet.model import START_TIMEOUT_S, CutOff, JobState, Outcome, Unit
from services.fleet.registry import changes
from services.fleet.registry.feed import decode_unit

_FITS_NO_MACHINE = "fits no machine"
_PASSED = (Phase.UPDATED, Phase.OVERWRITTEN)
"""The phases of a unit whose turn is over. If it has the old file again, it gets another turn."""
_HAS_NEW_VERSION = (Phase.UPDATED, Phase.UNSCHEDULED, Phase.STILL_DOWN)


def advance(scheduler: Scheduler, goal: Update) -> GoalChange | None:
    """Return the next change of an update, or None if it has to wait."""
    updating = _Updating(scheduler, goal)
    if batch := goal.current:
        for unit in batch:
            if change := updating.follow(unit):
                return change
        return None
    if failed := goal.failed:
        return updating.go_back(failed)
    return updating.go_on()


def preview(scheduler: Scheduler, goal: Update) -> dict[str, str]:
    """Return, for each existing unit of an update, why the update would interrupt its service.

    The reason is "" if the service would stay up.
    """
    updating = _Updating(scheduler, goal)
    jobs = scheduler.cluster.jobs
    return {
        unit.name: updating.interruption(job, _with_version(job.unit, unit.new))
        for unit in goal.units
        if (job := jobs.get(unit.name))
    }


class _Updating:
    """One step of an update. Its methods return the next change of the goal, or None to wait."""

    def __init__(self, scheduler: Scheduler, goal: Update) -> None:
        self._scheduler = scheduler
        self._cluster = scheduler.cluster
        self._goal = goal

    # Choosing the next unit

    def go_on(self) -> GoalChange | None:
        """Begin to update the next unit, or finish."""
        if not _has_begun(self._goal) and any(map(self._goes_first, self._other_updates())):
            return None
        if late := self._late_instances():
            return self._change(*late)
        waiting = [unit for unit in self._goal.units if unit.phase is Phase.WAITING]
        # After the last unit, instances that have come to share a machine are moved apart.
        if not waiting:
            return None if self._separate_instances() else self._finish()
        return self._begin_next_batch(waiting)

    def _begin_next_batch(self, waiting: list[UnitUpdate]) -> GoalChange | None:
        next_template = template(waiting[0].name)
        candidates = [unit for unit in waiting if template(unit.name) == next_template]
        if overruled := list(filter(self._is_overruled, candidates)):
            return self._change(*(replace(unit, phase=Phase.OVERWRITTEN) for unit in overruled))
        candidates.sort(key=self._rank)
        rank = self._rank(candidates[0])
        batch = [unit for unit in candidates[: self._goal.parallel] if self._rank(unit) == rank]
        if any(self._awaits_move(self._cluster.jobs[unit.name]) for unit in batch):
            return None
        return self._begin(batch)

    def _late_instances(self) -> list[UnitUpdate]:
        """Return a new step for each instance that has an old file, and no turn to come (rule 3).

        For example, `api@3` is created from the old `api@.service` while `api@1` is being updated.
        This applies only to `goal.templates`, the templates that are updated as a whole.
        """
        steps = {unit.name: unit for unit in self._goal.units}
        new_files = {  # The new file, by the template and the hash of the file that it replaces.
            (template(unit.name), unit.at_request.hash): unit.new.contents
            for unit in self._goal.units
            if unit.at_request and template(unit.name) in self._goal.templates
        }
        types = {(template(name), name.rpartition(".")[2]) for name in steps if "@" in name}
        late = []
        for prefix, unit_type in sorted(types):
            for job in self._cluster.instances(f"{prefix}@.{unit_type}"):
                step = steps.get(job.unit.name)
                new_contents = new_files.get((prefix, job.unit.hash))
                is_outdated = new_contents not in (None, job.unit.contents) and not job.gone
                if new_contents and is_outdated and (step is None or step.phase in _PASSED):
                    version = Version(new_contents, job.unit.desired)
                    late.append(UnitUpdate(job.unit.name, version, at_request=Wishes.of(job.unit)))
        return late

    def _is_overruled(self, unit: UnitUpdate) -> bool:
        """Return whether a unit was destroyed since the request, or given a file by hand."""
        job = self._cluster.jobs.get(unit.name)
        if job is None or job.gone:
            return True
        if unit.at_request is None or unit.at_request.hash == job.unit.hash:
            return False
        # The file has changed. That was done by hand unless it is the new or old file in some
        # update of this template, such as one that ran while this update was waiting.
        updates = (goal for goal in self._cluster.goals.values() if isinstance(goal, Update))
        steps = (step for goal in updates for step in goal.units)
        siblings = (step for step in steps if template(step.name) == template(unit.name))
        return not any(_has_file(job, step.new) or _has_file(job, step.old) for step in siblings)

    def go_back(self, failed: UnitUpdate) -> GoalChange | None:
        """Begin to restore the next instance of the template that has failed, or finish.

        An excused failure of that instance is cleared, or `Update.failed` would take it for the
        cause of the rollback.
        """
        for unit in reversed(self._goal.units):
            is_sibling = "@" in unit.name and template(unit.name) == template(failed.name)
            if is_sibling and unit.phase in _HAS_NEW_VERSION:
                job = self._cluster.jobs.get(unit.name)
                if job is None or not _has_file(job, unit.new):
                    return self._change(replace(unit, phase=Phase.OVERWRITTEN, failure=None))
                if self._awaits_move(job):
                    return None
                return self._restore(replace(unit, failure=None), job)
        return self._finish()

    def _awaits_move(self, job: Job) -> bool:
        """Return whether the update of a unit has to wait until a move has ended.

        It waits while a member of the unit's group is moving. It also waits while another instance
        of a member's template is moving or being updated, so that `api@1` and `api@2` are not
        replaced at the same time.

        There is one exception. Suppose that the unit is moving from v1 to v2, and the copy of v2
        never gets healthy. That move would not end, and this update may bring the repair, v3. So a
        move of the unit's own group is not waited for while the unit runs in two versions.
        """
        group = moves.group_of(self._cluster, job)
        if job.has_one_version and any(moves.is_moving(self._cluster, member) for member in group):
            return True
        return any(moves.awaited_sibling(self._cluster, member) for member in group)

    def _rank(self, unit: UnitUpdate) -> tuple[bool, bool]:
        """Sort the healthy instances first, then those that are down, and then the template."""
        job = self._cluster.jobs.get(unit.name)
        is_template = "@." in unit.name
        is_down = job is None or not self._serving_hosts(job)
        return is_template, is_down

    def _other_updates(self) -> list[Update]:
        others = (goal for goal in self._cluster.goals.values() if goal.id != self._goal.id)
        return [goal for goal in others if isinstance(goal, Update) and not goal.done]

    def _goes_first(self, other: Update) -> bool:
        """Return whether another update of one of the same templates has to end before this one."""
        own = {template(unit.name) for unit in self._goal.units}
        overlaps = any(template(unit.name) in own for unit in other.units)
        return overlaps and (_has_begun(other) or other.id < self._goal.id)

    def _begin(self, batch: list[UnitUpdate]) -> GoalChange:
        """Store the new versions of a batch of units."""
        begun = [self._as_begun(unit, self._cluster.jobs[unit.name]) for unit in batch]
        change = self._change(*begun)
        if isinstance(change.goal, Update) and change.goal.is_too_large:
            failure = Failure("is too large to be updated together with the other units")
            return self._change(replace(batch[0], phase=Phase.SKIPPED, failure=failure))
        return self._store(change, [(unit, unit.new) for unit in begun])

    def _as_begun(self, unit: UnitUpdate, job: Job) -> UnitUpdate:
        """Record how a unit was before its update, for a rollback."""
        for member in moves.group_of(self._cluster, job):
            member.failed_moves.clear()
        old = Version(job.unit.contents, job.unit.desired, job.unit.finished)
        new = unit.new
        # Apart from the file, has an operator asked for something else since the request?
        if unit.at_request and unit.at_request._replace(hash=job.unit.hash) != Wishes.of(job.unit):
            new = replace(new, desired=old.desired)  # Rule 3.
        if (new.contents, new.desired) == (old.contents, old.desired):
            new = old  # Rule 7. That keeps `finished`, so a `RunOnce=` unit does not run again.
        serving = self._serving_hosts(job)
        live = self._live_hosts(job)
        down = [host for host in live if host not in serving]
        return replace(
            unit,
            phase=Phase.UPDATING,
            new=new,
            old=old,
            revision=job.revision,
            was_up=bool(serving) and job.unit.desired is JobState.LAUNCHED,
            had_machine=bool(live) or job.unit.finished,
            down_on=tuple(host.machine.id for host in down if job.unit.requirements.is_global),
            interruption=self.interruption(job, _with_version(job.unit, new)),
        )

    def interruption(self, job: Job, new: Unit) -> str:
        """Return why the update to `new` would interrupt a service, or "" if it would not.

        A service is interrupted if `job` is its last healthy copy, and that copy has to stop before
        the new version can start. For example, a unit with `CutOff=stop` must not run twice.
        """
        serving = self._serving_hosts(job)
        is_service = new.name.endswith((".service", ".socket"))
        if not (is_service and serving and new.desired is JobState.LAUNCHED):
            return ""
        is_unchanged = new.contents == job.unit.contents
        if is_unchanged or not self._cluster.is_last_healthy_copy(job, serving[0]):
            return ""
        # `new` still has the requirements of the old unit file. Decoding parses the new file.
        wanted = decode_unit(new.name, changes.encode_unit(new)).requirements
        if job.exclusive or wanted.cut_off is not CutOff.KEEP:
            return "it must not run twice"
        if job.unit.requirements.is_global:
            return "it is global, and is up on only one machine"
        move = self._scheduler.plan_update(job, serving[0])
        return move if isinstance(move, str) else ""  # A string says why no move is possible.

    def _restore(self, unit: UnitUpdate, job: Job) -> GoalChange:
        """Store a unit's old file, and its old desired state unless an operator has set another."""
        old = unit.old or unit.new
        if job.unit.desired is not unit.new.desired:
            old = Version(old.contents, job.unit.desired)
        restoring = replace(unit, phase=Phase.RESTORING, revision=job.revision)
        return self._store(self._change(restoring), [(restoring, old)])

    def _separate_instances(self) -> bool:
        """Move apart the updated instances that share a machine. Return whether one is moving.

        Each new version starts on another machine than its old copy, and that machine may already
        run another instance. An instance is moved only if no unit has to stop first.
        """
        names = (unit.name for unit in self._goal.units if unit.phase is Phase.UPDATED)
        jobs = [job for job in map(self._cluster.jobs.get, names) if job and job.template]
        jobs = [job for job in jobs if job.is_placed]
        if any(moves.is_moving(self._cluster, job) for job in jobs):
            return True
        for job in jobs:
            move = rebalancing.separating_move(self._cluster, job)
            if move and not move.stopping_first:
                handover.begin(self._scheduler, move, "another instance runs on its machine")
                return True
        return False

    def _finish(self) -> GoalChange:
        units = tuple(
            replace(unit, phase=Phase.SKIPPED) if unit.phase is Phase.WAITING else unit
            for unit in self._goal.units
        )
        return GoalChange(replace(self._goal, units=units, done=True))

    # Following the current unit

    def follow(self, unit: UnitUpdate) -> GoalChange | None:
        """Check whether the unit that is being updated or restored has come up, or has failed."""
        job = self._cluster.jobs.get(unit.name)
        is_restoring = unit.phase is Phase.RESTORING
        if job is not None and not job.gone and job.revision <= unit.revision:
            # The unit was stored in one transaction with the goal. Each has its own watch, and the
            # engine has received only the goal so far.
            return None
        if job is None or not _has_file(job, unit.old if is_restoring else unit.new):
            return self._change(replace(unit, phase=Phase.OVERWRITTEN))
        if is_restoring:
            return self._follow_restore(unit, job)
        if self._goal.failed:  # Another unit of the batch has failed.
            return self._restore(unit, job)
        if self._is_superseded(unit):
            return self._restore(replace(unit, failure=Failure("has a later update")), job)
        verdict = self._judge(unit, job)
        if not isinstance(verdict, Failure):
            return self._change(replace(unit, phase=Phase.UPDATED)) if verdict else None
        if self._try_again(job, verdict):
            return None
        return self._on_failure(replace(unit, failure=verdict), job, verdict)

    def _follow_restore(self, unit: UnitUpdate, job: Job) -> GoalChange | None:
        """Wait for the old version to come up again, unless it was down before the update."""
        verdict = self._judge(unit, job) if unit.was_up else True
        if not isinstance(verdict, Failure):
            return self._change(replace(unit, phase=Phase.RESTORED)) if verdict else None
        if self._try_again(job, verdict):
            return None
        return self._change(replace(unit, phase=Phase.RESTORED_DOWN, restore_failure=verdict))

    def _try_again(self, job: Job, failure: Failure) -> bool:
        """Take a version that has failed on a new machine to another. Return whether one is left.

        If only one machine could be tried, the old machine is next, unless that would stop the last
        healthy copy of the service.
        """
        cluster = self._cluster
        host = job.holder
        old = next(iter(moves.old_hosts(cluster, job)), None)
        if host is None or old is None or not job.is_placed or job.has_one_version:
            return False
        group = moves.group_of(cluster, job)
        reason = moves.describe(job.unit.name, failure)
        if handover.try_another_machine(self._scheduler, group, host, reason):
            return True
        is_needed = any(cluster.is_last_healthy_copy(member, old) for member in group)
        tried_several = len(job.failed_moves) > 1
        if tried_several or is_needed or self._scheduler.eviction_reason(job, old):
            return False
        handover.redirect(self._scheduler, group, host, old, reason)
        return True

    def _on_failure(self, unit: UnitUpdate, job: Job, failure: Failure) -> GoalChange:
        """Restore a unit whose new version has failed, with two exceptions.

        A unit that had no machine before the update, and still has none, keeps the new version and
        becomes `UNSCHEDULED`. A unit whose failure rule 5 excuses keeps it too, and becomes
        `STILL_DOWN`.
        """
        if not unit.had_machine and not self._live_hosts(job):
            return self._change(replace(unit, phase=Phase.UNSCHEDULED, failure=None))
        if job.unit.requirements.is_global:
            is_excused = unit.was_up and failure.machine in unit.down_on
        else:
            working_versions = (
                other.new.contents for other in self._goal.units if other.phase is Phase.UPDATED
            )
            is_excused = (
                "@" in unit.name and not unit.was_up and unit.new.contents in working_versions
            )
        if is_excused:
            return self._change(replace(unit, phase=Phase.STILL_DOWN))
        return self._restore(unit, job)

    def _is_superseded(self, unit: UnitUpdate) -> bool:
        """Return whether a waiting update has a different new version of this unit (rule 6)."""
        later = (other for goal in self._other_updates() for other in goal.units)
        waiting = (other for other in later if other.phase is Phase.WAITING)
        files = (other.new.contents for other in waiting if other.name == unit.name)
        return any(contents != unit.new.contents for contents in files)

    def _judge(self, unit: UnitUpdate, job: Job) -> Failure | bool:
        """Return the verdict on the version of a unit that is stored now.

        The verdict is a `Failure` if that version has failed, True if it is up wherever it should
        run, and False if it is too early to tell.
        """
        if not job.should_be_scheduled:
            return True  # An inactive unit has nothing to start.
        if job.unit.requirements.is_global:
            return self._judge_global(unit, job)
        holder = job.holder
        if holder and not holder.alive and moves.waits_for_machine(self._cluster, job):
            return Failure("stays", holder.machine.id, "that machine is down")
        if holder is None or not holder.alive:
            return self._fits_no_machine(job)
        # `is_placed` means that the unit is not being removed from its holder.
        if job.is_placed and job.assignments[holder.machine.id].hash != job.unit.hash:
            return self._fits_no_machine(job)  # The scheduler has left the old version running.
        if failure := self._failure_of_companion(job, holder):
            return failure
        verdict = self._judge_copy(unit, job, holder)
        # A healthy new copy is not enough while an old copy is still meant to run, or while the new
        # copy is being removed from its holder.
        if verdict is True and (moves.old_hosts(self._cluster, job) or not job.is_placed):
            return self._timeout(unit, job, holder) or False
        return verdict

    def _failure_of_companion(self, job: Job, holder: MachineRecord) -> Failure | None:
        # The other units of the group move to the new holder too. If one of them fails there while
        # its old copy is still running, the update of this unit has failed.
        _, *companions = moves.group_of(self._cluster, job)
        for other in companions:
            failure = moves.failure_of(other, holder)
            if failure and moves.old_hosts(self._cluster, other):
                cause = moves.describe(other.unit.name, failure)
                return Failure("has a companion that is not up", cause=cause)
        return None

    def _judge_global(self, unit: UnitUpdate, job: Job) -> Failure | bool:
        """Like `_judge`, for a global unit.

        Suppose that the unit was up on A and down on B before the update. A's verdict comes first:
        while A has failed or is not up yet, that is the result. Once A is up, the result is B's
        verdict, and `_on_failure` excuses it if it is a failure (rule 5). During a restore, only A
        matters.
        """
        hosts = [host for host in self._cluster.hosts_of(job) if job.is_wanted_on(host)]
        if not hosts:
            return self._fits_no_machine(job)
        verdicts = {host.machine.id: self._judge_copy(unit, job, host) for host in hosts}
        if unit.was_up:
            excused = [verdicts.pop(key) for key in unit.down_on if key in verdicts]
        else:
            excused = []
        for verdict in verdicts.values():
            if isinstance(verdict, Failure):
                return verdict
        if not all(verdicts.values()):
            return False
        if unit.phase is Phase.RESTORING:
            return True
        return next((verdict for verdict in excused if verdict is not True), True)

    def _judge_copy(self, unit: UnitUpdate, job: Job, host: MachineRecord) -> Failure | bool:
        """Like `_judge`, for one machine."""
        machine_id = host.machine.id
        # "Converged" means that the machine reports the stored version in its desired state.
        if job.is_converged(machine_id):
            outcome = job.states[machine_id].outcome
            if job.unit.desired is not JobState.LAUNCHED:
                return True
            # A global unit may use a start condition to run on only some of the machines. Being
            # skipped here is then fine, unless the unit is skipped on all machines.
            is_exempt = outcome is Outcome.SKIPPED and not self._is_skipped_everywhere(job)
            # `FINISHED`: the unit is meant to end, and has succeeded. `EXITED`: it is meant to keep
            # running, but has exited with the status 0. That is accepted only if the old version
            # was not up either.
            has_ended = outcome is Outcome.FINISHED or (
                outcome is Outcome.EXITED and not unit.was_up
            )
            if is_exempt or has_ended:
                return True
        # With `strict`, which applies to a new version, one automatic restart is a failure.
        if failure := moves.failure_of(job, host, strict=unit.phase is Phase.UPDATING):
            return failure
        if job.is_working(machine_id):
            return self._scheduler.check_healthy(job, machine_id)
        # A global unit is updated in batches of machines. One that still waits cannot time out.
        if job.rollout is not None and machine_id in job.rollout.remaining:
            return False
        return self._timeout(unit, job, host) or False

    def _is_skipped_everywhere(self, job: Job) -> bool:
        """Return whether a unit that one machine has skipped is skipped on all of its machines."""
        if not job.unit.requirements.is_global:
            return True
        states = (job.states.get(host.machine.id) for host in self._live_hosts(job))
        return all(
            state and state.hash == job.unit.hash and state.outcome is Outcome.SKIPPED
            for state in states
        )

    def _timeout(self, unit: UnitUpdate, job: Job, host: MachineRecord) -> Failure | None:
        """Return a failure once the time for a unit, or for a batch of a global unit, is up.

        The operator's timeout applies to a new version. For a restore, or if the operator gave
        none, the limit is `START_TIMEOUT_S`.

        That default does not apply to a task that is still running, because a backup, for example,
        may rightly take hours. A task is a `RunOnce=` unit, or a unit that something other than
        fleet has started, such as a timer. The state of the latter has no start time (`since`).
        """
        seconds = self._goal.timeout if unit.phase is Phase.UPDATING else 0.0
        state = job.states.get(host.machine.id)
        if not seconds and job.is_running_on(host) and state:
            is_task = job.unit.requirements.run_once or not state.since
            if is_task:
                return None
        seconds = seconds or START_TIMEOUT_S
        # The time starts again whenever `stage` changes: at each step of the unit, on each new
        # machine, and at each batch of a global unit.
        machines_left = len(job.rollout.remaining) if job.rollout else 0
        stage = (unit.revision, job.holder, machines_left)
        if not self._cluster.is_overdue(f"{self._goal.id}/{unit.name}", stage, seconds):
            return None
        cause = f"it timed out after {seconds:g} s"
        return Failure("did not come up", host.machine.id, cause, has_run=True)

    def _fits_no_machine(self, job: Job) -> Failure:
        """Return the failure of a unit that no machine can take, with the first of the reasons."""
        reasons = infeasible_reasons(self._cluster, job)
        return Failure(_FITS_NO_MACHINE, cause=reasons[0] if reasons else "")

    # Helpers

    def _live_hosts(self, job: Job) -> list[MachineRecord]:
        return [host for host in self._cluster.hosts_of(job) if host.alive]

    def _serving_hosts(self, job: Job) -> list[MachineRecord]:
        return [host for host in self._cluster.hosts_of(job) if job.is_serving(host)]

    def _change(self, *changed: UnitUpdate) -> GoalChange:
        """Return the change that records the progress of units, or adds them to the update."""
        units = {unit.name: unit for unit in (*self._goal.units, *changed)}
        return GoalChange(replace(self._goal, units=tuple(units.values())))

    def _store(self, change: GoalChange, versions: list[tuple[UnitUpdate, Version]]) -> GoalChange:
        """Extend a change so that it also stores these versions of units.

        The units count as `updating` at once, before the changed goal has been read back.
        """
        units = []
        for unit, version in versions:
            self._cluster.updating[unit.name] = unit
            job = self._cluster.jobs[unit.name]
            units.append((_with_version(job.unit, version), job.revision))
        return replace(change, units=tuple(units))


def _with_version(unit: Unit, version: Version) -> Unit:
    return replace(
        unit, contents=version.contents, desired=version.desired, finished=version.finished
    )


def _has_file(job: Job, version: Version | None) -> bool:
    return not job.gone and version is not None and job.unit.contents == version.contents


def _has_begun(goal: Update) -> bool:
    return any(unit.phase is not Phase.WAITING for unit in goal.units)

"""Plan how a running unit moves to another machine, for drains, rebalancing and updates.

The rules:

1. A group moves as a whole, and only to a machine that fits all of it.
2. A group with local data does not move, unless the operator forces it.
3. A unit starts on the new machine first, unless it is down anyway or must not run twice. The
   latter applies to units with `CutOff=stop`, `CutOff=stay`, `RunOnce=` or local data, and to
   timers and the units that they start. A unit that names such a unit in `MachineOf=` stops first
   too.
4. The instances of one template move one at a time.

For example, `web@1.service`, its sidekick `announce@1.service`, and `report.timer` with
`MachineOf=web@1.service` leave machine A. The two services start on B while A still serves. Once
both are healthy, A stops all three, and the timer starts on B. `web@2.service` waits for that.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

from services.fleet.engine import failures
from services.fleet.engine.explain import infeasible_reasons
from services.fleet.engine.records import Job, MachineRecord
from services.fleet.engine.state import SHORT_ID_LENGTH, ClusterState
from services.fleet.goals import STAYS_WITH_DATA, Failure
from services.fleet.model import CANNOT_STOP, CutOff, Data, Health, JobState
from services.fleet.unit import timers

MAX_ATTEMPTS = 3
"""A unit is tried on this many machines before it stays where it is."""


@dataclass(frozen=True, slots=True)
class Move:
    """A feasible move of a group."""

    source: MachineRecord
    target: MachineRecord
    starting_first: tuple[Job, ...]
    stopping_first: tuple[Job, ...]

    @property
    def group(self) -> tuple[Job, ...]:
        return self.starting_first + self.stopping_first


def group_of(cluster: ClusterState, job: Job) -> list[Job]:
    """Return a unit and those that are tied to it and have the same holder."""
    group = [job]
    for member in group:  # The list grows during iteration.
        followers = cluster.followers.get(member.unit.name, ())
        for name in (*member.unit.requirements.machine_of, *followers):
            peer = cluster.jobs.get(name)
            if peer and peer.holder is job.holder and peer not in group:
                has_lost_machine = peer.holder is not None and not peer.holder.alive
                if peer.is_placed or has_lost_machine:
                    group.append(peer)
    return group


def plan(
    cluster: ClusterState,
    job: Job,
    source: MachineRecord,
    target: MachineRecord | None = None,
    *,
    force: bool = False,
) -> Move | str:
    """Return the move of a unit's group to `target` or the best machine, or why there is none."""
    group = group_of(cluster, job)
    if not force and (reason := reason_to_stay(cluster, group)):
        return reason
    target_or_reason = find_target(cluster, group, source, target)
    return (
        target_or_reason
        if isinstance(target_or_reason, str)
        else between(cluster, group, source, target_or_reason)
    )


def between(
    cluster: ClusterState, group: list[Job], source: MachineRecord, target: MachineRecord
) -> Move:
    stopping = _stopping_first(cluster, group, source)
    starting = tuple(member for member in group if member not in stopping)
    return Move(source, target, starting, tuple(stopping))


def reason_to_stay(cluster: ClusterState, group: list[Job]) -> str:
    """Return which unit's data holds a group on its machine, or "" if none does."""
    names = (job.unit.name for job in group if cluster.has_local_data(job))
    return next((f"{name} {STAYS_WITH_DATA}" for name in names), "")


def reason_to_await_volumes(group: list[Job]) -> str:
    """Return which unit may turn out to have data, or "". Its start reveals its image's volumes."""
    for job in group:
        if job.unit.requirements.data is Data.AS_IMAGE and job.holder and job.starting:
            assignment = job.assignments[job.holder.machine.id]
            is_launched = (assignment.hash, assignment.desired) == (
                job.unit.hash,
                JobState.LAUNCHED,
            )
            if is_launched and failure_of(job, job.holder) is None:
                return f"{job.unit.name} is starting, and its image may have volumes"
    return ""


def waits_for_machine(cluster: ClusterState, job: Job) -> bool:
    """Return whether a unit whose holder is down waits for it, and does not start elsewhere.

    Local data holds a hand-written unit only while the machine is drained, as for a reboot.
    """
    requirements = job.unit.requirements
    has_volumes = requirements.data is Data.AS_IMAGE and cluster.has_local_data(job)
    if requirements.cut_off is CutOff.STAY or has_volumes:
        return True
    is_drained = job.holder is not None and job.holder.machine.drain is not None
    return is_drained and bool(reason_to_stay(cluster, group_of(cluster, job)))


def interruption(move: Move, job: Job) -> str:
    """Return why a move takes a healthy unit down for a moment, or an empty string."""
    is_service = not timers.is_timer(job.unit.name) and job.unit.desired is JobState.LAUNCHED
    if job in move.starting_first or not (is_service and job.is_serving(move.source)):
        return ""
    if job.exclusive or not job.unit.requirements.machine_of:
        return "it must not run twice"
    return "it follows a unit that stops first"


def awaited_sibling(cluster: ClusterState, job: Job, *, until_up: bool = False) -> Job | None:
    """Return a sibling that the unit has to wait for, or None.

    `web@2` waits while `web@1` is moving or being updated. With `until_up`, it also waits while
    `web@1` is starting, or has not passed its health check yet.
    """
    for sibling in cluster.siblings(job):
        if is_moving(cluster, sibling) or sibling.unit.name in cluster.updating:
            return sibling
        if until_up and _is_coming_up(sibling):
            return sibling
    return None


def is_moving(cluster: ClusterState, job: Job) -> bool:
    """Return whether an old copy of a unit is stopping, or a new copy has yet to get healthy."""
    if job.source is not None:
        # It has stopped on its source. The move goes on unless the unit is stuck: its new machine
        # is down, or it has none and waits in a pending queue.
        goes_on = job.holder.alive if job.holder else job.pending_key is None
        if goes_on:
            return True
    if job.holder is None or not job.holder.alive or not job.should_be_scheduled:
        return False
    if any(_is_stopping(job, host) for host in cluster.hosts_of(job)):
        return True
    return bool(old_hosts(cluster, job)) and failure_of(job, job.holder) is None


def old_hosts(cluster: ClusterState, job: Job) -> list[MachineRecord]:
    """Return the live machines, apart from the holder, that are still meant to run a unit."""
    if len(job.assignments) < 2:
        return []
    hosts = (cluster.hosts[machine_id] for machine_id in job.assignments)
    return [host for host in hosts if host is not job.holder and job.is_wanted_on(host)]


def failure_of(job: Job, host: MachineRecord, *, strict: bool = False) -> Failure | None:
    """Return how the current version of a unit has failed on a machine, or None.

    A unit that is only meant to be loaded fails only if systemd cannot load it. With `strict`, a
    single automatic restart counts as a failure.
    """
    state = job.states.get(host.machine.id)
    if state is None or state.hash != job.unit.hash:
        return None
    if job.unit.desired is not JobState.LAUNCHED:
        is_loadable = state.load == "loaded"
        return None if is_loadable else failures.failure(state)
    if not state.since and state.load == "loaded":
        return None  # It has no start time yet, so a failure is left over from an earlier run.
    return failures.failure(state, strict=strict)


def describe(name: str, failure: Failure) -> str:
    """Return a sentence such as "web.service failed on 113f16a7: it ran out of memory"."""
    text = f"{name} {failure.what}"
    if failure.machine:
        text += f" on {failure.machine[:SHORT_ID_LENGTH]}"
    if failure.cause not in ("", "it failed"):
        text += f": {failure.cause}"
    return text


def timer_jobs(group: Sequence[Job]) -> Iterator[tuple[Job, Job]]:
    """Yield each timer of a group with the unit of the group that it starts."""
    for timer in group:
        if timers.is_timer(timer.unit.name):
            started = timers.read(timer.unit.name, timer.unit.contents).job
            yield from ((timer, job) for job in group if job.unit.name == started)


def _is_stopping(job: Job, host: MachineRecord) -> bool:
    """Return whether a live machine was told to release a unit, and is expected to do so.

    A copy that the machine cannot stop does not count, so its siblings do not wait for it.
    """
    state = job.states.get(host.machine.id)
    is_stuck = state is not None and state.cause.startswith(CANNOT_STOP)
    return host.alive and not job.is_wanted_on(host) and not is_stuck


def _is_coming_up(job: Job) -> bool:
    """Return whether a unit is starting on its holder. A unit with `RunOnce=` never counts."""
    if job.holder is None or not job.is_placed or job.unit.requirements.run_once:
        return False
    if job.unit.desired is not JobState.LAUNCHED:
        return False
    state = job.states.get(job.holder.machine.id)
    awaits_check = state is not None and state.health is Health.STARTING
    return (job.starting or awaits_check) and failure_of(job, job.holder) is None


def _stopping_first(cluster: ClusterState, group: list[Job], source: MachineRecord) -> list[Job]:
    """Return the units of a group that stop before they start elsewhere, by rule 3.

    Timers come first in the list, so that they start nothing that is about to stop.
    """
    started_by_timers = [job for _, job in timer_jobs(group)]

    def stops_first(job: Job) -> bool:
        # `exclusive` means `CutOff=stop` or `stay`, in the new version or in the one that runs.
        # `keepers` has the units that a machine keeps running after a loss of the registry.
        runs_alone = (
            job.exclusive
            or job.assignments[source.machine.id].exclusive
            or job.unit.requirements.run_once
            or job.unit.name in cluster.keepers
            or cluster.has_local_data(job)
        )
        is_timed = timers.is_timer(job.unit.name) or job in started_by_timers
        # A unit counts as down only if its machine has reported a state. A machine that has just
        # reconnected has reported none yet, but may be running the unit.
        is_down = source.machine.id in job.states and not job.is_serving(source)
        return runs_alone or is_timed or (is_down and job.unit.desired is JobState.LAUNCHED)

    stopping = list(filter(stops_first, group))
    for job in stopping:  # The list grows during iteration.
        stopping += [
            other
            for other in group
            if job.unit.name in other.unit.requirements.machine_of and other not in stopping
        ]
    # If only units that are merely loaded are left to start first, nothing would serve meanwhile.
    # The whole group then stops first.
    if not any(job.unit.desired is JobState.LAUNCHED and job not in stopping for job in group):
        stopping = group
    return sorted(stopping, key=lambda job: not timers.is_timer(job.unit.name))


def find_target(
    cluster: ClusterState,
    group: list[Job],
    source: MachineRecord,
    wanted: MachineRecord | None = None,
) -> MachineRecord | str:
    """Return a machine that fits the whole group, or the reason why there is none.

    `wanted` limits the choice to one machine. `MachineID=`, or `MachineOf=` with a unit outside the
    group, pins the group to a machine, and overrides `wanted`.

    A machine is not tried if it still has a copy of one of the units, or if an earlier move to it
    has failed. After failures on `MAX_ATTEMPTS` machines, no further machine is tried. If a move
    has failed and no machine is found, the reason is that of the last failure.
    """
    pins = dict(_pins(cluster, group))
    # The group is pinned to where it is, to an unknown machine, or to several machines.
    if source in pins or None in pins or len(pins) > 1:
        return pins.get(source) or next(iter(pins.values()))
    failed = {machine_id: why for job in group for machine_id, why in job.failed_moves.items()}
    ruled_out = {*failed, *(machine_id for job in group for machine_id in job.assignments)}
    ruled_out |= {job.source.machine.id for job in group if job.source}
    if len(failed) < MAX_ATTEMPTS:
        required = next(iter(pins), wanted)
        hosts = (required,) if required else _candidates(cluster, group, source, ruled_out)
        for host in hosts:
            if host.machine.id not in ruled_out and _fits(cluster, group, host):
                return host
    if failed:
        return list(failed.values())[-1]
    return _why_nothing_fits(cluster, group, source)


def _why_nothing_fits(cluster: ClusterState, group: list[Job], source: MachineRecord) -> str:
    """Explain the failure by the unit that fits on the fewest machines."""
    others = [host for host in cluster.hosts.values() if host is not source]

    def fitting_machines(job: Job) -> int:
        return sum(not cluster.infeasible_reason(host, job) for host in others)

    hardest = min(group, key=fitting_machines)
    reason = f"no other machine fits {hardest.unit.name}"
    if details := infeasible_reasons(cluster, hardest):
        reason += f": {', '.join(details)}"
    return reason


def can_return(cluster: ClusterState, job: Job, source: MachineRecord) -> bool:
    """Return whether a unit can run on the machine that it has left, even against a cordon."""
    if not source.alive or source.machine.id in job.failed_moves:
        return False
    if not cluster.scheduling_class(job).matches_metadata(source.machine.metadata):
        # The scheduler leaves a unit on a machine with the wrong metadata only after a failed move.
        # Any other unit would be evicted again.
        return bool(job.failed_moves)
    return source.machine.cordoned or not cluster.infeasible_reason(source, job)


def _pins(cluster: ClusterState, group: list[Job]) -> Iterator[tuple[MachineRecord | None, str]]:
    """Yield each machine that the group has to be on, or None if it is unknown, with the reason."""
    for job in group:
        requirements = job.unit.requirements
        if requirements.machine:
            yield (
                cluster.find_host(requirements.machine),
                f"{job.unit.name} is pinned by MachineID=",
            )
        for name in requirements.machine_of:
            peer = cluster.jobs.get(name)
            if peer not in group:
                host = peer.holder if peer and peer.is_placed else None
                yield host, f"{job.unit.name} follows {name}"


def _candidates(
    cluster: ClusterState, group: list[Job], source: MachineRecord, taken: set[str]
) -> Iterator[MachineRecord]:
    """Yield the machines to try for a group, or none if its main unit fits nowhere.

    The main unit is one without `MachineOf=`, if there is one. Its best machine comes first. That
    machine may lack capacity for the rest of the group, so all machines follow as fallbacks.
    """
    main = min(group, key=lambda job: bool(job.unit.requirements.machine_of))
    best = cluster.best_other_host(main, source, taken)
    if best is not None:
        yield best
        yield from sorted(cluster.hosts.values(), key=lambda h: (h.instances_of(main), h.load))


def _fits(cluster: ClusterState, group: list[Job], host: MachineRecord) -> bool:
    """Return whether a group fits on a machine, with each unit added to those before it."""
    if any(cluster.infeasible_reason(host, job) for job in group):
        return False
    with cluster.reservations() as reservations:
        for job, following in pairwise(group):
            reservations.add(host, job)
            if cluster.infeasible_reason(host, following):
                return False
    return True

"""The scheduler's in-memory view of the cluster, with its indexes. Only the engine modifies it.

A `Job` is a unit with its scheduling state, and a *host* is a machine with its load.

Each assignment counts the unit's resources, ports and conflicts on its host, so choosing a host
needs no scan of the units. `_index.offer(host)` ranks a host again after a change.

There is no clock here. A timeout is an event in `timers` or `new_deadlines`, which the caller
delivers when its time is up.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace

from services.fleet.engine.machine_index import Key, MachineIndex
from services.fleet.engine.patterns import Patterns, is_glob
from services.fleet.engine.records import Job, MachineRecord, SchedulingClass, count
from services.fleet.events import DeadlinePassed, HealthTimerFired
from services.fleet.goals import Goal, Origin, UnitUpdate, Update, template
from services.fleet.model import Assignment, Data, Drain, FleetMachine, Resources, Unit

SHORT_ID_LENGTH = 8
"""The length of an abbreviated machine ID."""
COMMON_PORT_THRESHOLD = 16
"""A port in use on more machines than this gets its own rankings in the machine index."""

EMPTY: frozenset[int] = frozenset()


class ClusterState:
    """All machines and units, indexed for scheduling."""

    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.hosts: dict[str, MachineRecord] = {}
        self.ready = False
        """Whether the initial snapshot of the registry is complete, so that decisions may begin."""
        self.global_jobs: dict[str, Job] = {}
        """The global units, by name."""
        self.followers: dict[str, dict[str, None]] = {}
        """Maps a unit name to the units that name it in `MachineOf=`."""
        self.successors: dict[str, dict[str, None]] = {}
        """Maps a unit name to the units that name it in `After=`."""
        self.timers: dict[HealthTimerFired, None] = {}
        """Timer events that the caller of `step` must remove and deliver after `MIN_HEALTHY_S`."""
        self.pending: dict[object, dict[str, None]] = {}
        """The units that could not be placed, in queues keyed by the condition that blocks them."""
        self.keepers: dict[str, MachineRecord] = {}
        """Maps a unit name to the host that keeps the unit although the registry disagrees.

        For example, etcd is restored from a backup that is older than web.service. The host that
        runs web.service keeps it running, and lists it in `FleetMachine.kept`.
        """
        self.homes: dict[str, MachineRecord] = {}
        """Maps a unit name to the host on which the unit has last run with local data."""
        self.unsaved_origins: dict[str, Origin] = {}
        """The changed origins that have yet to be stored, by unit name.

        An `Origin` has a unit's entry in `homes` and its `Job.source`, for later leaders.
        """
        self.goals: dict[str, Goal] = {}
        """The updates and rebalancings, by ID."""
        self.drained: dict[str, MachineRecord] = {}
        """The machines that have a drain, by ID."""
        self.updating: dict[str, UnitUpdate] = {}
        """The units that an update is replacing or restoring now."""
        self.decided: dict[str, tuple[int, object]] = {}
        """The last decision about each goal and each drained machine, so that none is repeated.

        A value is the goal's revision at that time, or 0 for a drain, and the decision.
        """
        self.new_deadlines: list[DeadlinePassed] = []
        """Events that the caller of `step` must remove and deliver after their `seconds`."""
        self._deadlines: dict[str, DeadlinePassed] = {}
        self._overdue: set[str] = set()
        self._instances: dict[str, dict[str, Job]] = {}
        """The instances of each template, by name."""
        self._full_disks: set[str] = set()
        self._index = MachineIndex()
        self._patterns = Patterns()
        self._exact: dict[str, set[str]] = {}
        """Maps a unit name to the units that list it literally in `Conflicts=` or `Replaces=`."""
        self._by_short_id: dict[str, str] = {}
        self._classes: dict[object, SchedulingClass] = {}
        """The shared scheduling classes, by the tuple of their fields."""
        self._avoiding_full_disks: dict[SchedulingClass, SchedulingClass] = {}
        """Maps a scheduling class to its copy that no host with a full disk fits."""

    # Units

    def add_job(self, unit: Unit) -> Job:
        """Add a new unit and index its references to other units."""
        name = unit.name
        job = Job(unit, self._patterns.add_name(name))
        self.jobs[name] = job
        prefix, _, rest = name.partition("@")
        if rest:
            unit_type = rest.rpartition(".")[2]
            job.template = sys.intern(f"{prefix}@.{unit_type}")  # web@.service for web@1.service
            self._instances.setdefault(job.template, {})[name] = job
        self._index_references(job)
        return job

    def update_job(self, job: Job, unit: Unit) -> None:
        """Replace a job's unit, and update the indexes and the resource accounting of its hosts."""
        if unit.requirements == job.unit.requirements:
            job.unit = unit
            return
        hosts = [self.hosts[machine_id] for machine_id in job.assignments]
        for host in hosts:
            self.remove_from_host(host, job)
        self._unindex_references(job)
        job.unit = unit
        job.scheduling_class = None
        # A glob of the job may match its own name, as `Conflicts=web@*` does in `web@1`. Indexing
        # would count that match on each host of the job, and `add_to_host` would count it again.
        # So the assignments are hidden during the indexing.
        assignments = job.assignments
        job.assignments = {}
        self._index_references(job)
        job.assignments = assignments
        for host in hosts:
            self.add_to_host(host, job)

    def remove_job(self, job: Job) -> None:
        """Remove a job that has no assignments."""
        self._unindex_references(job)
        self._patterns.remove_name(job.unit.name)
        self.clear_pending(job)
        self.clear_deadline(job.unit.name)
        del self.jobs[job.unit.name]
        if job.template:
            del self._instances[job.template][job.unit.name]

    def instances(self, template_name: str) -> Iterable[Job]:
        """Return the instances of a template, with the template itself if it is stored."""
        return self._instances.get(template_name, {}).values()

    def siblings(self, job: Job) -> Iterator[Job]:
        """Yield the other instances of a unit's template."""
        return (other for other in self.instances(job.template) if other is not job)

    def hosts_of(self, job: Job) -> list[MachineRecord]:
        """Return the machines to which a unit is assigned."""
        return [self.hosts[machine_id] for machine_id in job.assignments]

    def is_last_healthy_copy(self, job: Job, host: MachineRecord) -> bool:
        """Return whether a unit is healthy on `host`, and no other copy or instance is healthy."""
        if not job.is_serving(host):
            return False
        copies = (
            (instance, place)
            for instance in (job, *self.siblings(job))
            for place in self.hosts_of(instance)
        )
        return not any(
            instance.is_serving(place)
            for instance, place in copies
            if (instance, place) != (job, host)
        )

    def _index_references(self, job: Job) -> None:
        """Index the names and globs by which a unit refers to other units."""
        name = job.unit.name
        requirements = job.unit.requirements
        for pattern in (*requirements.conflicts, *requirements.replaces):
            if is_glob(pattern):
                for matched in self._patterns.add_user(pattern, name):
                    self._match(self.jobs[matched], pattern)
            else:
                self._exact.setdefault(pattern, set()).add(name)
        for peer in requirements.machine_of:
            self.followers.setdefault(peer, {})[name] = None
        for peer in requirements.after:
            self.successors.setdefault(peer, {})[name] = None
        if requirements.is_global:
            self.global_jobs[name] = job

    def _match(self, job: Job, pattern: str) -> None:
        """Record that a newly added glob matches an existing job."""
        if pattern not in job.matched:
            job.matched = tuple(sorted((*job.matched, pattern)))
            job.scheduling_class = None
            for machine_id in job.assignments:
                count(self.hosts[machine_id].matched, pattern, 1)

    def _unindex_references(self, job: Job) -> None:
        name = job.unit.name
        requirements = job.unit.requirements
        for pattern in {*requirements.conflicts, *requirements.replaces}:
            if is_glob(pattern):
                self._patterns.remove_user(pattern, name)
            else:
                self._exact[pattern].discard(name)
        for peer in set(requirements.machine_of):
            self.followers[peer].pop(name, None)
        for peer in requirements.after:
            self.successors[peer].pop(name, None)
        self.global_jobs.pop(name, None)

    def scheduling_class(self, job: Job) -> SchedulingClass:
        """Return the job's scheduling class. Jobs with equal constraints share one instance."""
        if job.scheduling_class is not None:
            return job.scheduling_class
        requirements = job.unit.requirements
        resources = job.unit.requirements.resources
        parts = (
            tuple(sorted(requirements.metadata.items())),
            resources.cpu,
            resources.memory,
            resources.disk,
            tuple(filter(is_glob, requirements.conflicts)),
            job.matched,
            requirements.affinities,
            requirements.pack,
            bool(requirements.variables),
            job.template if requirements.shares_volume else "",
        )
        job.scheduling_class = self._classes.get(parts)
        if job.scheduling_class is None:
            job.scheduling_class = SchedulingClass(*parts)
            self._classes[parts] = job.scheduling_class
        return job.scheduling_class

    def conflicting_jobs(self, job: Job) -> list[Job]:
        """Return the jobs that conflict with `job` by exact name, in either direction."""
        name = job.unit.name
        named = job.unit.requirements.conflicts
        if not named and name not in self._exact:
            return []
        conflicting = [self.jobs[other] for other in named if other in self.jobs and other != name]
        conflicting += [self.jobs[other] for other in self._exact.get(name, ()) if other != name]
        return conflicting

    def mutual_replacement(self, job: Job) -> str:
        """Return the name of a placed unit that replaces `job` and is replaced by it, or "".

        Two such units would evict each other forever, so the unit that was placed first stays.
        """
        name = job.unit.name
        if not job.unit.requirements.replaces:
            return ""
        # The units that name this one in `Conflicts=` or `Replaces=`, literally or with a glob.
        users = self._exact.get(name, set()).union(*map(self._patterns.users, job.matched))
        for other in sorted(users - {name}):
            candidate = self.jobs[other]
            if (
                candidate.should_be_scheduled
                and candidate.holder is not None
                and candidate.holder.alive
                and candidate.replaces(job)
                and job.replaces(candidate)
            ):
                return other
        return ""

    def comes_after(self, name: str, other: str) -> bool:
        """Return whether `name` is ordered after `other` by `After=`, directly or transitively."""
        reached = {name}
        to_visit = [name]
        while to_visit and other not in reached:
            job = self.jobs.get(to_visit.pop())
            peers = set(job.unit.requirements.after) - reached if job else set()
            reached |= peers
            to_visit += peers
        return other in reached

    # Origins

    def has_local_data(self, job: Job) -> bool:
        """Return whether a unit keeps data on its machine.

        With `AS_IMAGE`, that is known only once a machine has reported volumes of the unit's image,
        which puts the unit into `homes`.
        """
        data = job.unit.requirements.data
        return data is Data.LOCAL or (data is Data.AS_IMAGE and job.unit.name in self.homes)

    def home_of(self, job: Job) -> MachineRecord | None:
        """Return the host with the data of a unit, or with that of a unit which follows it."""
        names = (job.unit.name, *self.followers.get(job.unit.name, ()))
        for name in names:
            if name not in self.homes:
                continue
            if self.jobs[name].should_be_scheduled and self.has_local_data(self.jobs[name]):
                return self.homes[name]
        return None

    def set_home(self, job: Job, host: MachineRecord | None) -> None:
        if self.homes.get(job.unit.name) is host:
            return
        if host is None:
            del self.homes[job.unit.name]
        else:
            self.homes[job.unit.name] = host
        self._note_origin(job)

    def set_source(self, job: Job, host: MachineRecord | None) -> None:
        if job.source is host:
            return
        if job.source is not None:
            del job.source.departed[job.unit.name]
        if host is not None:
            host.departed[job.unit.name] = job
        job.source = host
        self._note_origin(job)

    def restore_origin(self, origin: Origin) -> None:
        """Take over what an earlier leader has stored."""
        if origin.home:
            self.homes[origin.unit] = self.host(origin.home)
        if origin.source and (job := self.jobs.get(origin.unit)):
            job.source = self.host(origin.source)
            job.source.departed[origin.unit] = job

    def _note_origin(self, job: Job) -> None:
        name = job.unit.name
        home = self.homes.get(name)
        home_id = home.machine.id if home else ""
        source_id = job.source.machine.id if job.source else ""
        self.unsaved_origins[name] = Origin(name, home_id, source_id)

    # Goals and deadlines

    def index_updates(self) -> None:
        """Derive `updating` from the goals."""
        updates = (goal for goal in self.goals.values() if isinstance(goal, Update))
        batches = (goal.current for goal in updates if not goal.done)
        self.updating = {unit.name: unit for batch in batches for unit in batch}

    def remove_goal(self, goal_id: str) -> None:
        goal = self.goals.pop(goal_id, None)
        if isinstance(goal, Update):
            for unit in goal.units:
                self.clear_deadline(f"{goal_id}/{unit.name}")
        self.decided.pop(goal_id, None)
        self.clear_deadline(goal_id)
        self.index_updates()

    def is_overdue(self, subject: str, stage: object, seconds: float) -> bool:
        """Return whether `subject` has been in `stage` for too long.

        `subject` is a unit's name, a goal's ID, or `GOAL_ID/NAME` for one unit of an update.

        The first call for a stage sets a deadline of `seconds`, and returns False. Calls return
        True once that deadline has been given to `pass_deadline`. Another stage starts a new
        deadline.
        """
        deadline = self._deadlines.get(subject)
        if deadline is None or deadline.stage != stage:
            self._overdue.discard(subject)
            deadline = DeadlinePassed(subject, stage, seconds)
            self._deadlines[subject] = deadline
            self.new_deadlines.append(deadline)
        return subject in self._overdue

    def pass_deadline(self, deadline: DeadlinePassed) -> None:
        """Mark the deadline's subject as overdue, unless the deadline was replaced or cleared."""
        if self._deadlines.get(deadline.subject) is deadline:
            self._overdue.add(deadline.subject)

    def clear_deadline(self, subject: str) -> None:
        if self._deadlines.pop(subject, None):
            self._overdue.discard(subject)

    # Machines

    def host(self, machine_id: str) -> MachineRecord:
        """Return the host with this ID. An unknown machine is added and marked as down."""
        host = self.hosts.get(machine_id)
        if host is None:
            host = MachineRecord(len(self._index.hosts), FleetMachine(machine_id))
            self.hosts[machine_id] = host
            self._index.add_host(host)
            self._by_short_id.setdefault(machine_id[:SHORT_ID_LENGTH], machine_id)
        return host

    def find_host(self, text: str) -> MachineRecord | None:
        """Look up a host by its full or abbreviated machine ID."""
        return self.hosts.get(text) or self.hosts.get(self._by_short_id.get(text, ""))

    def set_machine(self, machine: FleetMachine) -> MachineRecord:
        """Mark a machine as alive and update its properties."""
        host = self.host(machine.id)
        # `Spread=` counts units by their machine's metadata, which may be changing. So the host's
        # units are subtracted under the old metadata, and added under the new metadata.
        jobs = [self.jobs[name] for name in host.jobs]
        for job in jobs:
            self._count_spread(host, job, -1)
        for name in host.machine.kept:
            if self.keepers.get(name) is host:
                del self.keepers[name]
        self.keepers.update(dict.fromkeys(machine.kept, host))
        if machine.disk_full:
            self._full_disks.add(machine.id)
        else:
            self._full_disks.discard(machine.id)
        if machine.drain != host.machine.drain:
            self.set_drain(host, machine.drain)
        if machine.metadata != host.machine.metadata:
            for job in jobs:
                job.failed_moves.clear()
        host.machine = machine
        host.alive = True
        for job in jobs:
            self._count_spread(host, job, 1)
        host.update_load()
        self._index.offer(host)
        return host

    def set_drain(self, host: MachineRecord, drain: Drain | None) -> None:
        """Record that a drain has begun, has ended or was requested again.

        The results of the previous drain are forgotten, so that a new one retries the failed moves.
        """
        host.machine = replace(host.machine, drain=drain)
        if drain:
            self.drained[host.machine.id] = host
        else:
            del self.drained[host.machine.id]
        host.interruptions.clear()
        for name in host.jobs:
            self.jobs[name].failed_moves.clear()

    @contextmanager
    def reservations(self) -> Iterator[Reservations]:
        """Yield `Reservations` for planning moves, and undo all of them when the block ends."""
        reservations = Reservations(self)
        try:
            yield reservations
        finally:
            reservations.undo()

    def add_assignment(self, host: MachineRecord, job: Job, assignment: Assignment) -> None:
        """Record a new or changed assignment of `job` to `host`."""
        is_new = host.machine.id not in job.assignments
        job.assignments[host.machine.id] = assignment
        if is_new:
            self.add_to_host(host, job)

    def remove_assignment(self, host: MachineRecord, job: Job) -> None:
        """Remove the assignment of `job` to `host`, along with its reported state and health."""
        machine_id = host.machine.id
        if job.assignments.pop(machine_id, None) is not None:
            self.remove_from_host(host, job)
        if job.holder is host:
            job.holder = None
        job.states.pop(machine_id, None)
        job.healthy_since.pop(machine_id, None)

    def record_usage(self, host: MachineRecord, job: Job, used: Resources) -> bool:
        """Account for the larger of a unit's request and its usage. Return whether that changed."""
        declared = job.unit.requirements.resources
        before = host.jobs[job.unit.name]
        accounted = declared.max_with(used)
        if accounted == before:
            return False
        self._count_resources(host, job, -1)
        host.jobs[job.unit.name] = accounted
        self._count_resources(host, job, 1)
        self._index.offer(host)
        return True

    def add_to_host(self, host: MachineRecord, job: Job) -> None:
        """Count a unit's resources and constraints on a host."""
        host.jobs[job.unit.name] = job.unit.requirements.resources
        self._count_resources(host, job, 1)
        self._count_constraints(host, job, 1)
        self._index.offer(host, capacity_freed=False)

    def remove_from_host(self, host: MachineRecord, job: Job) -> None:
        """Reverse `add_to_host`."""
        self._count_resources(host, job, -1)
        self._count_constraints(host, job, -1)
        del host.jobs[job.unit.name]
        host.update_load()
        self._index.offer(host)

    def _count_resources(self, host: MachineRecord, job: Job, sign: int) -> None:
        """Add (`sign` 1) or subtract (`sign` -1) a unit's resources and ports on a host."""
        resources = host.jobs[job.unit.name]
        host.account(resources, job.unit.requirements.resources, sign)
        for port in resources.ports:
            users = self._index.ports.setdefault(port, set())
            if sign > 0:
                users.add(host.index)
            else:
                users.discard(host.index)

    def _count_constraints(self, host: MachineRecord, job: Job, sign: int) -> None:
        """Add or subtract a unit in the host's counters for conflicts, templates and `Spread=`.

        For `web@1` with `Conflicts=db*`, `host.named` counts `db*`. If any unit has
        `Conflicts=web@*`, then `job.matched` has that glob, and `host.matched` counts it.
        """
        requirements = job.unit.requirements
        for pattern in job.matched:
            count(host.matched, pattern, sign)
        for pattern in (*requirements.conflicts, *requirements.replaces):
            count(host.named, pattern, sign)
        if job.template:
            count(host.instances, job.template, sign)
        self._count_spread(host, job, sign)

    def _count_spread(self, host: MachineRecord, job: Job, sign: int) -> None:
        spread = job.unit.requirements.spread
        if spread:
            self._index.count(template(job.unit.name), spread, host, sign)

    # Machine selection and pending queues

    def best_host(
        self, job: Job, exclude: frozenset[int] = EMPTY
    ) -> tuple[MachineRecord, int] | None:
        """Return the best host for `job` and the number of candidates, or None if no host fits.

        A host with a full disk is chosen only if no other host fits. `exclude` has host indexes.
        """
        requirements = job.unit.requirements
        excluded, ports = self.excluded_hosts(job)
        if exclude:
            excluded |= exclude
        # Instances of one template prefer different hosts, except with `Pack=`. "" avoids nothing.
        avoided_template = "" if requirements.pack else job.template
        # `Spread=` distributes the instances of this template over the values of a metadata key.
        spread_template = template(job.unit.name) if requirements.spread else ""
        own_class = self.scheduling_class(job)
        if self._full_disks:
            # Search first with a copy of the class that no host with a full disk fits.
            if own_class not in self._avoiding_full_disks:
                self._avoiding_full_disks[own_class] = replace(own_class, avoids_full_disks=True)
            key: Key = (self._avoiding_full_disks[own_class], ports, requirements.spread)
            if best := self._index.best_host(key, spread_template, excluded, avoided_template):
                return best
        key = (own_class, ports, requirements.spread)
        return self._index.best_host(key, spread_template, excluded, avoided_template)

    def best_other_host(
        self, job: Job, source: MachineRecord, excluded: Iterable[str]
    ) -> MachineRecord | None:
        """Return the best host for a unit that leaves `source`, or None if no host fits.

        `excluded` has the IDs of the machines that must not be chosen. During the search, `Spread=`
        counts the unit as if it had already left `source`.
        """
        self._count_spread(source, job, -1)
        best = self.best_host(job, frozenset(self.hosts[key].index for key in excluded))
        self._count_spread(source, job, 1)
        return best[0] if best else None

    def excluded_hosts(self, job: Job) -> tuple[frozenset[int], frozenset[int]]:
        """Return the indexes of the hosts excluded for this job, and the job's common ports.

        A host is excluded if it has a unit that conflicts with the job by exact name, or if one of
        the job's ports is in use there. A *common* port, such as 80, is in use on more than
        `COMMON_PORT_THRESHOLD` hosts. Those hosts are not listed. The port is returned instead, and
        the machine index leaves them out.
        """
        others = self.conflicting_jobs(job)
        ports = job.unit.requirements.resources.ports
        if not others and not ports:
            return EMPTY, EMPTY
        excluded = {
            self.hosts[machine_id].index for other in others for machine_id in other.assignments
        }
        common_ports = []
        for port in ports:
            users = self._index.ports.get(port, EMPTY)
            if len(users) > COMMON_PORT_THRESHOLD:
                common_ports.append(port)
            else:
                excluded |= users
        return frozenset(excluded), frozenset(common_ports)

    def infeasible_reason(self, host: MachineRecord, job: Job) -> str:
        """Return the reason why `host` cannot run `job`, or an empty string if it can."""
        reason = host.infeasible_reason(self.scheduling_class(job))
        if reason:
            return reason
        for port in sorted(job.unit.requirements.resources.ports):
            if host.index in self._index.ports.get(port, ()):
                return f"with port {port} in use"
        for other in self.conflicting_jobs(job):
            if host.machine.id in other.assignments:
                return f"with the conflicting unit {other.unit.name}"
        return ""

    def set_pending(self, job: Job, key: object) -> None:
        """Put a job that cannot be placed into the pending queue for `key`.

        The key stands for what the job is waiting for. For example, it is the abbreviated ID of the
        machine that the job is pinned to.
        """
        if job.pending_key != key:
            self.clear_pending(job)
            job.pending_key = key
            self.pending.setdefault(key, {})[job.unit.name] = None

    def clear_pending(self, job: Job) -> None:
        """Remove a job from its pending queue, if it is in one."""
        if job.pending_key is not None:
            names = self.pending[job.pending_key]
            del names[job.unit.name]
            if not names:
                del self.pending[job.pending_key]
            job.pending_key = None


class Reservations:
    """Planned moves, which count in the hosts' load and constraints but change no assignment."""

    def __init__(self, cluster: ClusterState) -> None:
        self._cluster = cluster
        self._added: list[tuple[MachineRecord, Job]] = []
        self._removed: list[tuple[MachineRecord, Job, Resources]] = []

    def add(self, host: MachineRecord, job: Job) -> None:
        """Count a unit on a host to which it is not assigned."""
        self._cluster.add_to_host(host, job)
        self._added.append((host, job))

    def remove(self, host: MachineRecord, job: Job) -> None:
        """Stop counting a unit on a host to which it is assigned."""
        self._removed.append((host, job, host.jobs[job.unit.name]))
        self._cluster.remove_from_host(host, job)

    def undo(self) -> None:
        for host, job in self._added:
            self._cluster.remove_from_host(host, job)
        for host, job, used in self._removed:
            self._cluster.add_to_host(host, job)
            self._cluster.record_usage(host, job, used)

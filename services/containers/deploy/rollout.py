"""Carry out a plan's steps, and note each change in a `Journal`, so that it can be undone.

The rules are:

1. A component changes after those that it depends on. Its new containers start together, and its
   existing ones are replaced one at a time.
2. Each container is normally checked before the next one changes. But a Compose service may exit
   until its peers are up, so it can be started *unattended*. It is then checked when another
   service depends on it, or at the end.
3. Unwanted containers are deleted last, unless a new one needs their port, address or name.
4. After a failure, the caller calls `undo`. The exception is `Slow`: a container that can write
   data still runs, but is not healthy yet. It may be migrating a database, so nothing is undone.

For example, a plan moves db-1 from host1 to host2, and updates web-1. gear stops db-1, copies its
volume, starts it on host2, and replaces web-1.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any

from services.containers.api.errors import ApiError, Conflict, NotFound, Slow
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.client import Client
from services.containers.deploy import plan
from services.containers.deploy.data import Transfer
from services.containers.deploy.description import Description
from services.containers.deploy.host_calls import HostCalls, quiet
from services.containers.deploy.overlap import shares_data, takes_endpoint
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record_store import RecordStore
from services.containers.deploy.relocation import DataPlace, Relocations
from services.containers.deploy.survey import SurveyedHost, each
from services.containers.deploy.undo import Journal, Place, Undo
from services.containers.transfer.copy import copy_volume
from services.lib.errors import StrakeError


@dataclass
class Rollout:
    """One run of a plan. Containers that go away are deleted last, when the others are healthy.

    A container is stopped before another one gets its data. A volume that the deployment writes to
    is copied only while nothing uses it. The deployment's record names the volume's new host before
    anything writes there.
    """

    client: Client
    store: RecordStore
    """Saves the deployment's record, which says where its containers and volumes are."""
    deployed: Description
    """What ran before."""
    wanted: Description
    steps: Sequence[Step]
    say: Progress
    is_rollback: bool
    """If so, images are named by ID, and no release step runs."""
    relocations: Relocations
    """Compares the data that the user has copied to a new place with its original."""
    timeout: int = 0
    """How long to wait for each container, if the user has said so."""
    missing_paths: Mapping[SurveyedHost, Sequence[str]] = field(default_factory=dict)
    """The directories that the steps create, and that an undo removes."""
    _hosts: HostCalls = field(init=False)
    _journal: Journal = field(default_factory=Journal, init=False)
    _compared: set[tuple[str, DataPlace]] = field(default_factory=set, init=False)
    """The user's copies that `_check_copies` has compared, each as (copy, original)."""
    _out_of_use: set[Place] = field(default_factory=set, init=False)
    """The existing containers that no longer run their old version."""
    _creating: dict[SurveyedHost, threading.Lock] = field(default_factory=dict, init=False)
    """A lock for each machine, which is held while a container is created there."""
    _healthy: set[str] = field(default_factory=set, init=False)
    """The services that have passed their checks in this run."""
    _has_failed: bool = field(default=False, init=False)
    _unattended: list[Step] = field(default_factory=list, init=False)
    """The steps whose containers were started, but have not been checked yet."""
    _starting: list[Step] = field(default_factory=list, init=False)
    """The steps whose containers have not passed their checks yet, awaited or not."""
    _jobs_done: set[str] = field(default_factory=set, init=False)

    def __post_init__(self) -> None:
        self._hosts = HostCalls(self.client, self.say, self.timeout)

    @property
    def has_begun(self) -> bool:
        done = self._journal
        return bool(done.changed or done.touched or done.release_steps_begun or done.copied_volumes)

    @property
    def never_served(self) -> set[str]:
        """The containers that the plan changes, but that have failed or were not reached.

        An unattended container counts as having served, because clients may have reached it.
        """
        served = [
            step
            for step in self._journal.changed
            if step not in self._starting or step in self._unattended
        ]
        return {
            step.name
            for step in self.steps
            if step.action not in (Action.KEEP, Action.DELETE) and step not in served
        }

    @property
    def due_jobs(self) -> frozenset[str]:
        """The release steps that the plan runs, and that have not succeeded yet."""
        planned = frozenset(step.name for step in self.steps if step.action is Action.RUN)
        return planned - self._jobs_done

    def apply(self) -> list[str]:
        """Make every change except the deletions, and return warnings.

        Raises:
            Slow: a changed container is not healthy yet, and must not be stopped.
            StrakeError: the changes have to be undone.
        """
        try:
            return self._apply()
        except Slow:
            raise
        except KeyboardInterrupt:
            with uninterrupted():
                self._end_creations()
                self._raise_if_slow(Interrupted=self._starting)
            raise
        except StrakeError:
            # The undo must not stop a container that is still migrating its data.
            unchecked = [step for step in self._unattended if step in self._journal.changed]
            for step in unchecked:
                try:
                    self._raise_if_slow(Started=[step])
                except Slow as error:
                    self.say(f"warning: nothing is undone while {step.name} is starting")
                    raise error from None
            raise

    def _raise_if_slow(self, **steps_by_role: Sequence[Step]) -> None:
        """Check containers as `HostCalls.verify` does, but raise no other error than `Slow`."""
        try:
            self._hosts.verify(**steps_by_role)
        except Slow:
            raise
        except StrakeError:
            pass  # The undo will meet the same problem, and report it.

    def _apply(self) -> list[str]:
        """Change one component after another, and then check the containers that stay."""
        changes = [
            step
            for step in self.steps
            if step.transfers or step.action not in (Action.KEEP, Action.DELETE)
        ]
        self._prepare(changes)
        pending = {
            name: list(group) for name, group in groupby(changes, lambda step: step.component)
        }
        needs = {name: self.wanted.dependencies_of(name) for name in pending}
        warnings = []
        while pending:
            name = self._next_component(pending, needs)
            steps = pending.pop(name)
            warnings += self._check_unattended(needs[name])
            self._await_unchanged(steps[0].links_to)
            # A Compose service may need another without saying so in `depends_on`. That other one
            # may not be up yet if it is still unattended, or if it is pending. A pending service
            # that itself depends on this one does not count.
            may_need_others = bool(self._unattended) or any(
                name not in needs[other_name] for other_name in pending
            )
            self._unattended += (
                step
                for step in steps
                if self._is_checked_later(step, may_need_others=may_need_others)
            )
            self._change_component(steps)
        warnings += self._check_unattended(needs.keys())  # All that are left.
        return warnings + self._verify_rest(changes)

    def _prepare(self, changes: Sequence[Step]) -> None:
        """Have each host create its new containers in one batch, without starting them.

        A container is left out if its data has yet to be copied or compared, or if it needs a port,
        an address or a name that an installed container still has.
        """
        installed = [
            (step.machine, step.installed.container) for step in self.steps if step.installed
        ]
        by_machine: dict[SurveyedHost, list[Step]] = {}
        for step in changes:
            has_to_wait = step.transfers or self.relocations.copies_for(step)
            is_in_the_way = any(takes_endpoint(step, *other) for other in installed)
            if step.action is Action.CREATE and not (has_to_wait or is_in_the_way):
                by_machine.setdefault(step.machine, []).append(step)

        def prepare(machine: SurveyedHost) -> None:
            steps = by_machine[machine]
            self._journal.prepared += steps
            body = {"Containers": [step.body(exact=self.is_rollback) for step in steps]}
            with suppress(NotFound):  # Base 2027-01-04 lacks this route, and does without it.
                self.client.request(
                    machine.host, "POST", "/deployments/prepare", body, progress=quiet
                )

        with_several = [machine for machine, steps in by_machine.items() if len(steps) > 1]
        each(self.client, with_several, prepare)

    def _verify_rest(self, changes: Sequence[Step]) -> list[str]:
        """Check the containers once more after the last change, and return warnings.

        If db-1 was replaced, the unchanged web-1 that links to it is *affected*, and must become
        healthy again. So must a container whose links have changed. The other containers are
        checked once, and a problem is only a warning.

        In a Compose project, that single check is skipped for a container without links that has
        already passed a check in this run. Jobs are never checked, and neither are `inactive`
        services, which belong to other Compose profiles.
        """
        changed = {step.component for step in changes if step.action is not Action.RELINK}
        affected: list[Step] = []
        others: list[Step] = []
        for step in self.steps:
            is_inactive = step.component in self.wanted.inactive
            if step.is_job or step.action is Action.DELETE or is_inactive:
                continue
            is_affected = step.action is Action.KEEP and changed & step.links_to
            # As `docker compose up --wait` does, a run without changes waits for health too.
            is_awaited = self.wanted.is_project and not changes and _has_check(step)
            if is_affected or is_awaited or step.action is Action.RELINK:
                affected.append(step)
            elif step.container.links or step.name not in self._healthy:
                others.append(step)
        return self._hosts.verify(Affected=affected, Others=others)

    def delete_leftovers(self) -> list[tuple[Step, StrakeError]]:
        """Delete the containers that are no longer wanted, and return those that failed."""
        moved = {(step.source, step.name) for step in self.steps}

        def delete(step: Step) -> None:
            # Deleting the old copy of a moved container is part of the move, and is not announced.
            if (step.machine, step.name) not in moved:
                self.say(plan.describe(step.summary()))
            self._hosts.call(step.machine, "DELETE", step.name)

        leaving = [step for step in self.steps if step.action is Action.DELETE]
        # A client is deleted before what it depends on. `after` includes indirect dependencies, so
        # a client's list is always longer than that of its dependency.
        leaving.sort(key=lambda step: -len(step.container.after))
        outcomes = self.client.each(leaving, delete)
        return [(outcome.item, outcome.error) for outcome in outcomes if outcome.error]

    def undo(self) -> list[StrakeError]:
        """Restore every host as far as possible, and return what failed."""
        self._end_creations()
        errors = Undo(self._journal, self._hosts, self.store, self.deployed, self.say).run()
        for machine, paths in self.missing_paths.items():
            if paths:
                with suppress(StrakeError):
                    self.client.request(
                        machine.host, "POST", "/deployments/remove-paths", {"Paths": paths}
                    )
        return errors

    def _end_creations(self) -> None:
        """Let no further container be created, and wait for the threads that are creating one."""
        self._has_failed = True
        for lock in list(self._creating.values()):
            with lock:
                pass

    def _next_component(
        self, pending: Mapping[str, Sequence[Step]], needs: Mapping[str, set[str]]
    ) -> str:
        """Choose the component that changes next.

        That is normally the first pending one, in start order. In a Compose project, a service may
        go ahead if none of its containers runs on its host yet, and if all that it depends on has
        been checked. As in Compose, it then does not wait for unrelated services.
        """
        busy = {*pending, *(step.component for step in self._unattended)}
        # A new container may take the port or the data of an unwanted one, which is then stopped
        # early. That must not happen before the jobs have succeeded. So while a plan with deletions
        # has a pending job, no service goes ahead.
        has_deletions = any(step.action is Action.DELETE for step in self.steps)
        must_keep_order = has_deletions and any(steps[0].is_job for steps in pending.values())
        if self.wanted.is_project and not must_keep_order:
            for name, steps in pending.items():
                if busy.isdisjoint(needs[name]) and all(map(_is_first_start, steps)):
                    return name
        return next(iter(pending))

    def _is_checked_later(self, step: Step, *, may_need_others: bool) -> bool:
        """Return whether a step's container is started unattended.

        This is done for a Compose service that may exit without having failed. On its first start,
        it may exit because a peer is not up yet (`may_need_others`). On a first start or an update,
        it may exit because its work is done (`may_finish`).
        """
        if not self.wanted.is_project:
            return False
        if _is_first_start(step):
            return may_need_others or step.container.may_finish
        return step.action is Action.UPDATE and step.container.may_finish

    def _check_unattended(self, components: Collection[str]) -> list[str]:
        """Check the unattended containers of these components, and return warnings."""
        due = [step for step in self._unattended if step.component in components]
        self._unattended = [step for step in self._unattended if step.component not in components]
        if due:
            self.say(f"wait for {', '.join(step.name for step in due)}")
        try:
            return self._verify_started(due, Unattended=due)
        except ApiError as error:
            # An error about an unhealthy container has a `command`, which shows its log.
            if error.command and not isinstance(error, Slow):
                error.advice = f"if it needs another service, add depends_on; or {error.advice}"
            raise

    def _await_unchanged(self, components: Collection[str]) -> None:
        """Wait for the health checks of a project's dependencies that this run leaves alone."""
        if self.wanted.is_project and not self.is_rollback:
            unchanged = [
                step
                for step in self.steps
                if step.action is Action.KEEP and step.component in components
                if _has_check(step)
            ]
            self._hosts.verify(Affected=unchanged)
            self._healthy.update(step.name for step in unchanged)

    def _change_component(self, steps: Sequence[Step]) -> None:
        """Start new instances together. The others serve clients, and change one at a time."""
        created = [step for step in steps if step.action is Action.CREATE]
        for step in created:
            self._make_way(step)
        # The first instance runs the release step, which must end before the others start.
        first = [step for step in created[:1] if step.container.settings.release]
        for batch in (first, created[len(first) :]):
            each(self.client, batch, self._create)
        self._verify_started([step for step in created if step not in self._unattended])
        for step in steps:
            if step.action is not Action.CREATE:
                self._make_way(step)
                self._change(step)
                if not (step.action is Action.RELINK or step.is_job or step in self._unattended):
                    self._verify_started([step])

    def _create(self, step: Step) -> None:
        """Create a container, unless that has failed for another one in the meantime."""
        with self._creating.setdefault(step.machine, threading.Lock()):
            try:
                if not self._has_failed:
                    self._change(step)
            except StrakeError:
                self._has_failed = True
                raise

    def _make_way(self, step: Step) -> None:
        """Clear the way for a step: free the ports and data that it needs, and copy its volumes.

        This concerns the deployment's other containers:

        - A container may have a port, an address or a name that the step needs, as when port 80
          goes from web-1 to proxy-1. web-1 is deleted now, if the plan deletes it anyway or has yet
          to update it.
        - A container may write to the step's data, as when /srv/db goes from old-1 to db-1. old-1
          is stopped if the plan deletes it, or if its new version no longer writes to /srv/db.
        - The step may be a job, such as a migration of /srv/db. A container that writes there and
          has yet to be updated is stopped, even if its new version writes there too.
        """
        for other in self.steps:
            if (other.machine, other.name) != (step.machine, step.name):
                self._end_if_in_the_way(other, step)
        self._check_copies(step)
        for transfer in step.transfers:
            if (step.machine, transfer.volume) not in self._journal.copied_volumes:
                self._bring(transfer, step.machine)

    def _end_if_in_the_way(self, other: Step, step: Step) -> None:
        if not other.installed:
            return
        old = other.installed.container
        is_leaving = other.action is Action.DELETE
        is_outdated = other.action is Action.UPDATE and other not in self._journal.changed
        if (is_leaving or is_outdated) and takes_endpoint(step, other.machine, old):
            # This is noted for the undo before the request is sent. The host may carry out the
            # request even if the response gets lost.
            self._journal.touched[other.machine, other.name] = None
            self._out_of_use.add((other.machine, other.name))
            self._hosts.call(other.machine, "DELETE", other.name)
        elif shares_data(step, other.machine, old):
            # An old version must not write while a job changes its data.
            is_migrated = is_outdated and step.action is Action.RUN
            keeps_sharing = shares_data(step, other.machine, other.new_container)
            if is_leaving or is_migrated or not keeps_sharing:
                self._stop(other.machine, other.name)

    def _check_copies(self, step: Step) -> None:
        """Compare the copies that the user has made for a step with their originals.

        For example, the user has copied /srv/a to /srv/b, and the step moves db-1 to /srv/b. The
        old db-1 can write to /srv/a until it stops. So it is stopped first, and an earlier
        comparison is not enough.
        """
        for mount, original in self.relocations.copies_for(step):
            if (mount.source, original) in self._compared:
                continue
            self._compared.add((mount.source, original))
            self._stop_users_of(original)
            for warning in self.relocations.check_copy(step, mount, original):
                self.say(f"warning: {warning}")

    def _stop_users_of(self, place: DataPlace) -> None:
        """Stop the running containers that mount a place, if the plan replaces or deletes them."""
        for step in reversed(self.steps):
            is_ending = step.action in (Action.UPDATE, Action.DELETE)
            if is_ending and step.installed and step.machine.id == place.machine:
                mounts = step.installed.container.resolved_mounts
                sources = {step.machine.resolved_path(mount.source) for mount in mounts}
                if step.installed.running and place.source in sources:
                    self._stop(step.machine, step.name)

    def _bring(self, transfer: Transfer, target: SurveyedHost) -> None:
        """Stop the users of a volume, copy it to `target`, and record where it is now."""
        volume, source, is_written = transfer
        if is_written:  # Otherwise the deployment only reads the volume, and need not stop.
            for machine in (source, target):
                for name, installed in reversed(machine.containers.items()):
                    if volume in installed.container.named_volumes:
                        self._stop(machine, name)
        self.say(f"copy the volume {volume} from {source.host} to {target.host}")
        try:
            copy_volume(
                self.client, source.host, target.host, volume, replace=True, live=not is_written
            )
        except Conflict as error:
            raise Conflict(error.message, "stop that container, and deploy again") from None
        self._journal.copied_volumes[target, volume] = transfer
        if is_written:
            self.store.moved(volume, source, target)

    def _change(self, step: Step) -> None:
        """Send a step's request to its host, after noting what an undo would have to reverse."""
        if step.action is Action.KEEP:
            return
        self.say(plan.describe(step.summary()))
        body = step.body(exact=self.is_rollback)
        if step.is_job:
            self._journal.release_steps_begun.add(step.component)
            self._hosts.call(step.machine, "POST", f"{step.name}/run", body)
            self._jobs_done.add(step.name)
            return
        if step.installed:
            self._journal.touched[step.machine, step.name] = None
            self._out_of_use.add((step.machine, step.name))
        else:
            self._journal.created.append(step)
        self._journal.changed.append(step)
        if step.action is Action.RELINK:
            links = [link.to_json() for link in step.container.links]
            body = {"Links": [{"Id": step.name, "NetworkLinks": links}]}
            self.client.request(step.host, "POST", "/containers/links", body, progress=quiet)
            return
        self._starting.append(step)
        if step.action is Action.RESTART:
            self._hosts.call(step.machine, "POST", f"{step.name}/restart")
        else:
            self._install(step, body)

    def _install(self, step: Step, body: dict[str, Any]) -> None:
        """Have the host install a container.

        If web has a release step, only the first instance that gets the new version runs it, say
        web-1. It is skipped for web-2, and for every instance in a rollback.
        """
        if step in self._unattended:
            body["NoWait"] = True
        if step.container.settings.release:
            has_run = step.component in self._journal.release_steps_begun
            is_due = step.is_new_version and not self.is_rollback and not has_run
            body["SkipRelease"] = not is_due
            if is_due:
                self._journal.release_steps_begun.add(step.component)
        self._hosts.call(step.machine, "PUT", step.name, body)
        # The host has waited for this health check before it responded, so it is not repeated.
        is_awaited = step.is_new_version and step not in self._unattended
        if is_awaited and step.container.has_health_check and self.wanted.is_project:
            self._healthy.add(step.name)

    def _stop(self, machine: SurveyedHost, name: str) -> None:
        """Stop an existing container once, and note it for the undo."""
        if (machine, name) in self._out_of_use:
            return
        # If db-1 is to stop, and the plan deletes its client web-1, web-1 stops first, so that it
        # can finish its writes. If each lists the other in `after`, neither has to stop first.
        for step in self.steps:
            is_leaving = step.action is Action.DELETE and step.machine is machine
            if is_leaving and name in step.container.after:
                is_mutual = step.name in machine.containers[name].container.after
                if not is_mutual:
                    self._stop(machine, step.name)
        self._journal.touched[machine, name] = None
        self._out_of_use.add((machine, name))
        if machine.containers[name].running:
            self.say(f"stop {name} on {machine.host}")
        self._hosts.call(machine, "PUT", f"{name}/stopped")

    def _verify_started(self, steps: Sequence[Step], **more_roles: Sequence[Step]) -> list[str]:
        """Wait until the containers of these steps are healthy, and return warnings.

        `more_roles` are passed on to `HostCalls.verify`.
        """
        still_starting = [step for step in self._starting if step not in steps]
        steps = [step for step in steps if step.name not in self._healthy]
        needed = {name for step in self.steps for name in step.links_to}
        # In a network, a client may connect to a port that is not published. So a container there
        # that others depend on gets the role `Needed`, which gives it time to open any port.
        awaited = [
            step for step in steps if step.component in needed and step.container.settings.networks
        ]
        started = [step for step in steps if step not in awaited]
        warnings = self._hosts.verify(Started=started, Needed=awaited, **more_roles)
        self._starting = still_starting
        if self.wanted.is_project:
            self._healthy.update(step.name for step in steps)
        return warnings


def _is_first_start(step: Step) -> bool:
    return step.action in (Action.CREATE, Action.START, Action.MOVE)


def _has_check(step: Step) -> bool:
    """Return whether the step's installed container runs, and has a health check."""
    return bool(
        step.installed and step.installed.running and step.installed.container.has_health_check
    )

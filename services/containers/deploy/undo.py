"""Take the hosts back to where they were before a rollout that has failed.

The rollout notes its changes in a `Journal`, and `Undo` reverses them. For example, a rollout has
moved db-1 and its volume from host1 to host2, and has replaced web-1, whose new version exits. The
undo deletes db-1 on host2, copies the volume back with all new writes, and restores db-1 and then
web-1. A release step cannot be undone: that is a command, such as a migration, which
runs once in the new version before the switch.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from services.containers.api.errors import ApiError, Conflict
from services.containers.api.messages import Progress
from services.containers.deploy import plan
from services.containers.deploy.data import Transfer
from services.containers.deploy.description import Description
from services.containers.deploy.host_calls import HostCalls, quiet
from services.containers.deploy.overlap import shares_data, takes_endpoint
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record_store import RecordStore
from services.containers.deploy.survey import SurveyedHost
from services.containers.transfer.copy import copy_volume
from services.lib.errors import StrakeError

Place = tuple[SurveyedHost, str]
"""A machine, and the name of a container or of a volume on it."""


@dataclass
class Journal:
    """What a rollout has changed so far."""

    created: list[Step] = field(default_factory=list)
    """The steps whose container did not exist on its host before."""
    prepared: list[Step] = field(default_factory=list)
    """The steps whose container was made in advance, and may never have been installed."""
    touched: dict[Place, None] = field(default_factory=dict)
    """The existing containers that may have been changed, in order."""
    changed: list[Step] = field(default_factory=list)
    """The steps whose new version may run."""
    copied_volumes: dict[Place, Transfer] = field(default_factory=dict)
    """The volumes that have been copied, by their new host and their name."""
    release_steps_begun: set[str] = field(default_factory=set)
    """The components whose release step has begun."""


@dataclass
class Undo:
    """Reverses the changes in a journal. The rollout must make no further ones."""

    journal: Journal
    hosts: HostCalls
    store: RecordStore
    """Saves the deployment's record, which says where its containers and volumes are."""
    deployed: Description
    """What ran before the rollout."""
    say: Progress
    _errors: list[StrakeError] = field(default_factory=list, init=False)

    def run(self) -> list[StrakeError]:
        """Restore every host as far as possible, and return what failed.

        First, the new containers are deleted or stopped. Next, each moved volume is copied back,
        with all that was written to it. Last, the old containers are restored in start order.

        An old container is not restored if its volume could not be copied back, or if a new
        container that could not be stopped still writes to its data.
        """
        still_running = self._clear_new_containers()
        self._delete_prepared_containers()
        outdated_volumes = self._bring_volumes_back(still_running)
        self._restore_old_containers(still_running, outdated_volumes)
        for step in self.journal.changed:
            self._warn_of_writes_to_copies(step)
        if self.journal.release_steps_begun:
            self.say("undo: what a release step has done to the data stays")
        return self._errors

    def _clear_new_containers(self) -> list[Step]:
        """Delete or stop the new containers that are in the way. Return those that still run.

        Any other needs nothing, because `_restore` replaces it with its old version.
        """
        still_running = []
        for step in reversed(self.journal.changed):
            try:
                if step in self.journal.created or self._has_taken_endpoint(step):
                    self._remove(step)
                elif self._has_taken_data(step):
                    self.hosts.call(step.machine, "PUT", f"{step.name}/stopped")
            except StrakeError as error:
                self._errors.append(error)
                still_running.append(step)
        return still_running

    def _delete_prepared_containers(self) -> None:
        for step in self.journal.prepared:
            if step not in self.journal.created:
                with self._noting_errors():
                    self.hosts.call(step.machine, "DELETE", step.name)

    def _bring_volumes_back(self, still_running: Sequence[Step]) -> set[Place]:
        """Copy the moved volumes back. Return the old places that lack the current data."""
        outdated = set()
        for (target, volume), transfer in self.journal.copied_volumes.items():
            if not transfer.is_written:
                continue
            try:
                self._bring_back(transfer, target, still_running)
            except StrakeError as error:
                self._errors.append(error)
                outdated.add((transfer.source, volume))
        return outdated

    def _restore_old_containers(
        self, still_running: Sequence[Step], outdated_volumes: Collection[Place]
    ) -> None:
        for machine, name in self._touched_in_start_order():
            old = machine.containers[name].container
            lacks_data = any((machine, volume) in outdated_volumes for volume in old.named_volumes)
            is_data_in_use = any(
                shares_data(step, machine, old) and (step.machine, step.name) != (machine, name)
                for step in still_running
            )
            if not (lacks_data or is_data_in_use):
                with self._noting_errors():
                    self._restore(machine, name)

    @contextmanager
    def _noting_errors(self) -> Iterator[None]:
        try:
            yield
        except StrakeError as error:
            self._errors.append(error)

    def _touched_in_start_order(self) -> list[Place]:
        """Return the existing containers that may have changed, dependencies first."""
        names = (
            instance.id
            for component in self.deployed.start_order()
            for instance in self.deployed.instances_of(component)
        )
        order = {name: number for number, name in enumerate(names)}
        return sorted(self.journal.touched, key=lambda place: order.get(place[1], len(order)))

    def _has_taken_endpoint(self, step: Step) -> bool:
        """Return whether a new container has a port, an address or a name of another old one."""
        return any(
            takes_endpoint(step, machine, machine.containers[name].container)
            for machine, name in self.journal.touched
            if name != step.name
        )

    def _has_taken_data(self, step: Step) -> bool:
        """Return whether a changed container uses data that must go back to another one.

        There are two cases:

        - The container mounts a volume that this run has copied to its host.
        - The container has gained a writable mount that another container had before this run
          stopped or changed that other container. For example, /srv/db has gone from old-1 to db-1.
        """
        return self._mounts_copied_volume(step) or self._has_taken_mount(step)

    def _mounts_copied_volume(self, step: Step) -> bool:
        volumes = step.new_container.named_volumes
        return any((step.machine, volume) in self.journal.copied_volumes for volume in volumes)

    def _has_taken_mount(self, step: Step) -> bool:
        installed = step.installed
        # A container that was stopped used none of its mounts, so all of them count as gained.
        old_mounts = installed.container.mounts if installed and installed.running else ()
        gained = [
            mount
            for mount in step.new_container.mounts
            if not any(mount.shares_writes(old_mount) for old_mount in old_mounts)
        ]
        return any(
            mount.shares_writes(other_mount)
            for machine, name in self.journal.touched
            if (machine, name) != (step.machine, step.name)
            for other_mount in machine.containers[name].container.mounts
            for mount in gained
        )

    def _remove(self, step: Step) -> None:
        """Delete a new container. Its volumes stay, because a client may have written to them."""
        self.say(f"undo: delete {step.name} on {step.host}")
        self.hosts.call(step.machine, "DELETE", step.name)

    def _bring_back(
        self, transfer: Transfer, target: SurveyedHost, running: Sequence[Step]
    ) -> None:
        """Copy a moved volume back. `running` are the steps that could not be stopped."""
        volume = transfer.volume
        source = transfer.source
        self.say(f"undo: copy the volume {volume} back from {target.host} to {source.host}")
        try:
            if any(
                step.machine is target and volume in step.new_container.named_volumes
                for step in running
            ):
                raise Conflict("its container there could not be stopped")
            copy_volume(self.hosts.client, target.host, source.host, volume, replace=True)
            self.store.moved(volume, target, source)
        except StrakeError as error:
            fact = f"the current data of {volume} is on {target.host}"
            raise ApiError(
                f"{fact}, so nothing uses it on {source.host}: {error.message}"
            ) from error

    def _restore(self, machine: SurveyedHost, name: str) -> None:
        """Install a container again as it was before this run."""
        old = machine.containers[name]
        container = old.container
        self.say(f"undo: restore {name} on {machine.host}")
        unmounted = machine.unmounted.intersection(
            mount.source for mount in container.resolved_mounts
        )
        if unmounted:
            reason = f"the disk of {min(unmounted)} is not mounted"
            self.say(f"warning: {name} stays stopped until `gear start {name}`: {reason}")
            container = replace(container, started=False)
        must_run = old.running and container.started
        # An installation never stops a container that is started, even if `Started` is false.
        if not must_run and not self._is_deleted(machine, name):
            self.hosts.call(machine, "PUT", f"{name}/stopped")
        body = plan.request(container, old.variables, exact=True)
        body["Started"] = must_run
        if unmounted:
            body["AllowEmpty"] = True
        # Suppose that version 2 had replaced version 1, and this run's version 3 has failed.
        # Installing version 2 again would make `gear rollback` return to 3. `History` makes it
        # return to 1, as before this run.
        body |= {"History": old.history, "SkipRelease": True}
        self.hosts.client.request(machine.host, "PUT", f"/container/{name}", body, progress=quiet)
        if must_run:
            self.hosts.verify(Affected=[Step(Action.KEEP, machine, container)])
        elif container.started:
            # It was meant to run, but was down before this run. So it need not become healthy.
            self.hosts.call(machine, "PUT", f"{name}/started")

    def _is_deleted(self, machine: SurveyedHost, name: str) -> bool:
        listed = self.hosts.client.request(machine.host, "GET", "/deployments").data["Containers"]
        return name not in listed

    def _warn_of_writes_to_copies(self, step: Step) -> None:
        """Say where an undone container may have written to a copy that the user has made.

        For example, the user has copied /srv/a to /srv/b, and db-1 has run on /srv/b. After the
        undo, db-1 is back on /srv/a, and gear does not copy the new writes there.
        """
        old_host = step.source or step.machine
        old = old_host.containers.get(step.name)
        old_mounts = old.container.resolved_mounts if old else ()
        old_sources = {mount.path: old_host.resolved_path(mount.source) for mount in old_mounts}
        for mount in step.new_container.resolved_mounts:
            # `step.source` is the host that a moving container has left.
            is_directory_on_other_host = step.source and mount.is_host_path
            has_other_source = old_sources.get(mount.path, mount.source) != mount.source
            if not mount.read_only and (is_directory_on_other_host or has_other_source):
                self.say(
                    f"warning: what {step.name} has written meanwhile stays in"
                    f" {mount.source} on {step.host}"
                )

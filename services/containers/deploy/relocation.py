"""Collect the facts about each mount of a plan, for `model.data_rules` to judge.

When a container moves to another host, gear copies its volumes there. In all other cases in which
data has to change places, the user must copy it: when a container with a host directory moves, when
the file names another directory or volume, or when the file is deployed from another checkout. gear
then asks the hosts what the old and the new place contain. So it accepts a finished copy, and also
storage that both hosts share.

For example, a file changes db's directory from /srv/a to /srv/b. The deployment's stored record
says that db-1 has had its data in /srv/a, so both *places* are compared. If /srv/b is empty, the
deployment is refused. If it has older or fewer files, there is a warning.

A plan has one `Step` for each container. `step.machine` is where the container is to be, and
`step.source` is the machine that it moves away from, if any. The *holder* has the container now.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from typing import NamedTuple

from services.containers.deploy.data import Data
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import DataMount
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.survey import SurveyedHost
from services.containers.host import paths
from services.containers.host.storage import is_system_path
from services.containers.model import data_rules
from services.containers.model.container import Volume
from services.containers.model.data_rules import Contents, Facts


class DataPlace(NamedTuple):
    """A volume or a directory on a machine."""

    machine: str
    source: str


def mounts_of(steps: Iterable[Step]) -> frozenset[DataMount]:
    """Return where the containers that stay keep their data."""
    return frozenset(
        DataMount(step.name, mount.path, step.machine.id, mount.source)
        for step in steps
        for mount in step.new_container.resolved_mounts
        if step.action is not Action.DELETE and not mount.read_only
    )


def updated_mounts(
    recorded: frozenset[DataMount], machines: Iterable[SurveyedHost]
) -> frozenset[DataMount]:
    """Return a record's mounts, corrected by what the installed containers really mount.

    A command such as `gear restart` can change a container's place without updating the record. For
    example, the record has /mnt/a for /data of db-1, but db-1 now mounts /mnt/b there. The entry
    then gets /mnt/b.
    """
    present = (
        DataMount(name, mount.path, machine.id, machine.resolved_path(mount.source))
        for machine in machines
        for name, installed in machine.containers.items()
        for mount in installed.container.resolved_mounts
        if not mount.read_only
    )
    moved = {
        (mount.instance, mount.path, mount.machine): mount
        for mount in present
        if mount not in recorded
    }
    return frozenset(
        moved.get((mount.instance, mount.path, mount.machine), mount) for mount in recorded
    )


def _runs_with_same_volumes(step: Step) -> bool:
    return bool(step.installed and step.installed.running) and "volumes" not in step.reasons


@dataclass
class Relocations:
    """The checks of one plan. Only `ask` does I/O."""

    data: Data
    steps: Sequence[Step]
    request: DeployRequest
    ask: Callable[[SurveyedHost, str], Contents]
    """Returns what a place on a machine has now."""
    inherited: Sequence[DataMount] = ()
    """Where the project has kept its data under a former name."""

    def check(self) -> Iterator[str]:
        """Yield a warning for each copy that may be incomplete. Raises Conflict."""
        all_facts = [*self.data.renamed_volumes(), *self._second_databases()]
        for step in self.steps:
            if step.action in (Action.KEEP, Action.DELETE):
                continue
            for mount in step.new_container.mounts:
                if not is_system_path(mount.source):
                    all_facts += self._facts(step, mount)
                    yield from self._hidden_files(step, mount)
        for facts in all_facts:
            yield from data_rules.enforce(facts, self.request.overrides)

    def copies_for(self, step: Step) -> list[tuple[Volume, DataPlace]]:
        """Return each writable mount of a step with the earlier place of its data, if it has one.

        The user is expected to have copied the data from there. But the old container may write
        until it stops. So the rollout stops it, and then calls `check_copy` for each pair.
        """
        return [
            (mount, place)
            for mount in step.new_container.mounts
            if not (step.action is Action.KEEP or mount.read_only or is_system_path(mount.source))
            for place in self._earlier_places(step, mount)
        ]

    def check_copy(self, step: Step, mount: Volume, original: DataPlace) -> list[str]:
        """Compare two places again, and return the warnings. Raises Conflict."""
        return data_rules.enforce(self._compared(step, mount, original), self.request.overrides)

    def _facts(self, step: Step, mount: Volume) -> Iterator[Facts]:
        """Yield the facts about one mount: its disk, its earlier places, and Docker's copy."""
        machine = step.machine
        place = step.new_container.place_of(mount.source)
        if place in machine.unmounted:
            yield Facts(container=step.name, place=place, contents=Contents(is_unmounted=True))
        if not mount.read_only:
            for earlier in self._earlier_places(step, mount):
                yield self._compared(step, mount, earlier)
        is_new = not step.installed or mount not in step.installed.container.mounts
        if is_new:
            yield from self._of_new_mount(step, mount)
        is_stopped = not (step.installed and step.installed.running)
        # podman does not see the volumes of Docker Engine. If Docker has one of the same name, the
        # project has probably run there, and the two volumes are compared.
        if mount.source in machine.docker_volumes and not step.transfers and (is_new or is_stopped):
            original = DataPlace(machine.id, f"{paths.DOCKER}/volumes/{mount.source}/_data")
            # If gear has used its volume before, and Docker's is newer, the user has gone back to
            # Docker Engine in between. gear's volume is then an outdated copy.
            was_used = (machine.id, mount.source) in self.data.record.current_hosts
            yield replace(self._compared(step, mount, original), is_left_behind=was_used)

    def _of_new_mount(self, step: Step, mount: Volume) -> Iterator[Facts]:
        """Yield the facts about a mount that the container has not had before."""
        yield from self._empty_remote_directory(step, mount)
        yield from self._empty_read_only_directory(step, mount)
        yield from self._servers_outside_deployment(step, mount)

    def _empty_remote_directory(self, step: Step, mount: Volume) -> Iterator[Facts]:
        """Yield facts if a project's directory has files here, but is empty on the remote host.

        For example, ./html has files on the machine that runs the command. gear does not copy them,
        so a web server on another host would serve an empty directory.
        """
        is_filled = mount.source in self.data.wanted.components[step.component].filled_paths
        if is_filled and not step.host.is_local:
            contents = self.ask(step.machine, mount.source)
            if contents and not contents.files:
                yield Facts(
                    container=step.name,
                    place=f"{mount.source} on {step.host}",
                    contents=contents,
                    earlier_place=f"{mount.source} on this machine",
                )

    def _empty_read_only_directory(self, step: Step, mount: Volume) -> Iterator[Facts]:
        """Yield facts if a read-only mount changes to another directory, which is empty.

        If the file changes such a mount from /srv/a to /srv/b, /srv/b may have older or fewer
        files. That is no problem, because the container writes nothing there.
        """
        holder = step.source or step.machine
        if not (mount.read_only and mount.is_host_path and step.name in holder.containers):
            return
        for old_mount in holder.containers[step.name].container.mounts:
            if old_mount.path == mount.path:
                facts = self._compared(step, mount, DataPlace(holder.id, old_mount.source))
                if facts.contents and not facts.contents.files:
                    yield facts

    def _servers_outside_deployment(self, step: Step, mount: Volume) -> Iterator[Facts]:
        """Yield facts for each container outside the deployment that is a second server on a mount.

        For example, old-db runs postgres:15 on /srv/db, and the plan would start postgres:16 on the
        same directory. A backup container that mounts /srv/db is no such server. Two servers of one
        kind may also share other directories, as two nginx containers share their pages, unless one
        container is a copy of the other.
        """
        for other in step.machine.mounts:
            is_foreign = (step.machine.id, other.container) not in self.data.record.containers
            other_servers = data_rules.servers_of(other.image, other.path)
            own_servers = data_rules.servers_of(step.container.image, mount.path)
            is_same_server = not other_servers.isdisjoint(own_servers)
            # A server's directory is a volume that its image declares, or a known database's path.
            is_private_data = other.is_server_directory or self._is_copy_of(step, other.container)
            if (
                is_foreign
                and is_same_server
                and is_private_data
                and mount.shares_writes(other.volume)
            ):
                yield Facts(
                    container=step.name,
                    place=mount.source,
                    second_server=f"{other.container} on {step.host} also writes",
                    remedy="to replace its deployment, pass --name; or use another volume",
                )

    def _is_copy_of(self, step: Step, other: str) -> bool:
        """Return whether a Compose service writes only to mounts that `other` has too.

        That suggests that the container `other` is the same service, under another project's name.
        """
        theirs = {mount.volume for mount in step.machine.mounts if mount.container == other}
        is_same = all(mount.read_only or mount in theirs for mount in step.container.volumes)
        return self.data.wanted.is_project and is_same

    def _second_databases(self) -> Iterator[Facts]:
        """Yield the facts about two of the plan's database servers that have one directory."""
        servers = [
            (step, mount)
            for step in self.steps
            for mount in step.new_container.resolved_mounts
            if data_rules.is_database_directory(mount.path)
            if not (step.is_job or step.action is Action.DELETE)
        ]
        for (one, mount), (other, other_mount) in combinations(servers, 2):
            is_pair = one.machine is other.machine and one is not other
            # Two servers that both run already, and keep their volumes, are not refused now.
            is_new = not (_runs_with_same_volumes(one) and _runs_with_same_volumes(other))
            if is_pair and is_new and mount.shares_writes(other_mount):
                yield Facts(
                    container=other.name,
                    place=mount.source,
                    second_server=f"{one.name} also writes",
                    remedy="give each server a directory of its own",
                )

    def _compared(self, step: Step, mount: Volume, earlier: DataPlace) -> Facts:
        """Ask the hosts what a mount's place and an earlier one have, and return those facts.

        `is_left_behind` tells `data_rules` that the data has once moved away from the mount's
        place, which may therefore have an outdated copy. A rollback is always taken for that case.
        """
        record = self.data.record
        machine = self.data.machines.get(earlier.machine)
        host = machine.host if machine else record.contacts[earlier.machine].locator
        place = step.new_container.place_of(mount.source)
        # A volume that gear has yet to copy is examined where it is now.
        holders = (transfer.source for transfer in step.transfers if transfer.volume == place)
        holder = next(holders, step.machine)
        return Facts(
            container=step.name,
            place=f"{mount.source} on {step.host}",
            contents=self.ask(holder, place),
            earlier_place=f"{earlier.source} on {host}",
            earlier_contents=self.ask(machine, earlier.source) if machine else None,
            is_left_behind=self.request.rollback or (holder.id, place) in record.former_places,
        )

    def _hidden_files(self, step: Step, mount: Volume) -> Iterator[str]:
        """Warn if a new mount covers files of a directory that the container has had.

        For example, a container has /srv/app at /app, and now also gets a volume at /app/uploads.
        It can then no longer see the files in /srv/app/uploads.
        """
        old_mounts = step.installed.container.mounts if step.installed else ()
        for old_mount in old_mounts:
            is_inside = old_mount.is_host_path and mount.path.startswith(f"{old_mount.path}/")
            if is_inside and mount not in old_mounts:
                covered = old_mount.source + mount.path.removeprefix(old_mount.path)
                contents = self.ask(step.machine, covered)
                if contents and contents.files and covered != mount.source:
                    yield f"{mount.source} hides the files of {covered} from {step.name}"

    def _earlier_places(self, step: Step, mount: Volume) -> list[DataPlace]:
        """Return the other places that have had the data of a mount.

        For example, db-1 has had /srv/a at /data, and the mount is now /srv/b. The result has
        /srv/a. It is empty if the data has always been in this place, or if gear itself copies the
        data.

        If the container runs, the place that it mounts is the only candidate. If it is stopped or
        missing, the places in the record are candidates too.
        """
        record = self.data.record
        holder = step.source or step.machine
        is_installed = step.name in holder.containers
        here = self._place(step.machine.id, mount.source)
        places = self._mounted_places(step, mount)
        # A new container may have several predecessors, such as the deleted db-1 and cache-1. If
        # one of them has used this very place, the places of the others are irrelevant.
        if here in places:
            places = {here}
        is_running_there = is_installed and places and holder.containers[step.name].running
        if not is_running_there:
            places |= self._recorded_places(step, mount)
        was_used = (step.machine.id, mount.source) in record.current_hosts
        if mount.is_host_path and not places and not was_used:
            places = self._same_directory_elsewhere(mount)
        places.discard(here)
        # If db-1 keeps /srv/a, a new db-2 with /srv/b is not expected to have the data of /srv/a.
        if not is_installed:
            places -= {DataPlace(other.machine, other.source) for other in mounts_of(self.steps)}
        if not mount.is_host_path:
            places = {place for place in places if self._needs_copy_into(mount, place)}
        return sorted(places)

    def _same_directory_elsewhere(self, mount: Volume) -> set[DataPlace]:
        """Return the places where a mount's directory has had its data so far.

        For /srv/v2/data, these may be /srv/v2/data on another host, or /srv/v1/data if the last
        deployment was made from the checkout /srv/v1.
        """
        sources = (mount.source, self._in_last_checkout(mount.source))
        return {
            self._place(machine_id, source)
            for machine_id, source in self.data.record.current_hosts
            if source in sources
        }

    def _needs_copy_into(self, volume: Volume, earlier: DataPlace) -> bool:
        """Return whether the user must have copied the data of an earlier place into a volume.

        For the volume `data`, that depends on the earlier place:

        - The directory /srv/db: always.
        - The volume `data` on another host: never, because gear copies that itself.
        - The volume `old`: in a Compose project, and after the deployment was removed. A deployment
          from a JSON file may change its volumes while it is installed, and only gets a warning.
        """
        if earlier.source.startswith("/"):
            return True
        if earlier.source == volume.source:
            return False
        return self.data.wanted.is_project or not self.data.record.current

    def _mounted_places(self, step: Step, mount: Volume) -> set[DataPlace]:
        """Return what the container's installed version writes to at a mount's path.

        A new container has no installed version, but it may be an old one under a new name. So the
        mounts of all containers that the plan deletes are searched instead.
        """
        holder = step.source or step.machine
        if step.name in holder.containers:
            predecessors = [(holder, holder.containers[step.name].container)]
        else:
            deletions = (other for other in self.steps if other.action is Action.DELETE)
            predecessors = [(other.machine, other.container) for other in deletions]
        return {
            self._place(machine.id, old_mount.source)
            for machine, container in predecessors
            for old_mount in container.resolved_mounts
            if old_mount.path == mount.path and not old_mount.read_only
        }

    def _recorded_places(self, step: Step, mount: Volume) -> set[DataPlace]:
        """Return where the record says that the container has kept the data of a mount's path."""
        recorded = self.data.record.mounts or self.inherited
        at_path = [entry for entry in recorded if entry.path == mount.path]
        own = [entry for entry in at_path if entry.instance == step.name]
        # The user may have removed the deployment, and then renamed db to postgres in the file. So
        # an instance without entries gets those of the instances that no longer exist.
        if not (own or self.data.record.current):
            names = {instance.id for instance in self.data.wanted.instances}
            own = [entry for entry in at_path if entry.instance not in names]
        return {self._place(entry.machine, entry.source) for entry in own}

    def _place(self, machine_id: str, source: str) -> DataPlace:
        machine = self.data.machines.get(machine_id)
        return DataPlace(machine_id, machine.resolved_path(source) if machine else source)

    def _in_last_checkout(self, source: str) -> str:
        """Return the path that a directory had in the checkout that was deployed last.

        If that file was /srv/v1/compose.yaml, and this one is /srv/v2/compose.yaml, /srv/v2/data
        gives /srv/v1/data. If either file is not a local one, `source` is returned as it is.
        """
        now, last = map(posixpath.dirname, (self.request.origin, self.data.record.origin))
        if not (now.startswith("/") and last.startswith("/")):
            return source
        return posixpath.normpath(posixpath.join(last, posixpath.relpath(source, now)))

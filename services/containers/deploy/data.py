"""Finds the hosts with a deployment's data, and the volumes to copy. There is no I/O.

The deployment's stored *record* names the host that has the current copy of each volume. An
instance starts on that host. If the user chooses another host, its volumes are copied there, and
what stays behind is an *outdated copy*. gear does not copy directories of the host, but the record
remembers those that containers have written to.

For example, db-1 has the volume pgdata on host1. `--move db-1=host2` gives a `Transfer` of pgdata
from host1. Afterwards the record names host2, and lists host1's pgdata as an outdated copy, which a
move back may overwrite. If host2 had a pgdata of its own, the move would be refused.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from services.containers.api.errors import Conflict
from services.containers.deploy.description import Description, Instance
from services.containers.deploy.placement import Group
from services.containers.deploy.record import Record
from services.containers.deploy.survey import SurveyedHost
from services.containers.model import data_rules
from services.containers.model.container import Container, Volume
from services.containers.model.data_rules import Contents, Facts, Override
from services.containers.model.names import repository_of, volume_name, volume_owner


class Transfer(NamedTuple):
    """A volume that is copied before its instance starts."""

    volume: str
    source: SurveyedHost
    is_written: bool = True
    """Whether the record names the new host as the one with the volume's current data.

    This is false for a volume that the deployment only reads. Such a volume is simply duplicated,
    and the source does not become an outdated copy.
    """


class _VolumeUser(NamedTuple):
    """A container of the deployment that mounts a volume."""

    name: str
    is_running: bool


class _TiedGroup(NamedTuple):
    """Instances that must run on one host, because they share a volume, a network or a project."""

    members: list[Instance]
    ties: set[str]
    """Everything that a member uses, such as `the volume pgdata` or `the network back`."""
    reason: str
    """One of the `ties` that two members share, for error messages. It is "" for a single member.
    """


def may_use(wanted: Description, deployed: Description, volume: str) -> bool:
    """Return whether `wanted` may come to mount a volume. Its instances are not chosen yet.

    That is so in two cases:

    - A component mounts the volume by its name.
    - gear has named the volume after an instance, such as web-2, and that instance may exist:
      `wanted` or `deployed` lists web-2, or the component web has a count of at least 2.
    """
    owner = volume_owner(volume)
    number = owner.rpartition("-")[2]
    known = {instance.id for instance in (*wanted.instances, *deployed.instances)}
    for name, component in wanted.components.items():
        if any(volume == mount.source for mount in component.template.volumes):
            return True
        if owner == wanted.instance_id(name, number):
            is_within_count = number.isdecimal() and int(number) <= component.count
            if owner in known or is_within_count:
                return True
    return False


@dataclass
class Data:
    """The data that the hosts have reported, for a deployment whose instances are chosen."""

    wanted: Description
    record: Record
    machines: Mapping[str, SurveyedHost]
    """What each host has reported, by machine ID."""
    overrides: Collection[Override] = ()

    def volumes_of(self, instance: Instance) -> list[str]:
        """Return the volumes that an instance mounts, and all that gear has named after it.

        For an unnamed volume, gear derives a name from the instance and the path. Such a volume is
        included even if only an earlier version of the instance has mounted it.
        """
        mounted = (mount.source for mount in self._mounts(instance) if not mount.is_host_path)
        return sorted({*mounted, *self._by_owner.get(instance.id, ())})

    def is_written(self, volume: str) -> bool:
        """Return whether a volume holds data, as opposed to files that are only read.

        A volume has data if gear has named it after a container, if the record lists it in
        `current_hosts`, or if a wanted instance mounts it writable.
        """
        return bool(volume_owner(volume)) or volume in self._written

    @cached_property
    def _written(self) -> set[str]:
        mounts = (mount for instance in self.wanted.instances for mount in self._mounts(instance))
        return {
            *(source for _, source in self.record.current_hosts),
            *(mount.source for mount in mounts if not mount.read_only),
        }

    @cached_property
    def _by_owner(self) -> dict[str, set[str]]:
        """The hosts' volumes, by the container after which gear has named them."""
        found: dict[str, set[str]] = {}
        for name in (name for machine in self.machines.values() for name in machine.volumes):
            found.setdefault(volume_owner(name), set()).add(name)
        return found

    def hosts_with(self, volume: str) -> list[str]:
        """Return the machines that have a volume's current data.

        Of the machines that have a volume of this name, the first nonempty choice is returned:

        1. Those that the record names in `current_hosts`.
        2. Those on which a running container of the deployment mounts the volume.
        3. Those on which a deployed instance mounts it, unless it is an outdated copy there.
        4. Those on which it is not an outdated copy.
        5. All of them, if the user has passed `--use-outdated`.

        For example, host1 and host2 each have a pgdata that no deployment has used. Both are
        returned, because gear cannot tell which is current.
        """
        holders = self._holders(volume)
        recorded = [
            machine_id
            for machine_id in holders
            if (machine_id, volume) in self.record.current_hosts
        ]
        if recorded:
            return recorded
        not_outdated = [
            machine_id for machine_id in holders if (machine_id, volume) not in self.record.copies
        ]
        running = [machine_id for machine_id in holders if self._is_in_use(machine_id, volume)]
        installed = [
            machine_id for machine_id in not_outdated if self._is_deployed_on(machine_id, volume)
        ]
        accepts_copy = Override.USE_OUTDATED in self.overrides
        return running or installed or not_outdated or (holders if accepts_copy else [])

    def groups(self, sites: Collection[str], moves: Mapping[str, str]) -> list[Group]:
        """Return the instances that must share a host, and the host that has their data.

        `sites` are the IDs of the machines on which instances may run. `moves` has the machine that
        `--move` names for each instance. A group *is placed* if a member has a host already, or is
        in `moves`. A group that is not placed goes where its data is.

        Suppose that the group needs pgdata, and that host1 and host2 each have a pgdata that may be
        the current one. If the group is not placed, this raises Conflict. If its members are on
        both hosts already, the group is *split*: each host keeps its members and its own pgdata.
        """
        claimed: set[tuple[str, str]] = set()
        return [self._located(tied, sites, moves, claimed) for tied in self._tied()]

    def _located(
        self,
        tied: _TiedGroup,
        sites: Collection[str],
        moves: Mapping[str, str],
        claimed: set[tuple[str, str]],
    ) -> Group:
        members = tied.members
        current_hosts = self._hosts_by_volume(members)
        ids = [member.id for member in members]
        is_placed = any(member.on or member.id in moves for member in members)
        ambiguous = {
            name: machine_ids for name, machine_ids in current_hosts.items() if len(machine_ids) > 1
        }
        if ambiguous and not is_placed:
            name, machine_ids = next(iter(ambiguous.items()))
            raise Conflict(
                f"{self._labels(machine_ids)} each have a volume {name}, and gear cannot tell"
                " which is current",
                f"choose one with --move {ids[0]}=HOST, or remove the others",
            )
        candidates = [
            machine_id
            for machine_ids in current_hosts.values()
            for machine_id in machine_ids
            if machine_id in sites
        ]
        if not is_placed:
            # A directory cannot be copied, so its host comes before the hosts of volumes.
            candidates = self._directory_host(members, sites, claimed) + candidates
        member_hosts = {moves.get(member.id, member.on) for member in members} - {""}
        is_split = bool(ambiguous) and len(member_hosts) > 1
        return Group(ids, tied.reason, candidates[0] if candidates else "", is_split)

    def _hosts_by_volume(self, members: Sequence[Instance]) -> dict[str, list[str]]:
        volumes = {name for member in members for name in self.volumes_of(member)}
        return {name: self.hosts_with(name) for name in sorted(volumes) if self.is_written(name)}

    def transfers(self, instance: Instance) -> list[Transfer]:
        """Return the volumes that must be copied to an instance's host. Raises Conflict."""
        target = self.machines[instance.on]
        transfers: list[Transfer] = []
        for volume in self.volumes_of(instance):
            current_hosts = self.hosts_with(volume)
            if volume in self.wanted.external_volumes and not current_hosts:
                message = f"{target.host} does not have the external volume {volume}"
                raise Conflict(message, "create it", command=f"sudo podman volume create {volume}")
            settings = self.wanted.components[instance.component].template.settings
            if settings.options_of_volume(volume):
                self._check_other_storage(instance, volume, current_hosts)
            elif self.is_written(volume):
                transfers += self._data_transfers(instance, volume, current_hosts)
            elif volume not in target.volumes:
                # A volume that is only read is copied from the instance's previous host.
                transfers += (
                    Transfer(volume, self.machines[machine_id], is_written=False)
                    for machine_id in self._previous_host(instance, among=current_hosts)
                )
        return transfers

    def _previous_host(self, instance: Instance, among: Collection[str]) -> list[str]:
        """Return the instance's host in the last deployment, as a list that may be empty."""
        deployed = self.record.deployed.instances
        return [other.on for other in deployed if other.id == instance.id and other.on in among]

    def _check_other_storage(
        self, instance: Instance, volume: str, current_hosts: list[str]
    ) -> None:
        """Refuse to copy a volume with driver options, which is a mount, such as of NFS."""
        target = self.machines[instance.on]
        is_elsewhere = current_hosts and target.id not in current_hosts
        if is_elsewhere and volume not in target.volumes:
            raise Conflict(
                f"cannot move {instance.id}: its volume {volume} is a mount of other storage",
                f"if {target.host} reaches that storage, create the volume there"
                " with the same options",
            )

    def _data_transfers(
        self, instance: Instance, volume: str, current_hosts: list[str]
    ) -> Iterator[Transfer]:
        """Yield the transfer of a written volume, if its current data is on another host."""
        target = self.machines[instance.on]
        if len(current_hosts) > 1:
            # Several hosts have such a volume. The instance keeps the one that it has used.
            current_hosts = self._previous_host(instance, among=current_hosts) or current_hosts
        if not current_hosts and volume in target.volumes:
            # Only an outdated copy is left, and the instance would start on it. `enforce`
            # refuses that, unless the user has passed `--use-outdated`.
            facts = Facts(
                container=instance.id,
                place=f"{volume} on {target.host}",
                earlier_place="a volume that no host has any more",
                is_left_behind=True,
                remedy=f"to start empty, run `sudo podman volume rm {volume}` there",
            )
            data_rules.enforce(facts, self.overrides)
        if current_hosts and target.id not in current_hosts:
            source = self.machines[current_hosts[0]]
            self._check_transfer(instance, volume, source)
            yield Transfer(volume, source)

    def renamed_volumes(self) -> Iterator[Facts]:
        """Yield the facts about each container that seems to lose its data by being renamed.

        For example, the file renames db to postgres. db-1 goes away, and has its data in a volume
        at /data. The new postgres-1 would get an empty volume at /data, and no instance would mount
        the old volume any more. `data_rules` refuses such `Facts` unless the user passes
        `--allow-empty`.

        To find these cases, each new instance is compared with each container that goes away.
        """
        staying = {instance.id for instance in self.wanted.instances}
        kept = {name for instance in self.wanted.instances for name in self.volumes_of(instance)}
        known = {instance.id for instance in self.record.deployed.instances}
        new_instances = [instance for instance in self.wanted.instances if instance.id not in known]
        leaving = [old for old in self._installed() if old.name not in staying]
        for instance in new_instances:
            for old in leaving:
                yield from self._lost_by_renaming(old, instance, kept)

    def _lost_by_renaming(
        self, old: Container, instance: Instance, kept: Collection[str]
    ) -> Iterator[Facts]:
        template = self.wanted.components[instance.component].template
        mounts = {mount.path: mount for mount in self._mounts(instance)}
        is_same_program = repository_of(old.image) == repository_of(template.image)
        for mount in old.mounts:
            new = mounts.get(mount.path)
            if not new and is_same_program and mount.path in old.image_volumes:
                # The new image will probably declare this volume too.
                new = Volume(mount.path, volume_name(instance.id, mount.path))
            is_new_empty = new and not new.is_host_path and not self.hosts_with(new.source)
            is_old_dropped = mount.source not in kept and not mount.read_only
            if is_new_empty and is_old_dropped and self.hosts_with(mount.source):
                kept_mount = f"{mount.source}:{mount.path}"
                hosts = self._labels(self.hosts_with(mount.source))
                yield Facts(
                    container=instance.id,
                    place=f"its new {mount.path}",
                    contents=Contents(),
                    earlier_place=f"{old.name}'s volume {mount.source} on {hosts}",
                    remedy=f'give {instance.component} the volume "{kept_mount}"',
                )

    def warnings(self) -> Iterator[str]:
        """Yield a warning for each volume that is ambiguous, outdated, newly empty or gone."""
        for instance in self.wanted.instances:
            for volume in filter(self.is_written, self.volumes_of(instance)):
                yield from self._volume_warnings(volume, self.machines[instance.on])

    def settled(self) -> Record:
        """Return the record, corrected to say where the hosts really have the data.

        The record may be out of date, for example because the user has removed a volume by hand.
        Its `current_hosts` are corrected as follows:

        - If one host has a volume's current data, that host is listed.
        - If several hosts may have it, those are listed on which a container mounts the volume, or
          on which a wanted instance will mount it.
        - If a host no longer has a volume, the entry is dropped, and likewise in `copies`. The
          entries of a host that was not asked stay.
        - A directory is added when a container mounts it writable, and is never dropped.
        """
        current_hosts = set(self.record.current_hosts)
        names = {name for instance in self.wanted.instances for name in self.volumes_of(instance)}
        for machine_id, mount in self._written_mounts():
            if mount.is_host_path:
                current_hosts.add((machine_id, mount.source))
            else:
                names.add(mount.source)
        for name in names - self._only_read():
            current_hosts -= {(machine_id, name) for machine_id in self.machines}
            current_hosts |= {(machine_id, name) for machine_id in self._hosts_to_record(name)}
        current_hosts = {
            (machine_id, source)
            for machine_id, source in current_hosts
            if source.startswith("/") or self._may_have(machine_id, source)
        }
        copies = {copy for copy in self.record.copies - current_hosts if self._may_have(*copy)}
        return replace(
            self.record, current_hosts=frozenset(current_hosts), copies=frozenset(copies)
        )

    def _only_read(self) -> set[str]:
        return {
            mount.source
            for instance in self.wanted.instances
            for mount in self._mounts(instance)
            if not self.is_written(mount.source)
        }

    def _hosts_to_record(self, volume: str) -> Collection[str]:
        holders = self.hosts_with(volume)
        if len(holders) == 1:
            return holders
        used = [machine_id for machine_id in holders if self._users(machine_id, volume)]
        chosen = [
            instance.on
            for instance in self.wanted.instances
            if instance.on in holders and volume in self.volumes_of(instance)
        ]
        return {*used, *chosen}

    def _written_mounts(self) -> Iterator[tuple[str, Volume]]:
        """Yield the writable mounts of the deployment's containers, each with its machine."""
        for machine_id, machine in self.machines.items():
            for installed in machine.containers.values():
                yield from (
                    (machine_id, mount)
                    for mount in installed.container.mounts
                    if not mount.read_only
                )

    def _may_have(self, machine_id: str, volume: str) -> bool:
        """Return whether a machine has a volume, or has not been asked."""
        return machine_id not in self.machines or volume in self.machines[machine_id].volumes

    def _volume_warnings(self, volume: str, machine: SurveyedHost) -> Iterator[str]:
        current_hosts = self.hosts_with(volume)
        holders = self._holders(volume)
        was_deployed = self.record.current or self.record.origin
        if len(current_hosts) > 1:
            yield f"{self._labels(current_hosts)} each have a volume {volume}, with different data"
        elif current_hosts and (current_hosts[0], volume) in self.record.copies:
            hosts = self._labels(current_hosts)
            yield f"the outdated copy of {volume} on {hosts} is now the current one"
        elif not current_hosts and holders:
            yield (
                f"the volume {volume} starts empty on {machine.host}; {self._labels(holders)} has"
                " an outdated copy, which --use-outdated would have used"
            )
        elif not current_hosts and was_deployed:
            for machine_id, name in sorted(self.record.current_hosts):
                if name == volume and machine_id in self.machines:
                    yield f"the volume {volume} is gone from {self._labels([machine_id])}"

    def _check_transfer(self, instance: Instance, volume: str, source: SurveyedHost) -> None:
        """Raise Conflict if another container uses the volume, or the copy would destroy data."""
        target = self.machines[instance.on]
        owned = self.record.containers
        for machine in (source, target):
            for mount in machine.mounts:
                if mount.source == volume and (machine.id, mount.container) not in owned:
                    raise Conflict(
                        f"cannot move {instance.id}: its volume {volume} on {machine.host} is also"
                        f" used by {mount.container}, which is not in the deployment",
                        f"delete {mount.container} first",
                    )
        is_in_use = self._is_in_use(target.id, volume)
        may_overwrite = (target.id, volume) in self.record.copies and not is_in_use
        if volume in target.volumes and not may_overwrite:
            raise Conflict(
                f"cannot move {instance.id}: {target.host} has a volume {volume} already, and the"
                f" current one is on {source.host}",
                "if you do not need it, remove it there",
                command=f"podman volume rm {volume}",
            )

    def _directory_host(
        self, members: Sequence[Instance], sites: Collection[str], claimed: set[tuple[str, str]]
    ) -> list[str]:
        """Return the host on which a directory of a group's new instances has data already.

        For example, db-1 has written to /srv/db on host2, and the file renames db to postgres. The
        new postgres-1 mounts /srv/db too, so it must go to host2. If host2 is not among the
        `sites`, this raises Conflict. But if another instance stays on host2 and still mounts
        /srv/db, the data is that instance's, and postgres-1 is not sent there.

        The list has one machine ID, or is empty. The pair (machine ID, directory) is added to
        `claimed`, so that no other group is sent to the same data.
        """
        known = {instance.id for instance in self.record.deployed.instances}
        unused = sorted(self._unused_data() - claimed)
        new_members = (instance for instance in members if instance.id not in known)
        for instance in new_members:
            for mount in self._mounts(instance):
                holders = [machine_id for machine_id, source in unused if source == mount.source]
                if mount.read_only or not mount.is_host_path or not holders:
                    continue
                if not (usable := [machine_id for machine_id in holders if machine_id in sites]):
                    host = self.record.contacts[holders[0]].locator
                    raise Conflict(
                        f"{instance.id} keeps data in {mount.source}, which is on {host}",
                        f"add that host; or copy the directory, and pass --move {instance.id}=HOST",
                    )
                claimed.add((usable[0], mount.source))
                return [usable[0]]
        return []

    def _unused_data(self) -> set[tuple[str, str]]:
        """Return the written pairs (machine ID, source) that no wanted instance mounts."""
        used = {
            (instance.on, mount.source)
            for instance in self.wanted.instances
            for mount in self._mounts(instance)
        }
        written = {*self.record.current_hosts}
        written |= {(machine_id, mount.source) for machine_id, mount in self._written_mounts()}
        return written - used

    def _tied(self) -> list[_TiedGroup]:
        """Return the instances in groups, each with the reason why it stays together."""
        groups: list[_TiedGroup] = []
        for instance in self.wanted.instances:
            ties = self._ties_of(instance)
            # The instance merges all groups with which it shares something.
            joined = [group for group in groups if group.ties.intersection(ties)]
            joined_ties = {tie for group in joined for tie in group.ties}
            reason = next((tie for tie in ties if tie in joined_ties), "")
            members = [member for group in joined for member in group.members]
            groups = [group for group in groups if group not in joined]
            groups.append(_TiedGroup([*members, instance], joined_ties.union(ties), reason))
        return groups

    def _ties_of(self, instance: Instance) -> list[str]:
        networks = self.wanted.components[instance.component].template.settings.networks
        ties = ["the project"] if self.wanted.is_project else []
        ties += (
            f"the volume {volume}"
            for volume in self.volumes_of(instance)
            if self.is_written(volume)
        )
        ties += (f"the network {network.name}" for network in networks)
        return ties

    def _mounts(self, instance: Instance) -> Sequence[Volume]:
        return replace(self.wanted.components[instance.component].template, name=instance.id).mounts

    def _installed(self) -> Iterator[Container]:
        return (
            installed.container
            for machine in self.machines.values()
            for installed in machine.containers.values()
        )

    def _users(self, machine_id: str, volume: str) -> list[_VolumeUser]:
        """Return the deployment's containers that mount a volume, and whether each one runs."""
        containers = self.machines[machine_id].containers.items()
        return [
            _VolumeUser(name, installed.running)
            for name, installed in containers
            if volume in installed.container.named_volumes
        ]

    def _holders(self, volume: str) -> list[str]:
        """Return the machines that have a volume of this name, current or not."""
        return [
            machine_id for machine_id, machine in self.machines.items() if volume in machine.volumes
        ]

    def _is_in_use(self, machine_id: str, volume: str) -> bool:
        return any(user.is_running for user in self._users(machine_id, volume))

    def _is_deployed_on(self, machine_id: str, volume: str) -> bool:
        """Return whether an instance that the record places on a machine mounts a volume there."""
        placed = {(instance.on, instance.id) for instance in self.record.deployed.instances}
        return any((machine_id, user.name) in placed for user in self._users(machine_id, volume))

    def _labels(self, machine_ids: Sequence[str]) -> str:
        return " and ".join(str(self.machines[machine_id].host) for machine_id in machine_ids)

"""Decide which instances exist, and give each a host and its ports. There is no I/O.

Callers use `choose_instances`, `assign_hosts` and `assign_ports`, in this order. What is deployed
stays as it is wherever the description allows that. Instances that share a volume or a network form
a `Group`, which stays on one host.

For example, web-1 runs on host1 with port 4000, and the count of web rises to 2. web-1 keeps its
host and port. web-2 goes to host2, which has the fewest instances of web, and gets the lowest free
port there from 4000 up.

A *site* is a host, or a whole fleet cluster.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import count, islice
from typing import NamedTuple

from services.containers.api.errors import Conflict, Invalid
from services.containers.deploy.description import (
    DISTRIBUTE,
    Component,
    Description,
    Instance,
    PortMapping,
)
from services.containers.lifecycle.allocation import DNS_PORT_HINT
from services.containers.model.container import DNS_PORT, Port
from services.containers.model.names import check_name

_EXTERNAL_PORTS = tuple(port for port in range(4000, 30000) if port not in (4001, 7001))
"""As for `gear install`, these leave out etcd's legacy ports."""
_CLUSTER_PORTS = range(20000, 30000)
"""The ports that gear chooses for fleet units.

fleet does not know the ports of containers that were installed directly on its machines. Those get
ports from 4000 up, so this range starts far above them.
"""


class Site(NamedTuple):
    """A host on which instances can run."""

    label: str
    ports: Mapping[int, str]
    """The ports that are taken, each with the name of its container if it has one."""
    is_cluster: bool = False
    """Whether the site is a fleet cluster, where units on different machines can share a port."""


class Group(NamedTuple):
    """Instances that run on one host."""

    ids: Sequence[str]
    reason: str = ""
    """What they share, such as `the volume pgdata`, for error messages."""
    data_host: str = ""
    """The site that has their data, or "" if none has."""
    is_split: bool = False
    """Whether they are on several hosts already, each with data of its own."""


def choose_instances(
    wanted: Description, deployed: Sequence[Instance], sites: Mapping[str, Site]
) -> Description:
    """Return the description with `count` instances of each component.

    Existing instances are reused. They are those that are `deployed`, and those that the user's
    file lists: a *result file*, which an earlier deployment wrote, lists each instance with its
    host and ports. If both have web-1, the file's host and ports win. New instances fill up the
    count. An instance that is new, or whose host is not among the `sites`, gets an empty `on`.
    """
    known = _known_instances(wanted, deployed, sites)
    listed = {instance.id for instance in wanted.instances}
    kept: dict[str, list[Instance]] = {}
    for name, component in wanted.components.items():
        candidates = [
            replace(
                instance,
                on=instance.on if instance.on in sites else "",
                variables=_own_variables(instance, component) if instance.id in listed else {},
            )
            for instance in known.values()
            if instance.component == name
        ]
        # If the count has shrunk, the instances at the end of this order are dropped. Those with a
        # host come first, then those that the file lists, and then the lower numbers.
        candidates.sort(
            key=lambda instance: (not instance.on, instance.id not in listed, _rank(instance))
        )
        kept[name] = candidates[: component.count]
    return replace(wanted, instances=tuple(_filled_up(wanted, kept)))


def assign_hosts(
    wanted: Description,
    sites: Mapping[str, Site],
    moves: Mapping[str, str],
    groups: Sequence[Group] = (),
    deployed: Sequence[Instance] = (),
) -> Description:
    """Give every instance a host. `moves` has the hosts that the user has chosen, by instance."""
    _check_moves(wanted, moves)
    host_of = {instance.id: moves.get(instance.id, instance.on) for instance in wanted.instances}
    was_on = {instance.id: instance.on for instance in deployed}
    tied = _tied(groups)
    for group in groups:
        if group.is_split:  # Its instances stay apart. Only those without a host go to the data.
            host_of |= {name: group.data_host for name in group.ids if not host_of[name]}
        else:
            host_of |= dict.fromkeys(group.ids, _host_of(group, host_of, was_on, moves))
    # With the affinity `distribute`, an instance on a crowded host loses that host here, and the
    # next loop gives it a new one. A component with an instance in a group is left as it is.
    for name, component in wanted.components.items():
        ids = [instance.id for instance in wanted.instances_of(name)]
        if component.affinity == DISTRIBUTE and tied.keys().isdisjoint(ids):
            host_of |= dict.fromkeys(_surplus(ids, host_of, moves, len(sites)), "")
    for instance in wanted.instances:
        if not host_of[instance.id]:
            ids = list(tied[instance.id].ids) if instance.id in tied else [instance.id]
            host_of |= dict.fromkeys(ids, _best_host(wanted, ids, host_of, sites))
    _check_ports_of_groups(wanted, tied)
    instances = (replace(instance, on=host_of[instance.id]) for instance in wanted.instances)
    return replace(wanted, instances=tuple(instances))


def assign_ports(
    wanted: Description, sites: Mapping[str, Site], leaving: Collection[tuple[str, str]] = ()
) -> Description:
    """Give every published port an external one. Raises Conflict if a fixed port is taken.

    Three passes assign the ports that the file fixes, then those that instances have had, and then
    the lowest free ones.

    `leaving` has (machine, name) for each container that the deployment deletes or moves away. A
    port that the file fixes may be taken over from such a container.
    """
    ports = _PortChoices(wanted, sites)
    published = [
        (instance, port)
        for instance in wanted.instances
        for port in wanted.components[instance.component].mapped_ports
    ]
    for instance, port in published:
        if port.external:
            ports.take_fixed(instance, port, leaving)
    unfixed = [(instance, port.internal) for instance, port in published if not port.external]
    for instance, internal in unfixed:
        ports.take_previous(instance, internal)
    for instance, internal in unfixed:
        if (instance.id, internal) not in ports.chosen:
            ports.take_lowest_free(instance, internal)

    def with_ports(instance: Instance) -> Instance:
        internals = (port.internal for port in wanted.components[instance.component].mapped_ports)
        mappings = (
            _mapping(instance, number)._replace(external=ports.chosen[instance.id, number])
            for number in internals
        )
        return replace(instance, ports=tuple(mappings))

    return replace(wanted, instances=tuple(map(with_ports, wanted.instances)))


class _PortChoices:
    """The external ports that `assign_ports` has chosen so far, with a method for each pass."""

    def __init__(self, wanted: Description, sites: Mapping[str, Site]) -> None:
        self._wanted = wanted
        self._sites = sites
        self._owners = {machine: dict(site.ports) for machine, site in sites.items()}
        self._assigned_now: set[tuple[str, int]] = set()
        self.chosen: dict[tuple[str, int], int] = {}
        """The external port, by the instance's ID and the internal port."""

    def take_fixed(
        self, instance: Instance, port: Port, leaving: Collection[tuple[str, str]]
    ) -> None:
        """Give an instance the port that the file names. Raises Conflict if it is taken."""
        site = self._sites[instance.on]
        external = port.external
        owner = self._owners[instance.on].get(external, instance.id)
        is_free = (
            owner == instance.id
            or (instance.on, owner) in leaving
            or _gives_up(self._wanted, owner, external)
        )
        # A port at one address, such as 127.0.0.1:80, may be free although port 80 is taken at
        # another. The host checks that later. In a cluster, fleet finds a machine that has the port
        # free.
        if not (is_free or port.address or site.is_cluster):
            user = f"the container {owner}" if owner else "another program"
            message = f"port {external} on {site.label} is taken by {user}"
            raise Conflict(message, _port_hint(self._wanted, instance.component, external))
        self._take(instance, port.internal, external)

    def take_previous(self, instance: Instance, internal: int) -> None:
        """Let an instance keep the port that it had, if the file allows that and it is not taken.

        A new instance had the port 0, which is in no range, so it gets nothing here.
        """
        old = _mapping(instance, internal).external
        ranges = self._wanted.components[instance.component].port_ranges
        is_allowed = old in ranges.get(internal, range(1, 65536))
        is_own = self._owners[instance.on].get(old, instance.id) == instance.id
        is_available = is_own or self._sites[instance.on].is_cluster
        if is_allowed and is_available and (instance.on, old) not in self._assigned_now:
            self._take(instance, internal, old)

    def take_lowest_free(self, instance: Instance, internal: int) -> None:
        """Choose from the file's range, as in `8000-8010:80`, or else from gear's own range."""
        site = self._sites[instance.on]
        pool: Sequence[int] = _CLUSTER_PORTS if site.is_cluster else _EXTERNAL_PORTS
        pool = self._wanted.components[instance.component].port_ranges.get(internal, pool)
        free = next((port for port in pool if port not in self._owners[instance.on]), 0)
        if not free:
            raise Conflict(f"{site.label} has no free port from {pool[0]} to {pool[-1]}")
        self._take(instance, internal, free)

    def _take(self, instance: Instance, internal: int, external: int) -> None:
        self._owners[instance.on][external] = instance.id
        self.chosen[instance.id, internal] = external
        self._assigned_now.add((instance.on, external))


def _gives_up(wanted: Description, owner: str, external: int) -> bool:
    """Return whether the container `owner` releases an external port in this run.

    For example, a Compose file moves port 80 from the service web to the service proxy. shop-web-1
    still has the port, but proxy may take it. This applies only to Compose projects (`is_project`).
    A service of an `inactive` profile is left alone, and so keeps its ports.
    """
    if not wanted.is_project:
        return False
    for instance in wanted.instances:
        if instance.id == owner and instance.component not in wanted.inactive:
            ports = wanted.components[instance.component].mapped_ports
            return all(port.external != external for port in ports)
    return False


def _port_hint(wanted: Description, component: str, port: int) -> str:
    if port == DNS_PORT:
        return DNS_PORT_HINT
    if wanted.is_project:
        return (
            f"publish {component} on another port of the host; if Compose still runs the"
            " project, end it with `docker compose down`"
        )
    return f"give {component} another External port, or 0"


def _known_instances(
    wanted: Description, deployed: Sequence[Instance], sites: Mapping[str, Site]
) -> dict[str, Instance]:
    """Return the deployed and the listed instances by ID. A listed host or port wins."""
    known = {
        instance.id: instance for instance in deployed if instance.id.startswith(wanted.id_prefix)
    }
    for instance in wanted.instances:
        old = known.get(instance.id, instance)
        on = instance.on if instance.on in sites else old.on
        known[instance.id] = replace(instance, on=on, ports=instance.ports or old.ports)
    return known


def _filled_up(wanted: Description, kept: Mapping[str, list[Instance]]) -> list[Instance]:
    """Return the kept instances of each component, with new ones up to its count."""
    taken = {instance.id for instances in kept.values() for instance in instances}
    chosen: list[Instance] = []
    for name, component in wanted.components.items():
        free = (identifier for identifier in _ids(wanted, name) if identifier not in taken)
        added = [
            Instance(instance_id, name)
            for instance_id in islice(free, component.count - len(kept[name]))
        ]
        taken.update(instance.id for instance in added)
        chosen += sorted(kept[name] + added, key=_rank)
    return chosen


def _rank(instance: Instance) -> tuple[int, str]:
    """Order `web-9` before `web-10`."""
    return len(instance.id), instance.id


def _own_variables(instance: Instance, component: Component) -> dict[str, str]:
    """Return an instance's variables, without those that its component sets too.

    The result files of geard, gear's predecessor, repeat a component's variables in each instance.
    If the user has since edited the component's value, the instance's old value must not stay.
    """
    return {k: v for k, v in instance.variables.items() if k not in component.variables}


def _ids(description: Description, component: str) -> Iterator[str]:
    for number in count(1):
        suffix = os.urandom(4).hex() if description.randomize_ids else number
        yield check_name(description.instance_id(component, suffix))


def _check_moves(wanted: Description, moves: Mapping[str, str]) -> None:
    if unknown := moves.keys() - {instance.id for instance in wanted.instances}:
        names = ", ".join(instance.id for instance in wanted.instances)
        raise Invalid(f"the deployment has no instance {min(unknown)}", f"use one of {names}")


def _tied(groups: Sequence[Group]) -> dict[str, Group]:
    """Return the group of each instance that must share its host with another instance."""
    return {
        name: group
        for group in groups
        if len(group.ids) > 1 and not group.is_split
        for name in group.ids
    }


def _surplus(
    ids: Sequence[str], on: Mapping[str, str], moves: Mapping[str, str], hosts: int
) -> Iterator[str]:
    """Yield the instances that must move, so that no host has two more than another.

    For example, with five instances and two hosts, one host may keep three and the other two. If
    host1 has all five, the last two are yielded. An instance that `--move` names is never yielded.
    `on` has each instance's host, and `hosts` is the number of hosts.
    """
    per_host, hosts_with_one_more = divmod(len(ids), hosts)
    load: Counter[str] = Counter()
    placed = (instance_id for instance_id in ids if on[instance_id])
    moved_first = sorted(placed, key=lambda instance_id: instance_id not in moves)
    for identifier in moved_first:
        host = on[identifier]
        may_have_one_more = load[host] == per_host and hosts_with_one_more > 0
        if load[host] < per_host or may_have_one_more or identifier in moves:
            if load[host] >= per_host:
                hosts_with_one_more -= 1
            load[host] += 1
        else:
            yield identifier


def _host_of(
    group: Group, on: Mapping[str, str], was_on: Mapping[str, str], moves: Mapping[str, str]
) -> str:
    """Return the host for all instances of a group, or "" if any will do.

    If the user moves one member, the others move with it. If the user sends two members to
    different hosts, this raises Conflict. A group without a host, or one whose members are on
    several hosts already, goes to the host with its data.

    `on` has the host of each instance so far, and `was_on` has its host in the last deployment.
    """
    chosen = {moves[name]: name for name in group.ids if name in moves}
    placed = {on[name]: name for name in group.ids if on[name]}
    edited = {on[name]: name for name in group.ids if on[name] not in ("", was_on.get(name))}
    # `--move` comes first, then a host that was edited in the file, and then the present one.
    hosts = chosen or edited or placed
    if len(hosts) > 1 and (chosen or edited):
        one, other, *_ = hosts.values()
        raise Conflict(f"{one} and {other} cannot be on different hosts: they share {group.reason}")
    if not hosts or (len(hosts) > 1 and group.data_host):
        return group.data_host
    return next(iter(hosts))


def _check_ports_of_groups(wanted: Description, tied: Mapping[str, Group]) -> None:
    """Raise Conflict if two instances that must share a host need the same port."""
    seen: list[tuple[Port, str]] = []
    for instance in (instance for instance in wanted.instances if instance.id in tied):
        group = tied[instance.id]
        for port in wanted.components[instance.component].template.ports:
            colliding = (name for other_port, name in seen if other_port.collides(port))
            if other := next((name for name in colliding if name in group.ids), ""):
                raise Conflict(
                    f"{other} and {instance.id} both need port {port.external}, but must be on one"
                    f" host: they share {group.reason}",
                    "leave out the host's port so that gear chooses one, or run one instance",
                )
            if port.external:
                seen.append((port, instance.id))


def _best_host(
    wanted: Description, ids: Sequence[str], on: Mapping[str, str], sites: Mapping[str, Site]
) -> str:
    """Return the host for the instances `ids`, which are one instance or a whole group.

    A host is ruled out if another instance there has a fixed port that these need. Of the others,
    the one with the fewest instances of the same component wins, and then the one with the fewest
    instances in all.
    """

    def fixed_ports(member: Instance) -> set[int]:
        ports = wanted.components[member.component].mapped_ports
        return {port.external for port in ports if not port.address} - {0}

    members = [instance for instance in wanted.instances if instance.id in ids]
    instance = members[0]
    needed = set[int]().union(*map(fixed_ports, members))
    placed = [other for other in wanted.instances if on[other.id]]
    blocked = {on[other.id]: other for other in placed if needed and needed & fixed_ports(other)}
    if not (candidates := [machine for machine in sites if machine not in blocked]):
        other = next(iter(blocked.values()))
        port = min(needed & fixed_ports(other))
        message = f"no host is left for {instance.id}: port {port} is taken by {other.id}"
        raise Conflict(message, "add a host, or set External to 0")
    siblings = Counter(on[other.id] for other in placed if other.component == instance.component)
    total = Counter(on.values())
    return min(candidates, key=lambda machine: (siblings[machine], total[machine]))


def _mapping(instance: Instance, internal: int) -> PortMapping:
    return next(
        (port for port in instance.ports if port.internal == internal), PortMapping(internal)
    )

"""The model of a deployment: its components, their links and their instances.

For example, `{"Name": "web", "Image": "nginx", "Count": 2}` is the component web, with the
instances web-1 and web-2.

A description comes from the user's file. gear adds the instances with their hosts and ports, and
stores the result on those hosts, in the deployment's *record*. The user gets it as a *result file*.

A *link* lets one container reach a port of another at a local address. If web links to db, web-1
may connect to 127.0.0.1:5432, and reaches db-1 on whichever host that runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import NamedTuple

from services.containers.api.errors import Invalid
from services.containers.model.container import (
    Container,
    Port,
)
from services.containers.model.environment import Variables
from services.containers.model.names import MAX_LENGTH, shortened

DISTRIBUTE = "distribute"


class Address(NamedTuple):
    """A local address of a link."""

    host: str
    port: int


class PortMapping(NamedTuple):
    """A published port of an instance."""

    internal: int
    external: int = 0
    target: Address | None = None
    """Where the containers that link to the instance reach this port."""


class LinkRule(NamedTuple):
    """Links from every instance of one component to every instance of the component `to`."""

    to: str
    ports: Mapping[int, int]
    """Maps each linked port of `to` to the port at which the linking container reaches it.

    With `{5432: 6000}`, the container connects to port 6000. With `{5432: 0}`, gear chooses the
    port. An empty mapping links all published TCP ports, and lets gear choose for each.
    """
    non_local: bool = False
    """Whether the link's addresses start at 192.168.1.1, and not at 127.0.0.1."""
    match_port: bool = False
    """Whether each instance of `to` gets its own address, so that it can keep its port number.

    db-1 and db-2 are then at 127.0.0.1:5432 and 127.0.0.2:5432. Without this, they are at
    127.0.0.1:5432 and 127.0.0.1:5433.
    """


class Build(NamedTuple):
    """How an image is built from a directory on the machine that runs the command."""

    context: Path
    containerfile: str = ""
    target: str = ""
    arguments: tuple[tuple[str, str], ...] = ()


class MountedFile(NamedTuple):
    """A read-only file of the machine that runs the command. Another host gets a copy."""

    source: str
    path: str
    is_secret: bool = False
    """Whether the file is one of Compose's `secrets` or `configs`, and not one of its `volumes`.

    The copy of such a file is readable by every user in the container, whatever its mode here.
    """


@dataclass(frozen=True, slots=True)
class Component:
    """A container of a deployment file, or a Compose service. It has `count` instances."""

    template: Container
    """The container from which each instance is made."""
    count: int = 1
    links: tuple[LinkRule, ...] = ()
    variables: Variables = field(default_factory=dict)
    affinity: str = ""
    """`distribute` moves running instances, to keep them spread over the hosts."""
    fleet_options: tuple[str, ...] = ()
    """Lines for the section `[X-Fleet]` of each instance's unit."""
    states_isolation: bool = False
    """Whether the file sets `Isolate`, to either value. If not, the deployed setting stays."""
    depends_on: tuple[str, ...] = ()
    """The components that start first, besides those that it links to."""
    is_job: bool = False
    """Whether it runs once to its end and is not installed, as a database migration does."""
    pull: bool = False
    """Whether each deployment asks the registry for the image's tag."""
    environment_files: tuple[str, ...] = ()
    file_variables: Variables = field(default_factory=dict)
    """The variables from `environment_files`, or all variables of a Compose service."""
    secret_files: Mapping[str, str] = field(default_factory=dict)
    """The file from which each secret was read, by its path in the container."""

    restarts_with: tuple[str, ...] = ()
    """The components whose replacement restarts this one."""
    added_names: tuple[str, ...] = ()
    """The names in `file_variables` that are from `gear set-env`."""
    # These fields concern only one run, and are not stored.
    build: Build | None = None
    create_paths: tuple[str, ...] = ()
    """The host's directories that are created if they are missing."""
    mounted_files: tuple[MountedFile, ...] = ()
    filled_paths: tuple[str, ...] = ()
    """The project's directories that have files on the machine that runs the command."""
    port_ranges: Mapping[int, range] = field(default_factory=dict)
    """For an internal port, the range from which each instance gets its external port.

    Compose's `8000-8010:80` gives the internal port 80 the range from 8000 to 8010.
    """

    @property
    def name(self) -> str:
        return self.template.name

    def with_added(self, added: Variables) -> Component:
        """Return the component with variables from `gear set-env`, which override its own."""
        return replace(
            self,
            variables={key: text for key, text in self.variables.items() if key not in added},
            file_variables={**self.file_variables, **added},
            added_names=tuple(sorted({*self.added_names, *added})),
        )

    def with_additions_of(self, old: Component) -> Component:
        """Return a new version with the variables from `gear set-env` that it does not set."""
        names = set(old.added_names).difference(self.variables, self.file_variables)
        added = {key: text for key, text in old.file_variables.items() if key in names}
        return self.with_added(added) if added else self

    @property
    def needs(self) -> list[str]:
        """The components that start before this one."""
        return [*(rule.to for rule in self.links if rule.to != self.name), *self.depends_on]

    @property
    def mapped_ports(self) -> list[Port]:
        """The ports for which gear chooses an external port, and to which links can lead.

        These are TCP ports. If an internal port is published twice, only its first entry is
        included.
        """
        first: dict[int, Port] = {}
        for port in self.template.ports:
            if port.protocol == "tcp":
                first.setdefault(port.internal, port)
        return list(first.values())


@dataclass(frozen=True, slots=True)
class Instance:
    """One container of a deployment."""

    id: str
    component: str
    on: str = ""
    """Its host, or "" if none has been chosen yet.

    A file has a name such as `core@host1` here. A plan and a record have the host's machine ID.
    """
    ports: tuple[PortMapping, ...] = ()
    variables: Variables = field(default_factory=dict)
    """Variables besides those of the component."""
    image: str = ""
    """The `Image` of the instance's entry in a result file, if any.

    The component's image is what runs. This field only serves to warn a user who has edited the
    entry, and expects another image to run.
    """


@dataclass(frozen=True, slots=True)
class Description:
    """A whole deployment: its components by name, and the instances that are known so far."""

    components: Mapping[str, Component] = field(default_factory=dict)
    instances: tuple[Instance, ...] = ()
    id_prefix: str = ""
    """The start of each instance's name, such as `shop-` for shop-web-1."""
    randomize_ids: bool = False
    name: str = ""
    is_project: bool = False
    """Whether all instances stay on one host, as those of a Compose project do."""
    external_volumes: frozenset[str] = frozenset()
    """The volumes that must exist already. This concerns only one run, and is not stored."""
    own_volumes: frozenset[str] = frozenset()
    """The other volumes that a Compose file declares. The record collects them."""
    inactive: frozenset[str] = frozenset()
    """The services of other profiles, whose containers are left alone. This is not stored."""

    def instance_id(self, component: str, suffix: object) -> str:
        """Return an instance's name, such as `shop-web-1`. A name that is too long is shortened."""
        ending = f"-{suffix}"
        stem = shortened(self.id_prefix + component, MAX_LENGTH - len(ending))
        # gear recognizes a deployment's instances by their prefix. If shortening would cut into the
        # prefix, the name is returned at its full length, and the caller refuses it as too long.
        if not stem.startswith(self.id_prefix):
            stem = self.id_prefix + component
        return stem + ending

    def fixed_addresses(self, network: str) -> set[str]:
        """Return the IP addresses that the file assigns in a network."""
        joined = (
            joined_network
            for component in self.components.values()
            for joined_network in component.template.settings.networks
        )
        return {
            address
            for joined_network in joined
            if joined_network.name == network
            for address in joined_network.addresses
        }

    def dependencies_of(self, component: str) -> set[str]:
        """Return the components on which one depends, directly or through others."""
        found: set[str] = set()
        pending = list(self.components[component].depends_on)
        while pending:
            if (name := pending.pop()) not in found:
                found.add(name)
                pending += self.components[name].depends_on
        return found

    def instances_of(self, component: str) -> list[Instance]:
        return [instance for instance in self.instances if instance.component == component]

    def start_order(self) -> list[str]:
        """Return the components, each after those that it `needs`. Raises Invalid for a cycle.

        A component may link to itself, which is no cycle. geard, gear's predecessor, forms clusters
        in this way: db-1 and db-2 each get a link to the other.
        """
        graph = {name: component.needs for name, component in self.components.items()}
        try:
            order = list(TopologicalSorter(graph).static_order())
        except CycleError as error:
            raise self._cycle_error(error.args[1]) from None
        # A release step, such as a migration, should run before other containers change. So the
        # components with a release step come first, together with all that they need. If migrate
        # needs db, and cache is unrelated, the order is db, migrate, cache.
        early = {
            component.name
            for component in self.components.values()
            if component.is_job or component.template.settings.release
        }
        for name in reversed(order):
            if name in early:
                early.update(graph[name])
        return sorted(order, key=lambda name: name not in early)

    def _cycle_error(self, cycle: list[str]) -> Invalid:
        has_dependencies = any(component.depends_on for component in self.components.values())
        kind = "dependencies" if has_dependencies else "links"
        message = f"the {kind} form a cycle: {' -> '.join(reversed(cycle))}"
        return Invalid(message, "remove one of them, so that one container can start first")

    def isolated(self, names: Iterable[str]) -> Description:
        """Return the description with `Isolate` set for these components."""
        components = dict(self.components)
        for name in names:
            template = replace(components[name].template, isolate=True)
            components[name] = replace(components[name], template=template)
        return replace(self, components=components)

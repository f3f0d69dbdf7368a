"""The model of a deployment: its components, their links and their instances."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from services.containers.api.errors import Invalid
from services.containers.model.container import (
    Container,
)
from services.containers.model.environment import Variables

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
    """For each internal port, its port in the linking container, or 0. Empty means all ports."""
    non_local: bool = False
    match_port: bool = False


@dataclass(frozen=True, slots=True)
class Component:
    """An element of `Containers`, which stands for `count` instances."""

    template: Container
    count: int = 1
    links: tuple[LinkRule, ...] = ()
    variables: Variables = field(default_factory=dict)
    affinity: str = ""
    fleet_options: tuple[str, ...] = ()
    states_isolation: bool = False
    """Whether the file has the field `Isolate`."""

    @property
    def name(self) -> str:
        return self.template.name


@dataclass(frozen=True, slots=True)
class Instance:
    """One container of a deployment."""

    id: str
    component: str
    on: str = ""
    """A host. In files it is a locator, and in plans and records a machine ID."""
    ports: tuple[PortMapping, ...] = ()
    variables: Variables = field(default_factory=dict)
    """Variables besides those of the component."""
    image: str = ""
    """The image that a file names for the instance. The component's image is the one that runs."""


@dataclass(frozen=True, slots=True)
class Description:
    components: Mapping[str, Component] = field(default_factory=dict)
    instances: tuple[Instance, ...] = ()
    id_prefix: str = ""
    randomize_ids: bool = False
    name: str = ""

    def instances_of(self, component: str) -> list[Instance]:
        return [instance for instance in self.instances if instance.component == component]

    def start_order(self) -> list[str]:
        """Return the components, each after those that it links to. Raises Invalid for a cycle.

        Links among the instances of one component are how geard forms a cluster, and are no cycle.
        """
        graph = {
            name: [rule.to for rule in component.links if rule.to != name]
            for name, component in self.components.items()
        }
        try:
            return list(TopologicalSorter(graph).static_order())
        except CycleError as error:
            message = f"the links form a cycle: {' -> '.join(reversed(error.args[1]))}"
            raise Invalid(
                message, "remove one of them, so that one container can start first"
            ) from None

    def isolated(self, names: Iterable[str]) -> Description:
        """Return the description with `Isolate` set for these components."""
        components = dict(self.components)
        for name in names:
            template = replace(components[name].template, isolate=True)
            components[name] = replace(components[name], template=template)
        return replace(self, components=components)

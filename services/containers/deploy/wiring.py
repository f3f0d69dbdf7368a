"""Turn a description's link rules into the links of its instances. There is no I/O.

As in geard, gear's predecessor, each linked port of an instance has one local address, which is the
same in every container that links to it. For example, web-1 and web-2 both reach port 5432 of db-1
at 127.0.0.1:5432, and that of db-2 at 127.0.0.1:5433.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from ipaddress import IPv4Address
from itertools import chain
from typing import NamedTuple

from services.containers.api.errors import Invalid
from services.containers.deploy.description import (
    Address,
    Description,
    Instance,
    LinkRule,
    PortMapping,
)
from services.containers.model.link import Link

Locate = Callable[[Instance, Instance, PortMapping], tuple[str, int]]
"""Returns the host and the port at which the first instance reaches a port of the second."""


class _Demand(NamedTuple):
    """What the links to one port of a component ask of its local addresses."""

    non_local: bool = False
    """Whether the addresses start at 192.168.1.1, and not at 127.0.0.1."""
    port: int = 0
    """The port that all instances must share, or 0."""

    def accepts(self, address: Address) -> bool:
        is_non_local = not address.host.startswith("127.")
        return is_non_local == self.non_local and self.port in (0, address.port)

    def candidates(self, internal: int) -> Iterator[Address]:
        """Yield the addresses to try: further hosts if the port is fixed, else further ports."""
        first = IPv4Address("192.168.1.1" if self.non_local else "127.0.0.1")
        if self.port:
            hosts = (first + offset for offset in range(65000))
            usable = (host for host in hosts if not str(host).endswith((".0", ".255")))
            return (Address(str(host), self.port) for host in usable)
        ports = chain(range(internal, 65536), range(40000, internal))
        return (Address(str(first), port) for port in ports)


def assign_addresses(description: Description) -> Description:
    """Give each linked port a local address. It keeps its old one if the rules still allow that."""
    demands = _demands(description)
    addresses, taken = _kept_addresses(description, demands)
    for (component, internal), demand in demands.items():
        free = (address for address in demand.candidates(internal) if address not in taken)
        for instance in description.instances_of(component):
            if (instance.id, internal) not in addresses:
                address = next(free)
                addresses[instance.id, internal] = address
                taken.add(address)

    def addressed(instance: Instance) -> Instance:
        ports = (
            port._replace(target=addresses.get((instance.id, port.internal)))
            for port in instance.ports
        )
        return replace(instance, ports=tuple(ports))

    return replace(description, instances=tuple(map(addressed, description.instances)))


def _kept_addresses(
    description: Description, demands: Mapping[tuple[str, int], _Demand]
) -> tuple[dict[tuple[str, int], Address], set[Address]]:
    """Return the old addresses that stay, by instance and port, and as a set."""
    addresses: dict[tuple[str, int], Address] = {}
    taken: set[Address] = set()
    for instance in description.instances:
        for internal, _, old in instance.ports:
            demand = demands.get((instance.component, internal))
            if demand and old and old not in taken and demand.accepts(old):
                addresses[instance.id, internal] = old
                taken.add(old)
    return addresses, taken


def links_of(description: Description, source: Instance, locate: Locate) -> tuple[Link, ...]:
    """Return the links of an instance, once addresses have been assigned."""
    links = (
        Link(*mapping.target, *locate(source, target, mapping))
        for rule in description.components[source.component].links
        for target in description.instances_of(rule.to)
        for mapping in target.ports
        if mapping.target and mapping.internal in _ports(description, rule)
    )
    return tuple(dict.fromkeys(links))


def _ports(description: Description, rule: LinkRule) -> Mapping[int, int]:
    """Return each port that a rule links, with its alias: the local port it asks for, or 0."""
    public = description.components[rule.to].mapped_ports
    return rule.ports or {port.internal: 0 for port in public}


def _demands(description: Description) -> dict[tuple[str, int], _Demand]:
    """Return the demands by component and port, in the order in which geard serves them."""

    def rank(entry: tuple[str, LinkRule]) -> tuple[bool, bool, bool]:
        """Put rules with MatchPort first, then those with NonLocal, then links to oneself."""
        name, rule = entry
        return not rule.match_port, not rule.non_local, name != rule.to

    components = description.components.items()
    rules = [(name, rule) for name, component in components for rule in component.links]
    rules.sort(key=rank)
    demands: dict[tuple[str, int], _Demand] = {}
    for _, rule in rules:
        for internal, alias in _ports(description, rule).items():
            old = demands.get((rule.to, internal), _Demand())
            port = alias or (internal if rule.match_port else 0)
            if port and old.port not in (0, port):
                message = f"port {internal} of {rule.to} is linked as both {old.port} and {port}"
                raise Invalid(message, "give all links to it the same alias")
            demands[rule.to, internal] = _Demand(old.non_local or rule.non_local, port or old.port)
    return demands

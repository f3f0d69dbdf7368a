"""The rules for a unit's address and ports, and for whether it serves clients. There is no I/O.

A unit's `settings` have two kinds of ports. The `named` ones are declared for service discovery,
and the `reserved` ones are the host's ports that `Ports=` reserves for scheduling.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv4Network, ip_address

from services.cluster.dns.inspection import Container
from services.cluster.dns.records import MAX_PORTS
from services.fleet.model import Outcome
from services.fleet.unit import discovery
from services.fleet.unit.discovery import Discovery, Port
from services.fleet.unit_state import UnitState

_UP = ("active", "reloading", "refreshing")
_ALL_ADDRESSES = ("", "0.0.0.0", "::")


def can_have_name(unit: str) -> bool:
    """Return whether a unit is of a type that can accept connections."""
    return unit.endswith((".service", ".socket"))


def is_up(state: UnitState) -> bool:
    """Return whether systemd regards fleet's unit as started."""
    return state.active in _UP and state.outcome is not Outcome.REFUSED


def is_serving(state: UnitState) -> bool:
    """Return whether a unit should have DNS records: it is up, and reports no health problem.

    `state.health` is empty for a healthy unit, and also in the states from an older fleetd, which
    reports no health.

    A service may be active although its program has exited, as after `docker run -d` with
    `RemainAfterExit=`. Such a service gets records only if its machine has reported an address for
    it.
    """
    return is_up(state) and not state.health and (state.sub != "exited" or bool(state.address))


def locate(
    settings: Discovery, containers: Sequence[Container], subnet: IPv4Network | None, machine: str
) -> tuple[str, tuple[str, ...]]:
    """Return the address and ports of a unit. The address is empty if it is the machine's.

    If one of the unit's containers has an address in `subnet`, other machines reach that container
    directly, so the unit gets that address and the ports inside the container. Containers that
    expose ports are preferred, and among them the oldest. Otherwise the unit is reached at the
    machine's address and the host's ports.

    Args:
        settings: the unit's settings.
        containers: its running containers.
        subnet: this machine's part of the container network, if there is one.
        machine: the machine's address.
    """
    for container in sorted(
        containers, key=lambda candidate: (not candidate.exposed, candidate.started)
    ):
        for address in container.addresses:
            if subnet is not None and ip_address(address) in subnet:
                return address, _container_ports(settings, container)
    return "", _machine_ports(settings, containers, machine)


def _container_ports(settings: Discovery, container: Container) -> tuple[str, ...]:
    """Return the ports of a unit that is reached at its container's own address.

    The settings may name a port of the host. It is then replaced by the container's port behind it:
    with `-p 8080:80`, the named port `web:8080` becomes `web:80`.
    """
    exposed = _ports(container.exposed)
    # Map each port that the settings may name to the port inside the container. If a number is both
    # a port of the host and an exposed port, it means the exposed one.
    inside = {outside: port for port, _, outside in _published(container)}
    inside |= {port: port for port in exposed}
    # With `Ports=8080` and `-p 8080:80`, nothing listens on 8080 at the container's address, so
    # that port is left out. Only numbers are compared, because `fleetctl run` writes `Ports=`
    # without a protocol.
    taken = {outside.number for _, _, outside in _published(container)}
    reserved = [port for port in settings.reserved if port.number not in taken]
    named = [
        inside.get(_unnamed(declared), declared)._replace(name=declared.name)
        for declared in settings.named
    ]
    published = sorted(port for port, _, _ in _published(container))
    others = (*published, *reserved, *exposed)[:MAX_PORTS]
    return _texts(named, [_well_known(port, port) for port in others])


def _machine_ports(
    settings: Discovery, containers: Sequence[Container], machine: str
) -> tuple[str, ...]:
    """Return the ports of a unit that is reached at the machine's address.

    The settings may name a port inside a container. It is then replaced by the host's port at which
    it is published: with `-p 8080:80`, the named port `web:80` becomes `web:8080`. If all
    containers have networks of their own, a named port that is neither published at this address
    nor reserved cannot be reached, and is left out.
    """
    pairs = _host_port_pairs(settings, containers, machine)
    # Map each port that the settings may name to the host's port: both 80 and 8080 give 8080.
    reachable = {outside: outside for _, outside in pairs} | dict(pairs)
    has_own_network = containers and all(container.network != "host" for container in containers)
    named = [
        reachable.get(_unnamed(port), port)._replace(name=port.name)
        for port in settings.named
        if _unnamed(port) in reachable or not has_own_network
    ]
    return _texts(named, [_well_known(outside, port) for port, outside in pairs[:MAX_PORTS]])


def _host_port_pairs(
    settings: Discovery, containers: Sequence[Container], machine: str
) -> list[tuple[Port, Port]]:
    """Return each port on which the program listens, with the host's port that leads to it."""
    pairs: list[tuple[Port, Port]] = []
    taken: set[int] = set()
    for container in containers:
        if container.network == "host":
            pairs += [(port, port) for port in _ports(container.exposed)]
        for port, address, outside in _published(container):
            taken.add(outside.number)
            if address in (*_ALL_ADDRESSES, machine):
                pairs.append((port, outside))
    pairs += [(port, port) for port in settings.reserved if port.number not in taken]
    return pairs


def _texts(named: Sequence[Port], others: Sequence[Port]) -> tuple[str, ...]:
    """Return the ports as texts such as `http:80/tcp`, with the `named` ones first.

    The `others` must not repeat the number or the name of a named port of the same protocol.
    Suppose that `http:8080/tcp` is named. Among the others, `8080/tcp` is then left out, and
    `http:80/tcp` becomes `80/tcp`.
    """
    numbers = set(map(_unnamed, named))
    names = {(port.name, port.protocol) for port in named}
    rest = (
        _unnamed(port) if (port.name, port.protocol) in names else port
        for port in others
        if _unnamed(port) not in numbers
    )
    return tuple(map(str, dict.fromkeys((*named, *rest))))[:MAX_PORTS]


def _unnamed(port: Port) -> Port:
    return port._replace(name="")


def _ports(texts: Iterable[str]) -> list[Port]:
    found = []
    for text in texts:
        with suppress(ValueError):  # An image may expose anything, such as SCTP or a range.
            found.append(discovery.port(text))
    return sorted(found)


def _published(container: Container) -> list[tuple[Port, str, Port]]:
    """Return each published port of a container, with the host's address and the host's port."""
    return sorted(
        (port, address, Port(number, port.protocol))
        for inside, address, number in container.published
        for port in _ports([inside])
    )


def _well_known(port: Port, served: Port) -> Port:
    """Give `port` the name that /etc/services has for `served`, on which the program listens.

    With `-p 8080:80`, the host's port 8080 is named `http`, after port 80.
    """
    return port._replace(name=_service_name(served))


@lru_cache(256)
def _service_name(port: Port) -> str:
    """Return a port's name in /etc/services, or "" if it has none that is a valid port name."""
    with suppress(OSError, ValueError):
        # Parsing "NAME:1" checks the name. The number 1 is only a placeholder.
        return discovery.port(f"{socket.getservbyport(port.number, port.protocol)}:1").name
    return ""

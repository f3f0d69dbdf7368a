"""The host's interfaces and routes, and the choice of the interface between machines."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import Any

from services.cluster.flannel.leases import is_routable
from services.cluster.flannel.options import Options
from services.lib import proc
from services.lib.errors import StrakeError

TIMEOUT_S = 60.0
"""The time limit for each program that configures the network."""
PODMAN_BRIDGE = "podman0"
DOCKER_BRIDGE = "docker0"
_OVERLAY_PREFIXES = ("flannel", PODMAN_BRIDGE, DOCKER_BRIDGE, "cni0")
"""The devices that carry flannel's network: its tunnel, and the default container bridges."""
_CONTAINER_PREFIXES = ("flannel", "podman", "docker", "cni", "br-", "veth")
"""The devices of any container network. The last resort for an uplink passes over them."""


class UplinkError(StrakeError):
    """No interface can carry the traffic between machines."""


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface. `master` is its bridge."""

    name: str
    addresses: tuple[IPv4Interface, ...] = ()
    mtu: int = 1500
    up: bool = True
    mac: str = ""
    alias: str = ""
    master: str = ""
    index: int = 0


@dataclass(frozen=True, slots=True)
class Route:
    """An IPv4 route of the main table."""

    destination: IPv4Network
    device: str
    gateway: str = ""
    protocol: str = "kernel"
    source: str = ""
    metric: int = 0


@dataclass(frozen=True, slots=True)
class Uplink:
    """The interface between machines, its address, and the address that the others send to."""

    interface: Interface
    address: IPv4Address
    public: IPv4Address


@dataclass(frozen=True, slots=True)
class HostNetwork:
    """The host's interfaces and routes at one moment."""

    interfaces: tuple[Interface, ...]
    routes: tuple[Route, ...]

    def interface(self, name: str) -> Interface | None:
        return next((link for link in self.interfaces if link.name == name), None)

    def attached(
        self, network: IPv4Network, uplink: Uplink, subnet: IPv4Network | None
    ) -> tuple[IPv4Network, ...]:
        """Return the parts of flannel's `network` that the host uses for something else.

        Suppose that `network` is 10.1.0.0/16. If an interface has 10.1.7.5/24, the result has
        10.1.7.0/24. If it has 10.1.7.5/8, that network would cover all of flannel's, so the result
        has only 10.1.7.5/32. The gateways of the default routes are included as single addresses
        too.

        The devices of flannel and the container engines are ignored. The user may also have made a
        bridge for containers within `subnet`, which is this machine's part of `network`. So an
        address whose network is within `subnet` is ignored too, unless the uplink has it.
        """
        used = [
            address.network if address.network.subnet_of(network) else IPv4Network(address.ip)
            for address in self._host_addresses(uplink, subnet)
        ]
        used += [
            IPv4Network(route.gateway)
            for route in self.routes
            if route.gateway and _is_default(route)
        ]
        return tuple(dict.fromkeys(net for net in used if net.subnet_of(network)))

    def _host_addresses(
        self, uplink: Uplink, subnet: IPv4Network | None
    ) -> Iterator[IPv4Interface]:
        """Yield the addresses that are not for containers."""
        for interface in self.interfaces:
            if interface.name.startswith(_OVERLAY_PREFIXES):
                continue
            for address in interface.addresses:
                is_in_own_subnet = subnet is not None and address.network.subnet_of(subnet)
                if not is_in_own_subnet or interface == uplink.interface:
                    yield address

    def own_routes(self) -> list[Route]:
        """Return the routes that lead to no container, in the kernel's order of preference.

        A route with a gateway and the protocol `kernel` is left out too: flanneld adds such routes
        to the subnets of other machines.
        """
        routes = (
            route
            for route in self.routes
            if not route.device.startswith(_OVERLAY_PREFIXES)
            and not (route.gateway and route.protocol == "kernel")
        )
        return sorted(routes, key=lambda route: (-route.destination.prefixlen, route.metric))


def ip_json(*argv: str) -> list[dict[str, Any]]:
    """Run `ip` or `bridge`, and return its JSON output. Raises ProgramError."""
    program, *arguments = argv
    output = proc.run([program, "-json", *arguments], timeout=TIMEOUT_S).text
    return list(json.loads(output or "[]"))


def read() -> HostNetwork:
    """Ask the kernel. Raises ProgramError."""
    addresses = {
        link["ifname"]: tuple(
            IPv4Interface((info["local"], info["prefixlen"])) for info in link["addr_info"]
        )
        for link in ip_json("ip", "-4", "address")
    }
    interfaces = tuple(
        Interface(
            link["ifname"],
            addresses.get(link["ifname"], ()),
            link["mtu"],
            "UP" in link["flags"],
            link.get("address", ""),
            link.get("ifalias", ""),
            link.get("master", ""),
            link["ifindex"],
        )
        for link in ip_json("ip", "link")
    )
    return HostNetwork(interfaces, tuple(map(_route, ip_json("ip", "-4", "route"))))


def _route(fields: dict[str, Any]) -> Route:
    """Convert a route from the JSON of `ip`. Of a route with several hops, the first is used."""
    hop = fields.get("nexthops", [fields])[0]
    return Route(
        IPv4Network("0.0.0.0/0" if fields["dst"] == "default" else fields["dst"]),
        hop.get("dev", ""),
        hop.get("gateway", ""),
        fields.get("protocol", "boot"),
        fields.get("prefsrc", ""),
        fields.get("metric", 0),
    )


def choose(host: HostNetwork, options: Options, members: Sequence[IPv4Address] = ()) -> Uplink:
    """Return the interface that the options name.

    If they name none, the first of these is used: the interface with the address in `--public-ip`,
    the one that reaches a secure cluster's `members`, that of the default route, and the first one
    with an address.

    Raises:
        UplinkError: no interface matches.
    """
    # A candidate is an interface with one of its addresses. Link-local addresses come last.
    candidates = [
        (interface, address.ip)
        for interface in host.interfaces
        for address in sorted(interface.addresses, key=lambda address: address.is_link_local)
        if is_routable(address.ip) and not interface.name.startswith("flannel")
    ]
    wanted = [*options.iface, *options.iface_regex, *filter(None, [options.iface_can_reach])]
    matches = (
        _named(host, options, candidates)
        if wanted
        else _defaults(host, options, members, candidates)
    )
    for interface, address in matches:  # The first match wins.
        return Uplink(interface, address, IPv4Address(options.public_ip or address))
    if not wanted:
        raise UplinkError("no interface has an IPv4 address", command="networkctl status")
    present = ", ".join(f"{interface.name} ({address})" for interface, address in candidates)
    raise UplinkError(
        f"no interface with an IPv4 address matches {', '.join(wanted)}",
        f"this machine has {present or 'none'}; an address behind NAT belongs in --public-ip",
    )


_Candidates = Sequence[tuple[Interface, IPv4Address]]


def _named(
    host: HostNetwork, options: Options, candidates: _Candidates
) -> Iterator[tuple[Interface, IPv4Address]]:
    """Yield the matches of `--iface`, `--iface-regex` and `--iface-can-reach`, in that order."""
    for name in options.iface:
        yield from ((link, ip) for link, ip in candidates if name in (link.name, str(ip)))
    for pattern in options.iface_regex:
        yield from ((link, ip) for link, ip in candidates if re.search(pattern, str(ip)))
        yield from ((link, ip) for link, ip in candidates if re.search(pattern, link.name))
    if options.iface_can_reach:
        yield from _reaching(host, IPv4Address(options.iface_can_reach), candidates)


def _defaults(
    host: HostNetwork, options: Options, members: Sequence[IPv4Address], candidates: _Candidates
) -> Iterator[tuple[Interface, IPv4Address]]:
    yield from ((link, ip) for link, ip in candidates if str(ip) == options.public_ip)
    for member in members:
        yield from _reaching(host, member, candidates)
    for route in filter(_is_default, host.own_routes()):
        yield from _on_route(route, candidates)
    yield from (
        (interface, address)
        for interface, address in candidates
        if not interface.name.startswith(_CONTAINER_PREFIXES) and not address.is_link_local
    )


def _reaching(host: HostNetwork, target: IPv4Address, candidates: _Candidates) -> _Candidates:
    """Return the candidates that have the address `target`, or else those on the route to it."""
    own = [(link, ip) for link, ip in candidates if ip == target]
    route = route_to(host.own_routes(), target)
    return own or (_on_route(route, candidates) if route else [])


def _on_route(route: Route, candidates: _Candidates) -> _Candidates:
    """Return the candidates on a route's device, with the route's source address first."""
    on_device = ((link, ip) for link, ip in candidates if link.name == route.device)
    return sorted(on_device, key=lambda pair: str(pair[1]) != route.source)


def route_to(routes: Sequence[Route], address: IPv4Address) -> Route | None:
    """Return the route to an address, out of `HostNetwork.own_routes`."""
    return next((route for route in routes if address in route.destination), None)


def _is_default(route: Route) -> bool:
    return route.destination.prefixlen == 0

"""OpenStack's `network_data.json`: links, the networks on them, and name servers for all."""

from __future__ import annotations

from collections.abc import Iterator

from services.config.sources.decoding import at, items, word, words
from services.config.sources.networkd import Link, Route, address, default_route


def read(found: object) -> tuple[Link, ...]:
    """The machine's links. Raises ValueError."""
    servers = tuple(_servers(found))
    return tuple(_link(found, link, servers) for link in items(found, "links"))


def _link(found: object, link: object, servers: tuple[str, ...]) -> Link:
    name = word(link, "id")
    networks = [one for one in items(found, "networks") if word(one, "link") == name]
    kinds = {word(one, "type") for one in networks}
    fixed = [one for one in networks if word(one, "ip_address")]
    kind = word(link, "type")
    ours = tuple(server for one in networks for server in _servers(one))
    return Link(
        name=name,
        mac=word(link, "vlan_mac_address") or word(link, "ethernet_mac_address").lower(),
        kind=kind if kind in ("vlan", "bond") else "",
        members=(word(link, "vlan_link"),) if kind == "vlan" else tuple(words(link, "bond_links")),
        number=word(link, "vlan_id"),
        mode=word(link, "bond_mode"),
        dhcp4="ipv4_dhcp" in kinds,
        dhcp6=bool(kinds & {"ipv6_dhcp", "ipv6_dhcpv6-stateful", "ipv6_dhcpv6-stateless"}),
        advertised="ipv6" not in kinds,
        addresses=tuple(address(word(one, "ip_address"), word(one, "netmask")) for one in fixed),
        routes=tuple(route for one in fixed for route in _routes(one)),
        nameservers=tuple(dict.fromkeys((*ours, *servers))) if fixed else (),
        mtu=word(link, "mtu"),
    )


def _servers(found: object) -> Iterator[str]:
    services = items(found, "services")
    yield from (word(one, "address") for one in services if word(one, "type") == "dns")


def _routes(network: object) -> Iterator[Route]:
    if gateway := word(network, "gateway"):
        yield default_route(gateway)
    for route in items(network, "routes"):
        target = address(word(route, "network"), word(route, "netmask"))
        if at(route, "gateway"):
            yield Route(target, word(route, "gateway"))

"""cloud-init's network settings, versions 1 and 2, as drives and VMware carry them.

Ports are known by their MAC addresses. The names that the settings want for them are not given:
this system has names of its own, that stay the same.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from services.config.sources.decoding import at, is_on, items, word, words
from services.config.sources.networkd import EVERYWHERE, Link, Route, address, default_route

_KINDS = {"bonds": "bond", "bridges": "bridge", "vlans": "vlan", "ethernets": ""}


def read(found: object) -> tuple[Link, ...]:
    """The machine's links. Raises ValueError."""
    settings = at(found, "network") or found
    return tuple(_second(settings) if word(settings, "version") == "2" else _first(settings))


def _first(settings: object) -> Iterator[Link]:
    """A list, in which name servers may stand apart from the links."""
    entries = items(settings, "config")
    general = [one for one in entries if word(one, "type") == "nameserver"]
    for entry in entries:
        kind = word(entry, "type")
        if kind not in ("physical", "bond", "bridge", "vlan"):
            continue
        name = word(entry, "name")
        link = Link(
            name=name,
            mac=word(entry, "mac_address").lower(),
            kind="" if kind == "physical" else kind,
            members=_members(entry, ("vlan_link", "bond_interfaces", "bridge_interfaces")),
            number=word(entry, "vlan_id"),
            mode=word(entry, "params", "bond-mode") or word(entry, "params", "mode"),
            mtu=word(entry, "mtu"),
        )
        for subnet in items(entry, "subnets"):
            link = _with_subnet(link, subnet)
        if link.addresses:
            ours = [one for one in general if word(one, "interface") in ("", name)]
            link = _with_names(link, ours, "address", "search")
        yield link


def _with_subnet(link: Link, subnet: object) -> Link:
    """A link with one more way to get addresses."""
    kind = word(subnet, "type")
    if kind in ("static", "static6"):
        one = address(word(subnet, "address"), word(subnet, "netmask"))
        gateway = word(subnet, "gateway")
        routes = [default_route(gateway)] if gateway else []
        for route in items(subnet, "routes"):
            target = word(route, "destination") or word(route, "network")
            way = Route(address(target, word(route, "netmask")), word(route, "gateway"))
            routes.append(replace(way, metric=word(route, "metric")))
        link = replace(
            link,
            addresses=(*link.addresses, one),
            routes=(*link.routes, *routes),
            advertised=link.advertised and ":" not in one,
        )
        return _with_names(link, [subnet], "dns_nameservers", "dns_search")
    return replace(
        link,
        dhcp4=link.dhcp4 or kind in ("dhcp", "dhcp4"),
        dhcp6=link.dhcp6 or kind == "dhcp6" or "dhcpv6" in kind,
    )


def _with_names(link: Link, entries: list[object], servers: str, domains: str) -> Link:
    """A link with more name servers and domains."""
    return replace(
        link,
        nameservers=(
            *link.nameservers,
            *(one for entry in entries for one in _some(entry, servers)),
        ),
        domains=(*link.domains, *(one for entry in entries for one in _some(entry, domains))),
    )


def _second(settings: object) -> Iterator[Link]:
    """Mappings from names, one for each kind of link; netplan's format."""
    for group, kind in _KINDS.items():
        found = at(settings, group)
        for name, entry in found.items() if isinstance(found, dict) else ():
            gateways = filter(None, (word(entry, "gateway4"), word(entry, "gateway6")))
            mac = word(entry, "match", "macaddress") or word(entry, "macaddress")
            addresses = tuple(address(one) for one in _addresses(entry))
            yield Link(
                name=name,
                mac=mac.lower(),
                ports=word(entry, "match", "name"),
                kind=kind,
                members=_members(entry, ("link", "interfaces")),
                number=word(entry, "id"),
                mode=word(entry, "parameters", "mode"),
                dhcp4=is_on(entry, "dhcp4"),
                dhcp6=is_on(entry, "dhcp6"),
                advertised=not any(":" in one for one in addresses),
                addresses=addresses,
                routes=(*map(default_route, gateways), *map(_route, items(entry, "routes"))),
                nameservers=tuple(words(entry, "nameservers", "addresses")),
                domains=tuple(words(entry, "nameservers", "search")),
                mtu=word(entry, "mtu"),
            )


def _addresses(entry: object) -> Iterator[str]:
    """Each may be a mapping, with its own settings below it."""
    for one in items(entry, "addresses"):
        yield next(iter(one)) if isinstance(one, dict) else str(one)


def _route(entry: object) -> Route:
    target, metric = word(entry, "to"), word(entry, "metric")
    if target in ("default", "0/0", *EVERYWHERE):
        return default_route(word(entry, "via"), metric)
    return Route(address(target), word(entry, "via"), metric)


def _members(entry: object, keys: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(one for key in keys for one in _some(entry, key))


def _some(entry: object, key: str) -> list[str]:
    """A list of words, which people also write as one text."""
    return [part for one in words(entry, key) for part in one.split()]

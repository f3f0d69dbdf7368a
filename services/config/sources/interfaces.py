"""Debian's /etc/network/interfaces, as Rackspace and Proxmox put it on config drives.

Only what such drives have: `iface` with its addresses, gateway, name servers, and the routes that
are added when a port is up. Ports are counted (`eth0`), or known by `hwaddress`. Name servers that
Proxmox writes below `lo` are meant for all.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from services.config.sources.networkd import Link, Route, address, default_route

_ROUTE = re.compile(r"route add -net (\S+) netmask (\S+) gw (\S+)")


def read(text: str) -> tuple[Link, ...]:
    """The machine's links, one for each name. Raises ValueError."""
    links: dict[str, Link] = {}
    for name, method, options in _stanzas(text):
        links[name] = _with(links.get(name, Link(name)), method, options)
    general = links.pop("lo")
    return tuple(
        replace(link, nameservers=general.nameservers, domains=general.domains)
        if link.addresses and not link.nameservers
        else link
        for link in links.values()
    )


def _stanzas(text: str) -> Iterator[tuple[str, str, list[tuple[str, str]]]]:
    """Name, family with method, and options of each `iface`."""
    options: list[tuple[str, str]] = []
    current = ("lo", "")
    for line in text.splitlines():
        key, _, value = line.strip().partition(" ")
        if key == "iface":
            yield *current, options
            name, _, method = value.strip().partition(" ")
            current, options = (name, method), []
        elif key and not key.startswith("#"):
            options.append((key.replace("_", "-"), value.strip()))
    yield *current, options


def _with(link: Link, method: str, options: list[tuple[str, str]]) -> Link:
    """A link with one more stanza."""
    values = dict(options)
    addresses, routes = link.addresses, [*link.routes]
    if "static" in method:
        addresses = (*addresses, address(values.get("address", ""), values.get("netmask", "")))
        if gateway := values.get("gateway"):
            routes.append(default_route(gateway))
    for target, mask, gateway in (
        found.groups() for _, value in options if (found := _ROUTE.search(value))
    ):
        routes.append(Route(address(target, mask), gateway))
    return replace(
        link,
        mac=values.get("hwaddress", link.mac).split(" ")[-1].lower(),
        dhcp4=link.dhcp4 or method == "inet dhcp",
        dhcp6=link.dhcp6 or method == "inet6 dhcp",
        advertised=link.advertised and method != "inet6 static",
        addresses=addresses,
        routes=tuple(routes),
        nameservers=(*link.nameservers, *values.get("dns-nameservers", "").split()),
        domains=(*link.domains, *values.get("dns-search", "").split()),
        mtu=values.get("mtu", link.mtu),
    )

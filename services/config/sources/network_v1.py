"""Parses version 1 of cloud-init's network config: a list of interfaces, DNS servers and routes."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence
from dataclasses import replace

from services.config.sources import link_parameters, link_values
from services.config.sources.link_values import Entry, Table, boolean, mac_address, one_of
from services.config.sources.links import (
    Link,
    Route,
    add_global_dns,
    address,
    is_positional,
    plain_address,
    route,
)

_MEMBERS = {"vlan": "vlan_link", "bond": "bond_interfaces", "bridge": "bridge_interfaces"}
_INTERFACE: Table = {
    "mtu": ("Link.MTUBytes", link_values.mtu),
    "keep_configuration": ("Network.KeepConfiguration", boolean),
}
_ROUTE: Table = {
    "mtu": ("Route.MTUBytes", link_values.mtu),
    "table": ("Route.Table", link_values.routing_table),
    "onlink": ("Route.GatewayOnLink", boolean),
}
_DHCP4 = ("dhcp", "dhcp4")
_DHCP6 = ("dhcp6", "ipv6_dhcpv6-stateful", "ipv6_dhcpv6-stateless")
_STATIC = ("static", "static6")


def read(root: Entry) -> tuple[Link, ...]:
    """Return the links of the list `config`. Raises ValueError."""
    links = []
    nameservers = []
    routes = []
    for entry in root.children("config"):
        kind = entry.text("type")
        if kind in ("physical", *_MEMBERS):
            links.append(_link(entry, kind))
        elif kind == "nameserver":
            nameservers.append(entry)
        elif kind == "route":
            routes.append(entry)
        else:
            entry.skip(f"the type {kind!r} is not supported")
    for entry in nameservers:
        _add_nameserver(entry, links)
    for entry in routes:
        _add_global_route(entry, links)
    macs = {link.name: link.mac for link in links}
    for link in links:
        if link.kind == "bond" and link.members and not link.mac:
            link.mac = macs.get(link.members[0], "")  # networkd would invent an address
    return tuple(links)


def read_routes(owner: Entry, metric: str = "") -> Iterator[Route]:
    """Yield the valid routes of the list `routes`. OpenStack and Vultr use the same keys."""
    for entry in owner.children("routes"):
        if found := read_route(entry, metric):
            yield found


def read_route(entry: Entry, metric: str = "") -> Route | None:
    """Return a route, or None with a note if it is invalid. `metric` is the default metric."""
    try:
        found = route(
            entry.text("destination", "network"),
            entry.text("gateway"),
            entry.get("metric", link_values.metric) or metric,
            mask=entry.text("prefix", "netmask"),
        )
    except ValueError as error:
        entry.skip(str(error))
        return None
    return replace(found, options=entry.options(_ROUTE))


def _link(entry: Entry, kind: str) -> Link:
    link = Link(
        name=entry.require("name", link_values.glob),
        mac=entry.require("mac_address", mac_address) if entry.text("mac_address") else "",
        accept_ra=entry.flag("accept-ra"),
        options=entry.options(_INTERFACE),
    )
    entry.accept("id")
    if kind == "physical":
        # Platforms number their interfaces as ethN, which is no request for that name.
        if link.mac and not is_positional(link.name):
            link.device_options |= entry.options(
                {"name": ("Link.Name", link_values.interface_name)}
            )
        if entry.flag("wakeonlan"):
            link.device_options["Link.WakeOnLan"] = "magic"
    else:
        link.kind = kind
        link.members = entry.words(_MEMBERS[kind], str)
        link_parameters.read(link, entry.child("params"))
    if kind == "vlan":
        entry.require("vlan_link", str)  # it was read as the member, but must not be missing
        link.device_options["VLAN.Id"] = entry.require("vlan_id", link_values.vlan_id)
    # A subnet's `control` says when it comes up: at boot (auto), when plugged in, or by hand.
    controls = set()
    for subnet in entry.children("subnets"):
        controls.add(subnet.get("control", one_of("auto", "hotplug", "manual")) or "auto")
        _add_subnet(link, subnet)
    if controls == {"manual"}:
        link.options["Link.ActivationPolicy"] = "manual"
    elif "manual" in controls:
        entry.note(f"{entry.path}: control: manual is ignored unless all subnets have it")
    if controls and "auto" not in controls:
        link.options["Link.RequiredForOnline"] = "no"
    return link


def _add_subnet(link: Link, subnet: Entry) -> None:
    kind = subnet.text("type")
    metric = subnet.get("metric", link_values.metric)
    if kind in _STATIC:
        _add_address(link, subnet, metric)
    elif kind in _DHCP4:
        link.dhcp4 = True
        if metric:
            link.options["DHCPv4.RouteMetric"] = metric
    elif kind in (*_DHCP6, "ipv6_slaac"):
        link.dhcp6 |= kind in _DHCP6
        if link.accept_ra is None:
            link.accept_ra = True
        if metric:
            link.options["IPv6AcceptRA.RouteMetric"] = metric
    elif kind == "manual":
        link.is_manual = True
    else:
        subnet.skip(f"the type {kind!r} is not supported")
        return
    subnet.accept("ipv4", "ipv6")
    _add_mtu(link, subnet, kind)
    if subnet.text("gateway"):
        link.routes += (route("default", subnet.require("gateway", plain_address), metric),)
    link.routes += tuple(read_routes(subnet, metric))
    link.add_dns(
        subnet.words("dns_nameservers", plain_address),
        subnet.words("dns_search", link_values.domain),
    )


def _add_mtu(link: Link, subnet: Entry, kind: str) -> None:
    is_ipv6 = "6" in kind or (kind in _STATIC and ":" in subnet.text("address"))
    convert_mtu = link_values.number(1280, 65535) if is_ipv6 else link_values.mtu
    if mtu := subnet.get("mtu", convert_mtu):
        key = "Network.IPv6MTUBytes" if is_ipv6 else "Link.MTUBytes"
        if link.options.setdefault(key, mtu) != mtu:
            subnet.ignore("mtu", f"the interface has the MTU {link.options[key]}")


def _add_address(link: Link, subnet: Entry, metric: str) -> None:
    # Without a netmask, cloud-init assumes the most common one.
    mask = subnet.text("prefix", "netmask") or ("64" if ":" in subnet.text("address") else "24")
    item = subnet.require("address", lambda text: address(text, mask))
    link.addresses += (item,)
    options = subnet.options({"broadcast": ("Address.Broadcast", plain_address)})
    if metric:
        options["Address.RouteMetric"] = metric
    if options:
        link.address_options[item] = options


def _add_nameserver(entry: Entry, links: Sequence[Link]) -> None:
    servers = entry.words("address", plain_address)
    domains = entry.words("search", link_values.domain)
    name = entry.text("interface")
    if named := [link for link in links if link.name == name]:
        named[0].add_dns(servers, domains)
    elif name:
        entry.skip(f"the config has no interface {name!r}")
    elif any(link.has_addresses for link in links):
        add_global_dns(links, servers, domains)
    else:
        entry.skip("the config gives no interface an address")


def _add_global_route(entry: Entry, links: Sequence[Link]) -> None:
    """Add a route that names no interface to the link whose static subnet has its next hop.

    If there is no such link, use the first with a dynamic address of the hop's family, or else the
    first with a static one.
    """
    found = read_route(entry)
    if found is None:
        return
    hop = ipaddress.ip_interface(found.gateway or found.target).ip
    subnets = [
        (ipaddress.ip_interface(item).network, link) for link in links for item in link.addresses
    ]
    on_link = [link for subnet, link in subnets if hop in subnet]
    dynamic = [link for link in links if (link.dhcp4 if hop.version == 4 else link.accept_ra)]
    static = [link for subnet, link in subnets if subnet.version == hop.version]
    candidates = on_link[:1] or [*dynamic, *static]
    if not candidates:
        entry.skip(f"the config gives no interface an IPv{hop.version} address")
        return
    if len({link.name for link in candidates}) > 1:
        entry.note(f"{entry.path} uses {candidates[0].name}, because no static subnet has {hop}")
    candidates[0].routes += (found,)

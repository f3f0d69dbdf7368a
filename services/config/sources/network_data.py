"""Parses OpenStack's `network_data.json`: links, their networks, and global DNS servers."""

from __future__ import annotations

from collections.abc import Iterator

from services.config.sources import link_parameters, link_values
from services.config.sources.link_values import Entry, mac_address
from services.config.sources.links import Link, add_global_dns, address, plain_address, route
from services.config.sources.network_v1 import read_route

_STATIC = ("ipv4", "ipv6", "static", "static6")
_DHCP6 = ("ipv6_dhcp", "ipv6_dhcpv6-stateful", "ipv6_dhcpv6-stateless")


def read(document: object, notes: list[str]) -> tuple[Link, ...]:
    """Return the links of the document, and add a note for each setting that has no effect.

    Raises:
        ValueError: a link or one of its addresses is invalid.
    """
    root = Entry(document, "", notes)
    links = {entry.require("id", str): _link(entry) for entry in root.children("links")}
    for network in root.children("networks"):
        if link := links.get(network.text("link")):
            _add_network(link, network)
        else:
            network.skip(f"there is no link {network.text('link')!r}")
    servers = tuple(_dns_servers(root))
    # OpenStack's DHCP server announces the same DNS servers.
    add_global_dns([link for link in links.values() if link.addresses], servers, ())
    _name_virtual_links(links)
    root.finish()
    return tuple(links.values())


def _link(entry: Entry) -> Link:
    """Read a link. All types but `bond` and `vlan` only say how the host attaches the port."""
    kind = entry.text("type")
    link = Link(entry.text("id"), kind=kind if kind in ("bond", "vlan") else "")
    for key in ("ethernet_mac_address", "vlan_mac_address"):
        if entry.text(key):
            link.mac = entry.require(key, mac_address)
    link.options |= entry.options({"mtu": ("Link.MTUBytes", link_values.mtu)})
    entry.accept("vif_id")
    if entry.text("name") != link.name and link.kind:
        entry.ignore("name", "the interface is named after its ID")
    if link.kind == "vlan":
        link.members = (entry.require("vlan_link", str),)
        link.device_options["VLAN.Id"] = entry.require("vlan_id", link_values.vlan_id)
    elif link.kind == "bond":
        link.members = entry.words("bond_links", str)
        link_parameters.read(link, entry)
    return link


def _add_network(link: Link, network: Entry) -> None:
    kind = network.text("type")
    if kind not in (*_STATIC, *_DHCP6, "ipv4_dhcp", "ipv6_slaac"):
        network.skip(f"the type {kind!r} is not supported")
        return
    network.accept("id", "network_id")
    link.dhcp4 |= kind == "ipv4_dhcp"
    link.dhcp6 |= kind in _DHCP6
    if kind in (*_DHCP6, "ipv6_slaac"):
        link.accept_ra = True
    elif kind in ("ipv6", "static6") and link.accept_ra is None:
        link.accept_ra = False
    mask = network.text("netmask")
    if kind in _STATIC or network.text("ip_address"):
        link.addresses += (network.require("ip_address", lambda text: address(text, mask)),)
    if network.text("gateway"):
        link.routes += (route("default", network.require("gateway", plain_address)),)
    for entry in network.children("routes"):
        link.add_dns(_dns_servers(entry))
        if found := read_route(entry):
            link.routes += (found,)
    link.add_dns(_dns_servers(network))


def _dns_servers(owner: Entry) -> Iterator[str]:
    for service in owner.children("services"):
        if service.text("type") == "dns":
            yield from service.words("address", plain_address)
        else:
            service.skip(f"the type {service.text('type')!r} is not supported")


def _name_virtual_links(links: dict[str, Link]) -> None:
    """Rename the bonds and VLANs whose ID, often a UUID, is not a valid interface name."""
    taken = set(links)
    for link in links.values():
        try:
            link_values.interface_name(link.name)
        except ValueError:
            if link.kind:
                link.name = _free_name(link, taken)
                taken.add(link.name)
    for link in links.values():
        link.members = tuple(links[name].name if name in links else name for name in link.members)


def _free_name(link: Link, taken: set[str]) -> str:
    """Return the first free one of bond0, bond1, …, or of vlan7, vlan8, … for the VLAN ID 7."""
    first = int(link.device_options.get("VLAN.Id", 0))
    names = (f"{link.kind}{first + index}" for index in range(len(taken) + 1))
    return next(name for name in names if name not in taken)

"""Parses version 2 of cloud-init's network config, which is netplan's format.

A `Table` maps each netplan key to a systemd setting, written as `Section.Key`, and to the function
that checks and converts its value.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from services.config.sources import link_parameters, link_values
from services.config.sources.link_values import (
    Entry,
    Table,
    boolean,
    glob,
    mac_address,
    metric,
    mtu,
    number,
    one_of,
    routing_table,
)
from services.config.sources.links import Link, Options, Route, address, plain_address, route


def _use_domains(text: str) -> str:
    return text if text == "route" else boolean(text)


def _negated(text: str) -> str:
    return "no" if boolean(text) == "yes" else "yes"


_KINDS = {
    "ethernets": "",
    "bonds": "bond",
    "bridges": "bridge",
    "vlans": "vlan",
    "dummy-devices": "dummy",
}
_COMMON: Table = {
    "mtu": ("Link.MTUBytes", mtu),
    "optional": ("Link.RequiredForOnline", _negated),
    "ipv6-mtu": ("Network.IPv6MTUBytes", number(1280, 65535)),
    "ipv6-privacy": ("Network.IPv6PrivacyExtensions", boolean),
    "ignore-carrier": ("Network.ConfigureWithoutCarrier", boolean),
    "critical": ("Network.KeepConfiguration", boolean),
    "emit-lldp": ("Network.EmitLLDP", boolean),
    "dhcp-identifier": ("DHCPv4.ClientIdentifier", one_of("mac", "duid")),
    "ipv6-address-token": ("IPv6AcceptRA.Token", lambda text: f"static:{plain_address(text)}"),
    "neigh-suppress": ("Bridge.NeighborSuppression", boolean),
    "hairpin": ("Bridge.HairPin", boolean),
    "port-mac-learning": ("Bridge.Learning", boolean),
}
_HARDWARE: Table = {
    "set-name": ("Link.Name", link_values.interface_name),
    "receive-checksum-offload": ("Link.ReceiveChecksumOffload", boolean),
    "transmit-checksum-offload": ("Link.TransmitChecksumOffload", boolean),
    "tcp-segmentation-offload": ("Link.TCPSegmentationOffload", boolean),
    "tcp6-segmentation-offload": ("Link.TCP6SegmentationOffload", boolean),
    "generic-segmentation-offload": ("Link.GenericSegmentationOffload", boolean),
    "generic-receive-offload": ("Link.GenericReceiveOffload", boolean),
    "large-receive-offload": ("Link.LargeReceiveOffload", boolean),
}
_HOSTNAME = link_values.matching(r"[\w.-]{1,253}", "a hostname")
_OVERRIDES: dict[str, Table] = {
    "dhcp4-overrides": {
        "use-dns": ("DHCPv4.UseDNS", boolean),
        "use-ntp": ("DHCPv4.UseNTP", boolean),
        "use-domains": ("DHCPv4.UseDomains", _use_domains),
        "use-hostname": ("DHCPv4.UseHostname", boolean),
        "send-hostname": ("DHCPv4.SendHostname", boolean),
        "hostname": ("DHCPv4.Hostname", _HOSTNAME),
        "use-mtu": ("DHCPv4.UseMTU", boolean),
        "use-routes": ("DHCPv4.UseRoutes", boolean),
        "route-metric": ("DHCPv4.RouteMetric", metric),
    },
    # With IPv6, the MTU and the routes come from router advertisements.
    "dhcp6-overrides": {
        "use-dns": ("DHCPv6.UseDNS", boolean),
        "use-ntp": ("DHCPv6.UseNTP", boolean),
        "use-domains": ("DHCPv6.UseDomains", _use_domains),
        "use-hostname": ("DHCPv6.UseHostname", boolean),
        "send-hostname": ("DHCPv6.SendHostname", boolean),
        "hostname": ("DHCPv6.Hostname", _HOSTNAME),
        "use-mtu": ("IPv6AcceptRA.UseMTU", boolean),
        "use-routes": ("IPv6AcceptRA.UseGateway", boolean),
        "route-metric": ("IPv6AcceptRA.RouteMetric", metric),
    },
    "ra-overrides": {
        "use-dns": ("IPv6AcceptRA.UseDNS", boolean),
        "use-domains": ("IPv6AcceptRA.UseDomains", _use_domains),
        "table": ("IPv6AcceptRA.RouteTable", routing_table),
    },
}
_ADDRESS: Table = {
    "lifetime": ("Address.PreferredLifetime", one_of("forever", "0")),
    "label": ("Address.Label", link_values.matching(r"[\w.:-]{1,15}", "a label")),
}
_ROUTE_TYPES = "unicast anycast blackhole broadcast local multicast prohibit throw unreachable"
_ROUTE: Table = {
    "from": ("Route.PreferredSource", plain_address),
    "on-link": ("Route.GatewayOnLink", boolean),
    "type": ("Route.Type", one_of(*_ROUTE_TYPES.split())),
    "scope": ("Route.Scope", one_of("global", "link", "host")),
    "table": ("Route.Table", routing_table),
    "mtu": ("Route.MTUBytes", mtu),
    "congestion-window": ("Route.InitialCongestionWindow", number(1, 1023)),
    "advertised-receive-window": ("Route.InitialAdvertisedReceiveWindow", number(1, 1023)),
    "advertised-mss": ("Route.TCPAdvertisedMaximumSegmentSize", number(1)),
}
_RULE: Table = {
    "from": ("RoutingPolicyRule.From", address),
    "to": ("RoutingPolicyRule.To", address),
    "table": ("RoutingPolicyRule.Table", routing_table),
    "priority": ("RoutingPolicyRule.Priority", number()),
    "mark": ("RoutingPolicyRule.FirewallMark", number(1)),
    "type-of-service": ("RoutingPolicyRule.TypeOfService", number(0, 255)),
}
_LINK_LOCAL = {(): "no", ("ipv4",): "ipv4", ("ipv6",): "ipv6", ("ipv4", "ipv6"): "yes"}


def read(root: Entry) -> tuple[Link, ...]:
    """Return the links of all device types. Raises ValueError."""
    _check_renderer(root)
    links = []
    for key, kind in _KINDS.items():
        group = root.child(key)
        _check_renderer(group)
        links += [
            _link(name, kind, group.child(name)) for name in group.names() if name != "renderer"
        ]
    return tuple(links)


def _check_renderer(entry: Entry) -> None:
    if entry.text("renderer") != "networkd":
        entry.ignore("renderer", "systemd-networkd configures the network")


def _link(name: str, kind: str, entry: Entry) -> Link:
    _check_renderer(entry)
    dhcp4 = entry.flag("dhcp4")
    link = Link(
        name=name,
        kind=kind,
        dhcp4=bool(dhcp4),
        dhcp6=bool(entry.flag("dhcp6")),
        is_manual=dhcp4 is False,
        accept_ra=entry.flag("accept-ra"),
        options=entry.options(_COMMON),
    )
    if kind:
        _add_virtual(link, entry)
    else:
        _add_physical(link, entry)
    _add_addresses(link, entry)
    _add_behaviour(link, entry)
    for key in ("gateway4", "gateway6"):
        if entry.text(key):
            link.routes += (route("default", entry.require(key, plain_address)),)
    link.routes += tuple(filter(None, map(_route, entry.children("routes"))))
    link.rules = tuple(_rules(entry))
    dns = entry.child("nameservers")
    link.add_dns(dns.words("addresses", plain_address), dns.words("search", link_values.domain))
    return link


def _add_physical(link: Link, entry: Entry) -> None:
    match = entry.child("match")
    # A rule that is ignored would select more interfaces than the config means.
    if unknown := set(match.names()) - {"macaddress", "name", "driver"}:
        raise ValueError(f"{match.at(min(unknown))} is not supported")
    if match.text("macaddress"):
        link.mac = match.require("macaddress", mac_address)
    if match.text("name"):
        link.name_pattern = match.require("name", glob)
    link.driver = " ".join(map(glob, match.words("driver", str)))
    link.options |= entry.options({"macaddress": ("Link.MACAddress", mac_address)})
    link.device_options |= entry.options(_HARDWARE)
    if entry.flag("wakeonlan"):
        link.device_options["Link.WakeOnLan"] = "magic"


def _add_virtual(link: Link, entry: Entry) -> None:
    link.mac = entry.get("macaddress", mac_address)
    if link.kind == "vlan":
        link.members = (entry.require("link", str),)
        link.device_options["VLAN.Id"] = entry.require("id", link_values.vlan_id)
    elif link.kind != "dummy":
        link.members = entry.words("interfaces", str)
        parameters = entry.child("parameters")
        if link.kind == "bridge" and parameters.names():
            link.device_options["Bridge.STP"] = "yes"  # netplan's default if there are parameters
        link_parameters.read(link, parameters)


def _add_addresses(link: Link, entry: Entry) -> None:
    """Add the static addresses. An address with options is a mapping with one key."""
    items = entry.raw("addresses") or []
    for item in items if isinstance(items, list) else [items]:
        options_by_address = item if isinstance(item, dict) else {str(item): None}
        for text, value in options_by_address.items():
            try:
                found = address(text)
            except ValueError as error:
                raise ValueError(f"{entry.at('addresses')}: {error}") from error
            link.addresses += (found,)
            if options := entry.adopt(value, entry.at(f"addresses.{found}")).options(_ADDRESS):
                link.address_options[found] = options


def _add_behaviour(link: Link, entry: Entry) -> None:
    for key, table in _OVERRIDES.items():
        link.options |= entry.child(key).options(table)
    if entry.raw("link-local") is not None:
        families = sorted(set(entry.words("link-local", one_of("ipv4", "ipv6"))))
        link.options["Network.LinkLocalAddressing"] = _LINK_LOCAL[tuple(families)]
    if mode := entry.get("activation-mode", one_of("manual", "off")):
        link.options["Link.ActivationPolicy"] = "manual" if mode == "manual" else "always-down"
        link.options["Link.RequiredForOnline"] = "no"
    if generation := entry.get("ipv6-address-generation", one_of("eui64", "stable-privacy")):
        link.options["Network.IPv6LinkLocalAddressGenerationMode"] = generation
        link.options["IPv6AcceptRA.Token"] = "eui64" if generation == "eui64" else "prefixstable"


def _route(entry: Entry) -> Route | None:
    options = entry.options(_ROUTE)
    try:
        found = route(entry.text("to"), entry.text("via"), entry.get("metric", metric))
    except ValueError as error:
        entry.skip(str(error))
        return None
    # The kernel rejects these combinations, and networkd would then give up the whole interface.
    if found.gateway and options.get("Route.Type", "unicast") != "unicast":
        entry.ignore("via", f"a route of the type {options['Route.Type']} has no gateway")
        found = replace(found, gateway="")
    if found.gateway:
        scope = options.pop("Route.Scope", "global")
        if scope != "global":
            entry.ignore("scope", "a route with a gateway has the scope global")
    source = options.get("Route.PreferredSource")
    if source and (":" in source) != (":" in found.target):
        entry.ignore("from", "it is not in the address family of the destination")
        del options["Route.PreferredSource"]
    return replace(found, options=options)


def _rules(entry: Entry) -> Iterator[Options]:
    """Yield the routing policy rules. A partly understood rule would match other packets."""
    for rule in entry.children("routing-policy"):
        options = rule.options(_RULE)
        if options and len(options) == len(rule.names()):
            yield options
        else:
            rule.skip("not all of its settings are valid")

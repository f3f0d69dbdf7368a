"""Parses NetworkManager's connection profiles; see nm-settings-keyfile(5).

A note names each key that is not translated, but never its value, which may be a password.

Each file becomes a `Link`, which is later written as files for systemd-networkd. For example, a
file with `type=ethernet`, `interface-name=ens3`, `method=manual` and
`address1=192.0.2.5/24,192.0.2.1` becomes the link ens3, with that address and a default route
through 192.0.2.1. A file that cannot be translated has no effect, and its note says why.

A section of a file is read through an `Entry`, which remembers the keys that were read. At the end,
`finish` adds a note for each key that nothing has read. `accept` marks keys as read without using
them, and `ignore` names a key in a note at once.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import count

from services.config.sources import link_parameters, link_values
from services.config.sources.link_values import Entry, interface_name, mac_address
from services.config.sources.links import Link, address, plain_address, route

_KINDS = ("ethernet", "bond", "bridge", "vlan", "dummy")
_ALIASES = {"802-3-ethernet": "ethernet"}
_ANY_ETHERNET = "e*"
_PRIORITY = link_values.matching(r"-?\d{1,3}", "a priority")
_METHODS = {
    "ipv4": link_values.one_of("auto", "manual", "disabled"),
    "ipv6": link_values.one_of("auto", "dhcp", "manual", "link-local", "ignore", "disabled"),
}
_ETHERNET: link_values.Table = {
    "mtu": ("Link.MTUBytes", link_values.mtu),
    "cloned-mac-address": ("Link.MACAddress", mac_address),
}
_METRICS = {"ethernet": 100, "bond": 300, "vlan": 400, "bridge": 425, "dummy": 550}
"""NetworkManager's default metrics of routes, which decide between several uplinks."""
_MAIN_TABLE = ("", "0", "254")
"""The values of `route-table` that mean the main routing table."""
_LEARNED_ROUTES = {
    "DHCPv4": ("DHCPv4.UseGateway", "DHCPv4.UseRoutes"),
    "IPv6AcceptRA": ("IPv6AcceptRA.UseGateway", "IPv6AcceptRA.UseRoutePrefix"),
}
"""networkd's switches for the routes that a link learns from DHCP or router advertisements."""
_DHCP4: link_values.Table = {
    "dhcp-hostname": ("DHCPv4.Hostname", link_values.domain),
    "dhcp-send-hostname": ("DHCPv4.SendHostname", link_values.boolean),
    "dhcp-client-id": ("DHCPv4.ClientIdentifier", link_values.one_of("mac", "duid")),
}


@dataclass(frozen=True, slots=True)
class _ConnectionProfile:
    """A parsed key file.

    Attributes:
        names: its ID and UUID. Other profiles refer to it by these, or by the link's name.
        controller: the bond or bridge that it is a member of, or "".
        priority: of several profiles for one interface, the one with the highest priority is used.
    """

    link: Link
    names: tuple[str, ...]
    controller: str
    priority: int
    notes: list[str]


def read(texts: Mapping[str, str]) -> tuple[list[Link], dict[str, list[str]]]:
    """Return the links of the key files, which are given by path, and the notes on each file."""
    notes: dict[str, list[str]] = {path: [] for path in texts}
    profiles = []
    # As in NetworkManager, the routes of the first Ethernet profile get the metric 100, those of
    # the second 101, and so on. With equal metrics, IPv6 would spread the traffic over both
    # uplinks.
    metrics = {kind: count(first) for kind, first in _METRICS.items()}
    for path, text in texts.items():
        try:
            profiles.append(_profile(text, metrics, notes[path]))
        except ValueError as error:
            notes[path] = [f"it has no effect: {error}"]
    chosen: dict[str, _ConnectionProfile] = {}
    for profile in sorted(profiles, key=lambda profile: -profile.priority):
        if chosen.setdefault(profile.link.name, profile) is not profile:
            profile.notes.append("it has no effect: another profile is for the same interface")
    return _connected(list(chosen.values())), notes


def _connected(profiles: list[_ConnectionProfile]) -> list[Link]:
    """Resolve the references to bonds, bridges and the parents of VLANs."""
    by_name = {name: profile.link for profile in profiles for name in profile.names}
    by_name |= {profile.link.name: profile.link for profile in profiles}
    links = []
    for profile in profiles:
        link = profile.link
        if link.kind == "vlan":
            (parent,) = link.members
            if parent not in by_name:
                try:  # An interface without a profile uses DHCP.
                    by_name[parent] = Link(interface_name(parent), dhcp4=True)
                except ValueError:
                    profile.notes.append("it has no effect: vlan.parent names no profile")
                    continue
                links.append(by_name[parent])
            link.members = (by_name[parent].name,)
        if not profile.controller or _join_controller(profile, by_name):
            links.append(link)
    return links


def _join_controller(profile: _ConnectionProfile, by_name: Mapping[str, Link]) -> bool:
    """Make a link a member of its bond or bridge. Return False if there is no such link."""
    controller = by_name.get(profile.controller)
    if controller is None or controller.kind not in ("bond", "bridge"):
        profile.notes.append("it has no effect: its controller is no valid bond or bridge")
        return False
    controller.members += (profile.link.name,)
    return True


def _sections(text: str) -> dict[str, dict[str, str]]:
    """Parse GLib's key file format, with spaces between the items of lists. Raises ValueError."""
    sections: dict[str, dict[str, str]] = {}
    section = None
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        key, equals, value = line.partition("=")
        if not line or line.startswith("#"):
            continue
        if line.startswith("[") and line.endswith("]"):
            section = sections.setdefault(_ALIASES.get(line[1:-1], line[1:-1]), {})
        elif equals and section is not None:
            section[key.strip()] = value.replace(";", " ").strip()
        else:
            raise ValueError(f"its line {number} is neither a section nor a setting in one")
    return sections


def _profile(
    text: str, metrics: Mapping[str, Iterator[int]], notes: list[str]
) -> _ConnectionProfile:
    root = Entry(_sections(text), "", notes)
    sections = {name: root.child(name) for name in (*_KINDS, *_METHODS, "connection")}
    for name in root.names():
        if name not in sections:
            root.child(name)  # so that `finish` names each of its keys
    connection = sections["connection"]
    kind = connection.require("type", lambda name: _ALIASES.get(name, name))
    if kind not in _KINDS:
        raise ValueError(f"only the types {', '.join(_KINDS)} are translated, and not {kind}")
    if connection.flag("autoconnect") is False:
        raise ValueError("autoconnect is off, and there is no nmcli to activate it")
    if root.raw("match"):
        raise ValueError("[match] is not translated: use interface-name or mac-address")
    if kind == "ethernet":
        link = _physical(connection, sections[kind])
    else:
        link = _virtual(kind, connection, sections[kind])
    link.is_manual = True
    link.options |= sections["ethernet"].options(_ETHERNET)
    controller = connection.text("controller", "master")
    if not controller:
        default_metric = str(next(metrics[kind]))
        _add_ipv4(link, sections["ipv4"], default_metric)
        _add_ipv6(link, sections["ipv6"], default_metric)
    connection.accept(
        "timestamp", "slave-type", "port-type", "autoconnect-slaves", "autoconnect-ports"
    )
    names = (connection.text("id"), connection.text("uuid"))
    priority = int(connection.get("autoconnect-priority", _PRIORITY) or 0)
    root.finish()
    return _ConnectionProfile(link, names, controller, priority, notes)


def _physical(connection: Entry, ethernet: Entry) -> Link:
    """Return an Ethernet link, selected by its name, by its MAC address, or else by `e*`."""
    mac = ethernet.text("mac-address") and ethernet.require("mac-address", mac_address)
    if connection.text("interface-name"):
        return Link(connection.require("interface-name", interface_name), mac)
    if mac:
        return Link(mac.replace(":", ""), mac)
    connection.note("it applies to every Ethernet interface: set interface-name or mac-address")
    # The name sorts this file after those for specific interfaces. "Kind=!*" excludes virtual
    # links.
    return Link("zz-any", name_pattern=_ANY_ETHERNET, options={"Match.Kind": "!*"})


def _virtual(kind: str, connection: Entry, settings: Entry) -> Link:
    if kind == "vlan":
        parent = settings.require("parent", str)
        number = settings.require("id", link_values.vlan_id)
        name = interface_name(connection.text("interface-name") or f"{parent}.{number}")
        if settings.text("flags") != "1":
            settings.ignore("flags", "only the default is supported")
        return Link(name, kind=kind, members=(parent,), device_options={"VLAN.Id": number})
    link = Link(connection.require("interface-name", interface_name), kind=kind)
    if kind == "bridge":
        link.device_options["Bridge.STP"] = "yes"  # NetworkManager's default
        link.mac = settings.get("mac-address", mac_address)
    # For a bond with `primary=eth0`, `link_parameters.read` warns unless eth0 is a member. But the
    # members are not known yet: each has a key file of its own, and `_connected` adds them later.
    # So eth0 is treated as a member during that call.
    link.members = (settings.text("primary"), settings.text("active_slave"))
    link_parameters.read(link, settings)
    link.members = ()
    return link


def _method(settings: Entry) -> str:
    return (
        settings.require("method", _METHODS[settings.path]) if settings.text("method") else "auto"
    )


def _add_ipv4(link: Link, settings: Entry, default_metric: str) -> None:
    method = _method(settings)
    link.dhcp4 = method == "auto"
    link.options |= settings.options(_DHCP4)
    if link.dhcp4:  # as NetworkManager, so that the DHCP server's reservations still apply
        link.options.setdefault("DHCPv4.ClientIdentifier", "mac")
    if settings.flag("ignore-auto-dns"):
        link.options |= {"DHCPv4.UseDNS": "no", "DHCPv4.UseDomains": "no"}
    if settings.flag("ignore-auto-routes"):
        link.options["DHCPv4.UseRoutes"] = "no"
    if method != "disabled":
        _add_addressing(link, settings, default_metric, automatic="DHCPv4", prefix_length="24")


def _add_ipv6(link: Link, settings: Entry, default_metric: str) -> None:
    method = _method(settings)
    link.dhcp6 = method == "dhcp"
    if link.dhcp6:
        link.options["DHCPv6.WithoutRA"] = "solicit"
    if method not in ("auto", "ignore"):
        link.accept_ra = False
    elif not link.has_addresses:
        # The link has no IPv4 address, so router advertisements are how it gets an address.
        link.accept_ra = True
    if settings.flag("ignore-auto-dns"):
        link.options |= {"DHCPv6.UseDNS": "no", "IPv6AcceptRA.UseDNS": "no"}
    modes = link_values.one_of(
        "eui64", "stable-privacy", "default-or-eui64", "default", numbered=True
    )
    if settings.get("addr-gen-mode", modes) in ("stable-privacy", "default"):
        link.options["IPv6AcceptRA.Token"] = "prefixstable"
    if method == "disabled":
        link.options["Network.LinkLocalAddressing"] = "no"
    else:
        _add_addressing(
            link, settings, default_metric, automatic="IPv6AcceptRA", prefix_length="64"
        )


def _add_addressing(
    link: Link, settings: Entry, default_metric: str, *, automatic: str, prefix_length: str
) -> None:
    """Add the addresses, routes and DNS settings of an [ipv4] or [ipv6] section.

    `automatic` is networkd's section for the routes that the link learns: DHCPv4 or IPv6AcceptRA.
    `prefix_length` is used for an address that has none.
    """
    metric = settings.get("route-metric", link_values.metric) or default_metric
    link.options[f"{automatic}.RouteMetric"] = metric
    gateway = settings.text("gateway")
    addresses = []
    for key in _numbered(settings, "address(?:es)?"):
        # In `address1=192.0.2.5/24,192.0.2.1`, the second word is the gateway.
        host, *others = settings.words(key, str)
        addresses.append(address(host, prefix_length))
        if len(others) > 1 or any("/" in other for other in others):
            raise ValueError(f"{settings.at(key)} is not of the form ADDRESS/PREFIX[,GATEWAY]")
        gateway = gateway or "".join(others)
    if not addresses and _method(settings) == "manual":
        raise ValueError(f"{settings.at('method')} is manual, but there is no address")
    link.addresses += tuple(addresses)
    if settings.text("route-table") in _MAIN_TABLE:
        _add_routes(link, settings, gateway, metric, automatic=automatic)
    else:
        # The profile wants its routes in a separate table, which is not translated. In the main
        # table, those routes would take the traffic of other interfaces, so they are left out.
        settings.note(f"the routes of [{settings.path}] are left out: route-table is not supported")
        settings.accept("never-default", *_numbered(settings, r"routes?\d*(?:_options)?"))
        link.options |= dict.fromkeys(_LEARNED_ROUTES[automatic], "no")
    link.add_dns(
        settings.words("dns", plain_address), settings.words("dns-search", link_values.domain)
    )
    # `may-fail=false` means that the link is online only once it has an address of this family.
    # `settings.path` is ipv4 or ipv6. If the option is set already, the other section has set it.
    if settings.flag("may-fail") is False:
        option = "Link.RequiredFamilyForOnline"
        link.options[option] = "both" if option in link.options else settings.path


def _add_routes(link: Link, settings: Entry, gateway: str, metric: str, *, automatic: str) -> None:
    if settings.flag("never-default"):
        link.options[f"{automatic}.UseGateway"] = "no"
    elif gateway:
        default = route("default", gateway, metric)
        if default.gateway:  # It is empty for the gateways 0.0.0.0 and ::, which mean none.
            link.routes += (default,)
    for key in _numbered(settings, "routes?"):
        # An option may put the route into another table. Without its options, the route could do
        # harm, so the whole route is skipped.
        if settings.text(f"{key}_options"):
            settings.ignore(key, f"{key}_options is not supported")
            continue
        # In `route1=10.0.0.0/8,192.0.2.1,50`, the gateway and the metric are optional.
        target, via, own_metric, *_ = (*re.split(", *| +", settings.text(key)), "", "")
        link.routes += (
            route(target, via, link_values.metric(own_metric) if own_metric else metric),
        )


def _numbered(settings: Entry, pattern: str) -> list[str]:
    """Return the keys such as address1 and address2 that have a value, in numerical order."""
    keys = (key for key in settings.names() if re.fullmatch(rf"{pattern}\d*", key))
    in_order = sorted(keys, key=lambda key: (len(key), key))
    return [key for key in in_order if settings.words(key, str)]

"""Renders a platform's network configuration as systemd-networkd files.

The files last until the next reboot. networkd uses the first file that matches an interface, in the
order of their names. So these files begin with `zy-`: they sort after the user's files, and before
the image's zz-default.network. That default handles every interface that needs only DHCP or router
advertisements, so such an interface usually gets no file.

For example, eth0 and eth1 in the bond bond0 give zy-bond0.netdev, zy-bond0.network, and a .network
file with `Bond=bond0` for each member.

A *link* is a physical or a virtual interface. Its `kind` is "" if it is physical, and otherwise a
word such as `bond`. Its `options` go into its .network file. Its `device_options` go into the
.netdev file of a virtual link, or into the .link file of a physical one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from services.config.desired import File
from services.config.sources.link_values import glob, interface_name
from services.config.sources.links import MAX_NAME_LENGTH, Link, Options, Route

DIRECTORY = "/run/systemd/network"
CONTAINER_PREFIXES = ("veth", "cni", "docker", "podman", "br-", "flannel", "cali", "tunl", "vxlan")
"""The interface names that the image's yy-container.network leaves unmanaged.

If a config has a link with such a name, its files begin with `yx-`, so that they sort first.
"""

_MEMBERSHIP = {"vlan": "VLAN", "bond": "Bond", "bridge": "Bridge"}
_DHCP = {(True, True): "yes", (True, False): "ipv4", (False, True): "ipv6", (False, False): "no"}
_DEFAULT_NAMING = {
    "Link.NamePolicy": "keep kernel database onboard slot path",
    "Link.AlternativeNamesPolicy": "database onboard slot path mac",
}
"""The naming of 99-default.link, which no longer applies to an interface with a .link file."""

Settings = list[tuple[str, str]]
"""Pairs of `Section.Key` and a value. A key may be repeated."""


def files(links: Sequence[Link], notes: list[str]) -> tuple[File, ...]:
    """Return the files of the links for which the default configuration is not sufficient.

    Raises:
        ValueError: a link has an invalid name, or is a member of several bonds or bridges.
    """
    result: list[File] = []
    configures_no_address = not any(link.has_addresses or link.is_manual for link in links)
    # These links may match several interfaces: by a pattern, a driver, or a list of MAC addresses.
    # Suppose that one of them matches `en*`, and that ens3 needs only DHCP. Without a file of its
    # own, ens3 would get the file for `en*`, and not the default. So it gets a file after all.
    with_patterns = [link for link in links if link.name_pattern or link.driver or " " in link.mac]
    for link in links:
        upper_devices = [upper for upper in links if link.name in upper.members]
        if sum(upper.kind != "vlan" for upper in upper_devices) > 1:
            raise ValueError(f"{link.name!r} is a member of more than one bond or bridge")
        name = re.sub(r"[^\w.-]", "_", link.name, flags=re.ASCII)[:64]
        is_container_name = (link.name_pattern or link.name).startswith(CONTAINER_PREFIXES)
        path = f"{DIRECTORY}/{'yx' if is_container_name else 'zy'}-{name}"
        if link.kind:
            result += _virtual_device_files(link, path)
        else:
            result += _physical_device_files(link, name, notes)
        # If the config gives no link an address, each physical interface uses DHCP, unless a bond,
        # a bridge or a VLAN is built on it.
        uses_dhcp = link.dhcp4 or (configures_no_address and not upper_devices and not link.kind)
        other_may_match = any(other is not link for other in with_patterns)
        if upper_devices or not uses_dhcp or other_may_match or _has_settings(link):
            groups = _network(_with_bond_mtu(link, links), upper_devices, notes, dhcp4=uses_dhcp)
            result.append(File(f"{path}.network", _text(*groups)))
    return tuple(result)


def _virtual_device_files(link: Link, path: str) -> Iterator[File]:
    yield File(f"{path}.netdev", _text(_netdev(link)))
    if link.inherits_mac and not link.mac:  # Otherwise udev would generate an address.
        keep = [("Match.OriginalName", _device_name(link)), ("Link.MACAddressPolicy", "none")]
        yield File(f"{path}.link", _text(keep))


def _physical_device_files(link: Link, name: str, notes: list[str]) -> Iterator[File]:
    # A .link file for udev has to select a physical interface by its hardware, not by its name.
    is_matched_by_hardware = (link.mac or link.driver) and not link.name_pattern
    if link.device_options and is_matched_by_hardware:
        yield File(f"{DIRECTORY}/90-platform-{name}.link", _text(_hardware(link)))
    elif ignored := _hardware_changes(link):
        notes.append(
            f"{link.name}: {ignored} ignored: match the interface by macaddress or driver only"
        )


def _with_bond_mtu(link: Link, links: Sequence[Link]) -> Link:
    """Give a bond without an MTU the lowest MTU of its members.

    Otherwise the bond would reset its members to 1500.
    """
    mtus = [item.options.get("Link.MTUBytes") for item in links if item.name in link.members]
    if link.kind != "bond" or not any(mtus):
        return link
    return replace(link, options={"Link.MTUBytes": min(filter(None, mtus), key=int)} | link.options)


def _has_settings(link: Link) -> bool:
    """Return whether the link needs anything that the image's default does not provide."""
    static = link.addresses or link.routes or link.rules or link.nameservers or link.domains
    return bool(link.kind or static or link.options or link.accept_ra is False)


def _hardware_changes(link: Link) -> str:
    """Name the settings that udev would have to apply to a physical interface, or return "".

    The result is the start of a sentence, such as "set-name is". Renaming an interface to the name
    that it has is no change.
    """
    options = dict(link.device_options)
    if options.get("Link.Name") == (link.name_pattern or link.name):
        del options["Link.Name"]
    names = ["set-name" if key == "Link.Name" else key.partition(".")[2] for key in options]
    return f"{', '.join(names)} {'is' if len(names) == 1 else 'are'}" if names else ""


def _device_name(link: Link) -> str:
    return interface_name(link.name[:MAX_NAME_LENGTH])


def _match(link: Link) -> Settings:
    if link.kind:
        return [("Match.Name", _device_name(link))]
    # Virtual links inherit an interface's MAC address, but not its permanent MAC address.
    rules = {
        "Match.PermanentMACAddress": link.mac,
        "Match.Name": link.name_pattern,
        "Match.Driver": link.driver,
    }
    given = [(key, value) for key, value in rules.items() if value]
    return given or [("Match.Name", glob(link.name))]


def _hardware(link: Link) -> Settings:
    naming = {} if "Link.Name" in link.device_options else _DEFAULT_NAMING
    return [*_match(link), *naming.items(), *link.device_options.items()]


def _netdev(link: Link) -> Settings:
    options = {"NetDev.Name": _device_name(link), "NetDev.Kind": link.kind}
    if link.mac or link.inherits_mac:
        options["NetDev.MACAddress"] = link.mac or "none"
    if link.kind == "bond" and "Bond.ARPIntervalSec" not in link.device_options:
        # Without link monitoring, a bond never fails over from a dead interface.
        options["Bond.MIIMonitorSec"] = "100ms"
    return list((options | link.device_options).items())


def _network(
    link: Link, upper_devices: Sequence[Link], notes: list[str], *, dhcp4: bool
) -> Iterator[Settings]:
    """Yield the settings of a .network file, in groups for `_text`.

    The first group has the link's main settings. Each route, each rule and each address with
    options needs a section of its own, and so is a further group.
    """
    options = {key: value for key, value in link.options.items() if key.startswith("Link.")}
    master = next((upper for upper in upper_devices if upper.kind != "vlan"), None)
    if master and master.kind == "bond" and link.has_addresses:
        notes.append(f"{link.name}: its addresses are ignored: it is a member of {master.name}")
        # Keep only what selects the interface. Its [Link] settings are in `options` already.
        link = Link(link.name, link.mac, link.name_pattern, link.driver, link.kind)
        dhcp4 = False
    _add_address_options(options, link, dhcp4=dhcp4)
    if link.kind == "bridge":  # a bridge for guests has no carrier until one is attached
        options["Network.ConfigureWithoutCarrier"] = "yes"
    options |= link.options
    if master:
        options |= master.member_options.get(link.name, {})
    link_section_first = sorted(options.items(), key=lambda item: not item[0].startswith("Link."))
    yield [
        *_match(link),
        *link_section_first,
        *((f"Network.{_MEMBERSHIP[upper.kind]}", _device_name(upper)) for upper in upper_devices),
        *(("Network.Address", item) for item in link.addresses if item not in link.address_options),
        *(("Network.DNS", item) for item in link.nameservers),
        *([("Network.Domains", " ".join(link.domains))] if link.domains else ()),
    ]
    for item, settings in link.address_options.items():
        yield [("Address.Address", item), *settings.items()]
    yield from (list(_route(route).items()) for route in link.routes)
    yield from (list(rule.items()) for rule in link.rules)


def _add_address_options(options: dict[str, str], link: Link, *, dhcp4: bool) -> None:
    """Add the settings for DHCP and router advertisements, or for a link without addresses."""
    options["Network.DHCP"] = _DHCP[dhcp4, link.dhcp6]
    if (accept_ra := _accepts_ra(link)) is not None:
        options["Network.IPv6AcceptRA"] = "yes" if accept_ra else "no"
    if dhcp4:  # as in zz-default.network
        options["Network.KeepConfiguration"] = "dynamic-on-stop"
        options["DHCPv4.UseDomains"] = "yes"
        options["DHCPv4.UseMTU"] = "no" if "Link.MTUBytes" in options else "yes"
    elif not link.has_addresses:
        options.setdefault("Link.RequiredForOnline", "no")


def _accepts_ra(link: Link) -> bool | None:
    """Return whether to accept router advertisements, or None for networkd's default.

    If the config does not say, they are refused only on a link that has no use for them: one with a
    static IPv6 address, an IPv6 default route, and no DHCPv6.
    """
    if link.accept_ra is not None:
        return link.accept_ra
    has_address = any(":" in item for item in link.addresses)
    has_router = any(route.target == "::/0" for route in link.routes)
    return False if has_address and has_router and not link.dhcp6 else None


def _route(route: Route) -> Options:
    options = {"Route.Destination": route.target}
    if route.gateway:
        # On some clouds, the gateway is outside the machine's subnet.
        options |= {"Route.Gateway": route.gateway, "Route.GatewayOnLink": "yes"}
    elif ":" not in route.target and route.options.get("Route.Type", "unicast") == "unicast":
        options["Route.Scope"] = "link"
    if route.metric:
        options["Route.Metric"] = route.metric
    options |= route.options
    if not route.gateway:  # the kernel rejects the flag without a gateway
        options.pop("Route.GatewayOnLink", None)
    return options


def _text(*groups: Iterable[tuple[str, str]]) -> bytes:
    """Render groups of settings. Each group has sections of its own."""
    blocks = []
    for group in groups:
        sections: dict[str, list[str]] = {}
        for name, value in group:
            section, _, key = name.partition(".")
            sections.setdefault(section, [f"[{section}]\n"]).append(f"{key}={value}\n")
        blocks += ["".join(lines) for lines in sections.values()]
    return "\n".join(blocks).encode()

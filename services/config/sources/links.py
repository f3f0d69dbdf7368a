"""The model of a network configuration, which every parser produces and `networkd` renders."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase

DEFAULT_DESTINATIONS = ("0.0.0.0/0", "::/0")
MAX_NAME_LENGTH = 15
"""Linux's limit for the name of a network interface."""

_ETH_NAME = re.compile(r"eth\d+")

Options = Mapping[str, str]
"""Settings of a systemd file, by `Section.Key`."""


@dataclass(frozen=True, slots=True)
class Route:
    """A static route to the network `target`. Without a gateway, the target is on the link."""

    target: str
    gateway: str = ""
    metric: str = ""
    options: Options = field(default_factory=dict)


@dataclass(slots=True)
class Link:
    """A physical or virtual network interface. Other links refer to it by `name`.

    A physical interface is selected by `mac`, `name_pattern` and `driver`, all of which must match.
    If there are none, it is selected by `name`.
    """

    name: str
    mac: str = ""
    """For a physical interface, the MAC addresses that select it, separated by spaces.

    For a virtual link, the address to give it.
    """
    name_pattern: str = ""
    driver: str = ""
    kind: str = ""
    """`vlan`, `bond`, `bridge` or `dummy`, or empty for a physical interface."""
    members: tuple[str, ...] = ()
    """The names of the underlying links."""
    dhcp4: bool = False
    dhcp6: bool = False
    is_manual: bool = False
    """Whether the config is explicit about the link's addressing, even if it gives no address.

    If no link of a config has an address or this flag, the interfaces fall back to DHCP.
    """
    accept_ra: bool | None = None
    """Whether to accept IPv6 router advertisements, if the config says so."""
    addresses: tuple[str, ...] = ()
    """Static addresses in CIDR notation."""
    routes: tuple[Route, ...] = ()
    nameservers: tuple[str, ...] = ()
    domains: tuple[str, ...] = ()
    options: dict[str, str] = field(default_factory=dict)
    """Further settings of the .network file."""
    device_options: dict[str, str] = field(default_factory=dict)
    """Settings of the .netdev file of a virtual link, or of the .link file of a physical one."""
    address_options: dict[str, Options] = field(default_factory=dict)
    """The settings of those addresses that have any."""
    member_options: dict[str, dict[str, str]] = field(default_factory=dict)
    """Settings for the .network files of the members, such as the cost of a bridge's port."""
    rules: tuple[Options, ...] = ()
    """Routing policy rules."""
    inherits_mac: bool = False
    """A bond or bridge without a `mac` takes that of a member, as under NetworkManager."""

    @property
    def has_addresses(self) -> bool:
        """Whether the link is configured to get an address, static or dynamic."""
        return bool(self.addresses or self.dhcp4 or self.dhcp6 or self.accept_ra)

    def add_dns(self, servers: Iterable[str], domains: Iterable[str] = ()) -> None:
        """Append DNS servers and search domains, without duplicates."""
        self.nameservers = tuple(dict.fromkeys((*self.nameservers, *servers)))
        self.domains = tuple(dict.fromkeys((*self.domains, *domains)))


def address(text: str, mask: str = "") -> str:
    """Return an address in CIDR notation. `mask` is an optional prefix length or netmask.

    Raises:
        ValueError: the address or mask is invalid.
    """
    host, _, length = text.strip().partition("/")
    ip = ipaddress.ip_address(host)
    length = length or mask.strip() or str(ip.max_prefixlen)
    if "%" in host:
        raise ValueError(f"{host!r} is not a plain IP address")
    if not length.isdecimal():
        # A netmask such as 255.255.255.0 must be ones followed by zeros, in the address's family.
        bits = f"{ipaddress.ip_address(length):b}"
        if "01" in bits or len(bits) != ip.max_prefixlen:
            raise ValueError(f"{length!r} is not a netmask for {ip}")
        length = str(bits.count("1"))
    return str(ipaddress.ip_interface(f"{ip}/{length}"))


def plain_address(text: str) -> str:
    """Return an IP address without its prefix length, if it has one. Raises ValueError."""
    return address(text).partition("/")[0]


def route(target: str, gateway: str = "", metric: str = "", *, mask: str = "") -> Route:
    """Return a route. The gateways 0.0.0.0 and :: mean that the route has no gateway.

    The target "default" or "0/0" becomes ::/0 with an IPv6 gateway, and otherwise 0.0.0.0/0. An
    IPv4 network may have an IPv6 gateway, but not the other way round.

    Raises:
        ValueError: an address is invalid.
    """
    via = ipaddress.ip_address(plain_address(gateway)) if gateway else None
    if target in ("default", "0/0"):
        all_ipv4, all_ipv6 = DEFAULT_DESTINATIONS
        target = all_ipv6 if via is not None and via.version == 6 else all_ipv4
        mask = ""
    elif target in ("0.0.0.0", "::"):
        mask = mask or "0"
    network = ipaddress.ip_network(address(target, mask), strict=False)
    if via is None or via.is_unspecified:
        return Route(str(network), "", metric)
    if network.version > via.version:
        raise ValueError(f"the IPv6 network {network} cannot be reached through {via}")
    return Route(str(network), str(via), metric)


def add_global_dns(links: Sequence[Link], servers: Sequence[str], domains: Sequence[str]) -> None:
    """Give DNS settings to the links with static addresses, or else to those that use DHCP."""
    static = [link for link in links if link.addresses]
    for link in static or [link for link in links if link.has_addresses]:
        link.add_dns(servers, domains)


def with_members(links: Sequence[Link]) -> tuple[Link, ...]:
    """Add a link for each interface that is named only as a member of another link."""
    defined = {link.name for link in links}
    missing = {name: None for link in links for name in link.members if name not in defined}
    return (*links, *map(Link, missing))


def is_positional(name: str) -> bool:
    """Return whether `name` is `ethN`, by which configs mean the machine's Nth interface."""
    return bool(_ETH_NAME.fullmatch(name))


def assign_macs(links: Iterable[Link], macs: Sequence[str]) -> Iterator[Link]:
    """Select by MAC address the interfaces that a config calls `ethN` or `eth*`.

    udev gives the interfaces other names, such as ens3. `macs` are their addresses, in the kernel's
    order, so eth1 gets `macs[1]`, and `eth*` gets them all.

    One case comes before that. Suppose that a config gives eth0 the MAC address 52:54:00:00:00:02,
    and the machine's second interface has that address already. The link then selects that second
    interface, whatever its name in the config.
    """
    for link in links:
        # `name` selects the interface only if the link has neither a pattern nor a driver.
        pattern = link.name_pattern or ("" if link.driver else link.name)
        found = [mac for index, mac in enumerate(macs) if fnmatchcase(f"eth{index}", pattern)]
        own_mac = link.options.get("Link.MACAddress", "")
        if link.kind or link.mac:  # virtual, or already selected by MAC address
            yield link
        elif own_mac in macs and not (link.name_pattern or link.driver):
            yield replace(link, mac=own_mac)
        elif found and pattern.startswith("eth"):
            yield replace(link, mac=" ".join(found), name_pattern="")
        else:
            yield link


def known_addresses(links: Iterable[Link]) -> dict[str, str]:
    """Return the first static address for each address variable, such as `private_ipv4`."""
    result: dict[str, str] = {}
    for link in links:
        for text in link.addresses:
            item = ipaddress.ip_interface(text).ip
            if not (item.is_link_local or item.is_loopback):
                kind = "private" if item.is_private else "public"
                result.setdefault(f"{kind}_ipv{item.version}", str(item))
    return result

"""Network settings of platforms without DHCP, as files of systemd-networkd.

They hold for one boot, and sort behind the owner's own files and before the image's default, which
serves every port that needs nothing but DHCP or router advertisements.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from services.config.desired import File

_PLACE = "/run/systemd/network/zy-"
_COUNTED = re.compile(r"eth(\d+)")
_MEMBERSHIP = {"vlan": "VLAN", "bond": "Bond", "bridge": "Bridge"}
EVERYWHERE = ("0.0.0.0/0", "::/0")


@dataclass(frozen=True, slots=True)
class Route:
    """Where to send what goes to `target`."""

    target: str
    gateway: str
    metric: str = ""


@dataclass(frozen=True, slots=True)
class Link:
    """A network port, or one made of others. `name` is what others of the settings call it."""

    name: str
    mac: str = ""
    """Of a port of the machine. Without one, it is the port with that name."""
    ports: str = ""
    """Names of ports that are meant, with `*`, where that is not `name`."""
    kind: str = ""
    """`vlan`, `bond` or `bridge`; a port of the machine has none."""
    members: tuple[str, ...] = ()
    """Names of the links that it is made of."""
    number: str = ""
    """Of a VLAN."""
    mode: str = ""
    """Of a bond."""
    dhcp4: bool = False
    dhcp6: bool = False
    advertised: bool = True
    """Whether to take addresses and routes of IPv6 that routers advertise."""
    addresses: tuple[str, ...] = ()
    """Each with the length of its prefix."""
    routes: tuple[Route, ...] = ()
    nameservers: tuple[str, ...] = ()
    domains: tuple[str, ...] = ()
    mtu: str = ""

    @property
    def ordinary(self) -> bool:
        """Whether the image's default does all that it wants."""
        return not (self.kind or self.addresses or self.routes or self.nameservers)


def address(text: str, mask: str = "") -> str:
    """An address with the length of its prefix, which may be beside it as a number or a mask.

    Raises:
        ValueError: it is none.
    """
    alone, _, length = text.strip().partition("/")
    length = length or mask.strip()
    if not length.isdecimal():
        bits = int(ipaddress.ip_address(length)) if length else -1
        length = str(bits.bit_count()) if length else str(ipaddress.ip_address(alone).max_prefixlen)
    return str(ipaddress.ip_interface(f"{alone}/{length}"))


def default_route(gateway: str, metric: str = "") -> Route:
    """The way to everywhere else. Raises ValueError."""
    found = ipaddress.ip_address(gateway.strip())
    return Route(EVERYWHERE[found.version == 6], str(found), metric)


def counted(links: Iterable[Link], macs: Sequence[str]) -> Iterator[Link]:
    """`eth0` as the machine's first port, whatever its name is here."""
    for link in links:
        found = _COUNTED.fullmatch(link.name)
        if found and not link.mac and not link.kind and int(found[1]) < len(macs):
            yield replace(link, mac=macs[int(found[1])])
        else:
            yield link


def files(links: Sequence[Link]) -> tuple[File, ...]:
    """What networkd reads; nothing where its default will do."""
    if all(link.ordinary for link in links):
        return ()
    found = []
    for link in links:
        name = re.sub(r"[^\w.-]", "_", link.name)
        if link.kind:
            found.append(File(f"{_PLACE}{name}.netdev", _device(link).encode()))
        uppers = [upper for upper in links if link.name in upper.members]
        found.append(File(f"{_PLACE}{name}.network", _network(link, uppers).encode()))
    return tuple(found)


def known_addresses(links: Iterable[Link]) -> dict[str, str]:
    """The first address of each kind that others may ask for, such as `private_ipv4`."""
    found: dict[str, str] = {}
    for link in links:
        for text in link.addresses:
            one = ipaddress.ip_interface(text).ip
            kind = "private" if one.is_private else "public"
            found.setdefault(f"{kind}_ipv{one.version}", str(one))
    return found


def _device(link: Link) -> str:
    lines = ["[NetDev]", f"Name={link.name}", f"Kind={link.kind}"]
    if link.mac:
        lines.append(f"MACAddress={link.mac}")
    if link.kind == "vlan":
        lines += ["", "[VLAN]", f"Id={link.number}"]
    elif link.kind == "bond":
        # Without a look at its ports, a bond never leaves one that is dead.
        lines += ["", "[Bond]", f"Mode={link.mode or 'balance-rr'}", "MIIMonitorSec=0.1"]
    return "\n".join((*lines, ""))


def _network(link: Link, uppers: Iterable[Link]) -> str:
    # Links made of a port have its address, but not for good.
    by_address = link.mac and not link.kind
    port = f"PermanentMACAddress={link.mac}" if by_address else f"Name={link.ports or link.name}"
    lines = ["[Match]", port]
    if link.mtu:
        lines += ["", "[Link]", f"MTUBytes={link.mtu}"]
    dhcp = {(True, True): "yes", (True, False): "ipv4", (False, True): "ipv6"}
    lines += ["", "[Network]", f"DHCP={dhcp.get((link.dhcp4, link.dhcp6), 'no')}"]
    if not link.advertised:
        lines.append("IPv6AcceptRA=no")
    lines += [f"{_MEMBERSHIP[upper.kind]}={upper.name}" for upper in uppers]
    lines += [f"Address={one}" for one in link.addresses]
    lines += [f"DNS={one}" for one in link.nameservers]
    if link.domains:
        lines.append(f"Domains={' '.join(link.domains)}")
    for route in link.routes:
        # Clouds have gateways outside of the machine's own small network.
        lines += ["", "[Route]", f"Destination={route.target}", f"Gateway={route.gateway}"]
        lines.append("GatewayOnLink=yes")
        if route.metric:
            lines.append(f"Metric={route.metric}")
    return "\n".join((*lines, ""))

"""Parses the Debian /etc/network/interfaces files that Rackspace and Proxmox put on config drives.

Only the subset that those drives use is supported: `iface` stanzas with addresses, a gateway, DNS
servers and `route add` commands. An interface is identified by its index (`eth0`) or by
`hwaddress`. DNS servers that Proxmox lists under `lo` apply to all interfaces.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.sources import link_values
from services.config.sources.link_values import Entry
from services.config.sources.links import Link, add_global_dns, address, plain_address, route

_ROUTE = re.compile(
    r"(?:route add (?:-net )?(?P<net>\S+)(?: netmask (?P<mask>\S+))? gw"
    r"|ip (?:-6 )?route add (?P<prefix>\S+) via) (?P<gateway>\S+)(?: dev \S+)?(?: \|\| true)?"
)
"""`route add -net NET netmask MASK gw GATEWAY`, or `ip route add PREFIX via GATEWAY`."""
_HOOKS = ("up", "post-up")
_UNNEEDED = ("auto", "allow-hotplug", "down", "pre-down", "post-down", "network")
"""Keywords with nothing to do: all interfaces are brought up, and their routes end with them."""


def read(text: str, notes: list[str]) -> tuple[Link, ...]:
    """Return one link per interface name, with a note for each other line. Raises ValueError."""
    links: dict[str, Link] = {}
    for name, method, options in _stanzas(text):
        interface = name.partition(":")[0]  # eth0:1 is a further address of eth0
        link = links.setdefault(interface, Link(interface))
        entry = Entry({key: value for key, value in options if key not in _HOOKS}, name, notes)
        _add_stanza(link, method, entry)
        for command in (value for key, value in options if key in _HOOKS):
            _add_route(link, command, name, notes)
        entry.finish()
    general = links.pop("lo")
    without_dns = [link for link in links.values() if not link.nameservers]
    add_global_dns(without_dns, general.nameservers, general.domains)
    return tuple(links.values())


def _add_route(link: Link, command: str, name: str, notes: list[str]) -> None:
    if match := _ROUTE.fullmatch(command):
        target = match["net"] or match["prefix"]
        link.routes += (route(target, match["gateway"], mask=match["mask"] or ""),)
    else:
        notes.append(f"{name}: the command {command!r} is ignored: it adds no route")


def _stanzas(text: str) -> Iterator[tuple[str, str, list[tuple[str, str]]]]:
    """Yield the name, the address family and method, and the options of each `iface` stanza."""
    options: list[tuple[str, str]] = []
    current = ("lo", "inet loopback")  # the options before the first stanza count as those of lo
    for line in text.splitlines():
        key, *words = line.split() or ["#"]
        if key == "iface" and words:
            yield *current, options
            current = (words[0], " ".join(words[1:]))
            options = []
        elif not key.startswith("#") and key not in _UNNEEDED:
            options.append((key.replace("_", "-"), " ".join(words)))
    yield *current, options


def _add_static_address(link: Link, entry: Entry) -> None:
    mask = entry.text("netmask")
    item = entry.require("address", lambda text: address(text, mask))
    link.addresses += (item,)
    if options := entry.options({"broadcast": ("Address.Broadcast", plain_address)}):
        link.address_options[item] = options
    if entry.text("gateway"):
        metric = entry.get("metric", link_values.metric)
        link.routes += (route("default", entry.require("gateway", plain_address), metric),)


def _add_stanza(link: Link, method: str, entry: Entry) -> None:
    if method in ("inet static", "inet6 static"):
        _add_static_address(link, entry)
    elif method == "inet dhcp":
        link.dhcp4 = True
    elif method in ("inet6 dhcp", "inet6 auto"):
        link.dhcp6 |= method == "inet6 dhcp"
        link.accept_ra = True
    elif method.endswith(" manual"):
        link.is_manual = True
    elif not method.endswith(" loopback"):
        entry.skip(f"the method {method!r} is not supported")
        return
    if entry.text("hwaddress"):
        link.mac = entry.require(
            "hwaddress", lambda text: link_values.mac_address(text.split()[-1])
        )
    link.options |= entry.options({"mtu": ("Link.MTUBytes", link_values.mtu)})
    link.add_dns(
        entry.words("dns-nameservers", plain_address), entry.words("dns-search", link_values.domain)
    )

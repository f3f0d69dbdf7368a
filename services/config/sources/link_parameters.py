"""The parameters of bonds and bridges, under the names of all network config formats.

Netplan has names of its own. Version 1, OpenStack and ifupdown use those of the kernel and of
bridge-utils, with hyphens or underscores and with or without the prefix `bond` or `bridge`.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.config.sources.link_values import (
    Converter,
    Entry,
    boolean,
    duration,
    mac_address,
    number,
    one_of,
)
from services.config.sources.links import Link, plain_address


def _numbered(names: str) -> Converter:
    """Return a converter for keywords, which the kernel also accepts as numbers in this order."""
    return one_of(*names.split(), numbered=True)


_MODES = "balance-rr active-backup balance-xor broadcast 802.3ad balance-tlb balance-alb"
_MILLISECONDS = duration("ms")
_SECONDS = duration("s")
# Each key lists the names that the formats have for one parameter, separated by spaces.
_BOND = {
    "mode": ("Bond.Mode", _numbered(_MODES)),
    "lacp-rate": ("Bond.LACPTransmitRate", _numbered("slow fast")),
    "mii-monitor-interval miimon": ("Bond.MIIMonitorSec", _MILLISECONDS),
    "min-links": ("Bond.MinLinks", number()),
    "transmit-hash-policy xmit-hash-policy": (
        "Bond.TransmitHashPolicy",
        _numbered("layer2 layer3+4 layer2+3 encap2+3 encap3+4"),
    ),
    "ad-select": ("Bond.AdSelect", _numbered("stable bandwidth count")),
    "ad-actor-sys-prio": ("Bond.AdActorSystemPriority", number(1, 65535)),
    "ad-actor-system": ("Bond.AdActorSystem", mac_address),
    "ad-user-port-key": ("Bond.AdUserPortKey", number(0, 1023)),
    "all-members-active all-slaves-active": ("Bond.AllSlavesActive", boolean),
    "arp-interval": ("Bond.ARPIntervalSec", _MILLISECONDS),
    "arp-validate": ("Bond.ARPValidate", _numbered("none active backup all")),
    "arp-all-targets": ("Bond.ARPAllTargets", _numbered("any all")),
    "up-delay updelay": ("Bond.UpDelaySec", _MILLISECONDS),
    "down-delay downdelay": ("Bond.DownDelaySec", _MILLISECONDS),
    "fail-over-mac-policy fail-over-mac": (
        "Bond.FailOverMACPolicy",
        _numbered("none active follow"),
    ),
    "gratuitous-arp gratuitious-arp num-grat-arp num-unsol-na": (
        "Bond.GratuitousARP",
        number(0, 255),
    ),
    "packets-per-member packets-per-slave": ("Bond.PacketsPerSlave", number(0, 65535)),
    "primary-reselect-policy primary-reselect": (
        "Bond.PrimaryReselectPolicy",
        _numbered("always better failure"),
    ),
    "resend-igmp": ("Bond.ResendIGMP", number(0, 255)),
    "learn-packet-interval lp-interval": ("Bond.LearnPacketIntervalSec", _SECONDS),
    "tlb-dynamic-lb": ("Bond.DynamicTransmitLoadBalancing", boolean),
}
_BRIDGE = {
    "ageing-time aging-time ageing": ("Bridge.AgeingTimeSec", _SECONDS),
    "priority bridgeprio": ("Bridge.Priority", number(0, 65535)),
    "forward-delay fd": ("Bridge.ForwardDelaySec", _SECONDS),
    "hello-time hello": ("Bridge.HelloTimeSec", _SECONDS),
    "max-age maxage": ("Bridge.MaxAgeSec", _SECONDS),
    "stp": ("Bridge.STP", boolean),
    "hw": ("NetDev.MACAddress", mac_address),
}
_PORT = {
    "path-cost": ("Bridge.Cost", number(1, 65535)),
    "pathcost": ("Bridge.Cost", number(1, 65535)),
    "port-priority": ("Bridge.Priority", number(0, 63)),
    "portprio": ("Bridge.Priority", number(0, 63)),
}
_PARAMETERS = {
    kind: {name: row for names, row in table.items() for name in names.split()}
    for kind, table in (("bond", _BOND), ("bridge", _BRIDGE))
}
_ROLES = {"primary": "Network.PrimarySlave", "active-slave": "Network.ActiveSlave"}


def read(link: Link, parameters: Entry) -> None:
    """Add the parameters of a bond or a bridge to `link`. Other keys remain unread."""
    table = _PARAMETERS.get(link.kind, {})
    for key in parameters.names():
        name = key.replace("_", "-").removeprefix(f"{link.kind}-")
        if name in table:
            link.device_options |= parameters.options({key: table[name]})
        elif (link.kind, name) in (("bond", "slaves"), ("bridge", "ports")):
            members = (item for item in parameters.words(key, str) if item != "none")
            link.members = tuple(dict.fromkeys((*link.members, *members)))
        elif link.kind == "bond":
            _read_bond_key(link, parameters, key, name)
        elif link.kind == "bridge" and name in _PORT:
            for port, options in _port_options(link, parameters, key, _PORT[name]):
                link.member_options.setdefault(port, {}).update(options)
    for port in link.member_options:
        if port not in link.members:
            parameters.note(f"{parameters.path}: {port!r} is ignored: it is not a member")


def _read_bond_key(link: Link, parameters: Entry, key: str, name: str) -> None:
    """Read the ARP targets or a member's role. `name` is the normalized spelling of `key`."""
    if name in ("arp-ip-target", "arp-ip-targets"):
        if targets := parameters.words(key, plain_address):
            link.device_options["Bond.ARPIPTargets"] = " ".join(targets)
    elif name in _ROLES:
        link.member_options.setdefault(parameters.text(key), {})[_ROLES[name]] = "yes"


def _port_options(
    link: Link, parameters: Entry, key: str, row: tuple[str, Converter]
) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the ports of `{PORT: VALUE}`, of `["PORT VALUE"]`, or of one value for all ports."""
    value = parameters.raw(key)
    if not isinstance(value, dict):
        words = parameters.words(key, str)
        if len(words) == 1:
            value = dict.fromkeys(link.members, words[0])
        elif len(words) % 2:
            parameters.ignore(key, "it is not a list of ports and values")
            return
        else:
            value = dict(zip(words[::2], words[1::2], strict=True))
    ports = parameters.adopt(value, parameters.at(key))
    for port in ports.names():
        yield port, ports.options({port: row})

"""Converts the JSON of networkctl and `ip route`, and /proc/net/dev to the rows of the page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Any

Json = dict[str, Any]

_LAYERED = frozenset("bond bridge dummy ifb ipip ipvlan macvlan veth vlan vxlan wireguard".split())
"""The kinds of interfaces whose packets either stay in the machine or also pass another one."""
_COUNTERS = {"received": 0, "sent": 8}
"""Where each direction's columns start in /proc/net/dev: bytes, packets, errs, drop and so on."""


def interfaces(networkd: Mapping[str, Any], counters: str) -> list[Json]:
    """Return the interfaces, with those that networkd manages first."""
    traffic = _traffic(counters)
    links = networkd.get("Interfaces", ())
    rows = [_interface(link) | {"traffic": traffic.get(link["Name"])} for link in links]
    return sorted(rows, key=lambda row: (row["setup"] == "unmanaged", row["type"] == "loopback"))


def routes(by_family: Mapping[str, Sequence[Mapping[str, Any]]]) -> list[Json]:
    """Return the routes outside the table `local`, with default routes first."""
    rows = [
        _route(route | hop, family)
        for family, listed in by_family.items()
        for route in map(dict, listed)
        if route.get("table") != "local"
        for hop in route.get("nexthops") or [{}]
    ]
    return sorted(rows, key=lambda row: row["to"] != "default")


def _interface(link: Mapping[str, Any]) -> Json:
    return {
        "name": link["Name"],
        "type": link.get("Kind") or link.get("Type", ""),
        "physical": link.get("Type") != "loopback" and link.get("Kind") not in _LAYERED,
        "state": link.get("OperationalState", "unknown"),
        "setup": link.get("AdministrativeState", "unmanaged"),
        "mac": bytes(link.get("HardwareAddress", ())).hex(":"),
        "mtu": link.get("MTU"),
        "driver": link.get("Driver", ""),
        "model": " ".join(filter(None, (link.get("Vendor"), link.get("Model")))),
        "file": link.get("NetworkFile", ""),
        "addresses": [
            {
                "address": f"{_address(entry['Address'])}/{entry['PrefixLength']}",
                "source": _source(entry),
                "scope": entry.get("ScopeString", ""),
            }
            for entry in sorted(link.get("Addresses", ()), key=lambda entry: entry["Family"])
            if _is_present(entry)
        ],
        "dns": [_address(entry["Address"]) for entry in link.get("DNS", ())],
        "domains": [entry["Domain"] for entry in link.get("SearchDomains", ())],
        "ntp": [entry.get("Server") or _address(entry["Address"]) for entry in link.get("NTP", ())],
    }


def _route(route: Mapping[str, Any], family: str) -> Json:
    return {
        "to": route["dst"],
        "family": family,
        "via": route.get("gateway") or route.get("via", {}).get("host") or route.get("type", ""),
        "interface": route.get("dev", ""),
        "metric": route.get("metric", 0),
        "table": route.get("table", "main"),
        "source": route.get("protocol", ""),
    }


def _is_present(entry: Mapping[str, Any]) -> bool:
    """Return whether the kernel has an address, and it is not only requested."""
    return "configured" in entry.get("ConfigState", "configured").split(",")


def _source(entry: Mapping[str, Any]) -> str:
    source = str(entry.get("ConfigSource", "foreign"))
    return {"foreign": "", "NDisc": "router advertisement"}.get(source, source)


def _address(octets: Sequence[int] | None) -> str:
    return str(ip_address(bytes(octets))) if octets else ""


def _traffic(counters: str) -> dict[str, Json]:
    by_interface = {}
    for line in counters.splitlines()[2:]:  # The first two lines are headings.
        name, _, rest = line.rpartition(":")
        numbers = [int(word) for word in rest.split()]
        by_interface[name.strip()] = {
            direction: {"bytes": numbers[at], "errors": numbers[at + 2], "dropped": numbers[at + 3]}
            for direction, at in _COUNTERS.items()
        }
    return by_interface

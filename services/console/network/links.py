"""Converts `networkctl --json` and /proc/net/dev to the rows of the page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Any

Json = dict[str, Any]

MAX_ROUTES = 5000
_LOCAL_TABLE = 255
_COUNTERS = {"received": 0, "sent": 8}
"""The first of the columns bytes, packets, errs and drop."""


def describe(networkd: Mapping[str, Any], counters: str) -> Json:
    """Return the interfaces, with configured ones first, and the routes."""
    links, traffic = networkd.get("Interfaces", ()), _traffic(counters)
    interfaces = [_interface(link) | {"traffic": traffic.get(link["Name"])} for link in links]
    interfaces.sort(key=lambda row: (row["setup"] == "unmanaged", row["type"] == "loopback"))
    owners = [*((link["Name"], link) for link in links), ("", networkd)]
    routes = [
        _route(route, name)
        for name, owner in owners
        for route in owner.get("Routes", ())
        if route.get("Table") != _LOCAL_TABLE and _is_present(route)
    ]
    routes.sort(key=lambda row: (row["to"] != "default", row["family"]))
    return {"interfaces": interfaces, "routes": routes[:MAX_ROUTES], "route_count": len(routes)}


def _interface(link: Mapping[str, Any]) -> Json:
    return {
        "name": link["Name"],
        "type": link.get("Kind") or link.get("Type", ""),
        "state": link.get("OperationalState", "unknown"),
        "setup": link.get("AdministrativeState", "unmanaged"),
        "mac": bytes(link.get("HardwareAddress", ())).hex(":"),
        "mtu": link.get("MTU"),
        "driver": link.get("Driver", ""),
        "model": " ".join(filter(None, (link.get("Vendor"), link.get("Model")))),
        "file": link.get("NetworkFile", ""),
        "addresses": [
            {
                "address": f"{_address(each['Address'])}/{each['PrefixLength']}",
                "source": _source(each),
                "scope": each.get("ScopeString", ""),
            }
            for each in sorted(link.get("Addresses", ()), key=lambda each: each["Family"])
            if _is_present(each)
        ],
        "dns": [_address(each["Address"]) for each in link.get("DNS", ())],
        "domains": [each["Domain"] for each in link.get("SearchDomains", ())],
        "ntp": [each.get("Server") or _address(each["Address"]) for each in link.get("NTP", ())],
    }


def _route(route: Mapping[str, Any], interface: str) -> Json:
    length = route["DestinationPrefixLength"]
    kind = route.get("TypeString", "unicast")
    return {
        "to": f"{_address(route['Destination'])}/{length}" if length else "default",
        "family": "IPv4" if len(route["Destination"]) == 4 else "IPv6",
        "via": _address(route.get("Gateway")) or ("" if kind == "unicast" else kind),
        "interface": interface,
        "metric": route.get("Priority", 0),
        "table": route.get("TableString", "main"),
        "source": _source(route),
    }


def _is_present(entry: Mapping[str, Any]) -> bool:
    """Return whether the kernel has an address or a route, and it is not only requested."""
    return "configured" in entry.get("ConfigState", "configured").split(",")


def _source(entry: Mapping[str, Any]) -> str:
    source = str(entry.get("ConfigSource", "foreign"))
    return {"foreign": "", "NDisc": "router advertisement"}.get(source, source)


def _address(octets: Sequence[int] | None) -> str:
    return str(ip_address(bytes(octets))) if octets else ""


def _traffic(counters: str) -> dict[str, Json]:
    found = {}
    for line in counters.splitlines()[2:]:
        name, _, rest = line.rpartition(":")
        numbers = [int(word) for word in rest.split()]
        found[name.strip()] = {
            direction: {"bytes": numbers[at], "errors": numbers[at + 2], "dropped": numbers[at + 3]}
            for direction, at in _COUNTERS.items()
        }
    return found

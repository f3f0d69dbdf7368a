"""The networks of a project, and the networks and ports of a service."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from services.containers.api.errors import Invalid
from services.containers.deploy.compose.document import Value
from services.containers.model.container import Port, checked_ports

_PORT = re.compile(
    r"(?:(?:(?P<address>\[[^\]]+\]|[0-9a-fA-F:.]*):)??(?P<published>[0-9-]*):)?"
    r"(?P<target>[0-9-]+)(?:/(?P<protocol>\w+))?"
)
"""`[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, as in `[::1]:8080:80/udp`. A port may be a range."""
_PORT_FORM = "write [ADDRESS:]HOST:CONTAINER[/udp]"
_MAX_PORTS = 2000
_MTU = "com.docker.network.driver.mtu"
_IPV6 = "com.docker.network.enable_ipv6"
_BRIDGE_NAME = "com.docker.network.bridge.name"
_ALWAYS_ON = [f"com.docker.network.bridge.enable_{feature}" for feature in ("icc", "ip_masquerade")]
"""The options for traffic between containers, and for outgoing NAT. Both must stay on."""


def addressing(fields: Mapping[str, Value]) -> dict[str, Any]:
    """Return the fields for a network's `enable_ipv6`, `ipam` and `driver_opts`."""
    options = {}
    if "driver_opts" in fields:
        options = fields["driver_opts"].fields((_MTU, _IPV6, *_ALWAYS_ON), (_BRIDGE_NAME,))
    for switch in (fields.get("enable_ipv4"), *map(options.get, _ALWAYS_ON)):
        if switch and not switch.flag():
            switch.refuse("gear cannot turn this off")
    subnets = _subnets(fields)
    ipv6 = fields.get("enable_ipv6") or options.get(_IPV6)
    has_ipv6 = bool(ipv6 and ipv6.flag())  # Without it, IPv6 subnets are dropped.
    return {
        "Ipv6": has_ipv6,
        "Subnets": [subnet for prefix, subnet in subnets.items() if has_ipv6 or ":" not in prefix],
        "Mtu": options[_MTU].integer() if _MTU in options else 0,
    }


def _subnets(fields: Mapping[str, Value]) -> dict[str, dict[str, str]]:
    """Return the subnets in a network's `ipam`, by prefix."""
    ipam = fields["ipam"].fields(("driver", "config")) if "ipam" in fields else {}
    if "driver" in ipam and ipam["driver"].text() != "default":
        ipam["driver"].refuse("gear supports only the driver default")
    field_names = {"subnet": "Prefix", "gateway": "Gateway", "ip_range": "Range"}
    subnets: dict[str, dict[str, str]] = {}
    for item in ipam["config"].items() if "config" in ipam else ():
        subnet = {field_names[key]: value.text() for key, value in item.fields(field_names).items()}
        subnets.setdefault(subnet.get("Prefix", ""), {}).update(subnet)
    return subnets


def joined(
    service: Value, fields: Mapping[str, Value], declared: Mapping[str, Mapping[str, Any]]
) -> list[dict[str, Any]]:
    """Return the field `Networks` of a service."""
    value = fields.get("networks")
    options: dict[str, dict[str, Value]] = {}
    if value and value.is_mapping:
        known = ("aliases", "ipv4_address", "ipv6_address")
        options = {name: entry.fields(known) for name, entry in value.entries().items()}
    elif value:
        options = {name: {} for name in value.texts()}
    own_names = [fields[key].text() for key in ("container_name", "hostname") if key in fields]
    networks = []
    for name, own in (options or {"default": {}}).items():
        if name not in declared:
            (value or service).refuse(f"{name!r} is not among the networks at the top of the file")
            continue
        aliases = own.pop("aliases").texts() if "aliases" in own else []
        # With the aliases taken out, only `ipv4_address` and `ipv6_address` are left.
        addresses = list(filter(None, (address.text() for address in own.values())))
        networks.append(
            {
                **declared[name],
                "Aliases": [*aliases, *filter(None, own_names)],
                "Addresses": addresses,
            }
        )
    return networks


@dataclass
class PublishedPorts:
    """Collects the ports of one service."""

    ports: list[Port] = field(default_factory=list)
    ranges: dict[int, range] = field(default_factory=dict)
    """The host's ports from which each replica gets one, by the container's port."""

    def add(self, value: Value) -> None:
        if value.is_mapping:
            keys = ("target", "published", "host_ip", "protocol", "mode", "name", "app_protocol")
            parts = {key: entry.text() for key, entry in value.fields(keys).items()}
            parts["address"] = parts.get("host_ip", "")
        elif match := _PORT.fullmatch(value.text()):
            parts = match.groupdict("")
        else:
            raise value.error(f"{value.text()!r} is not a port", _PORT_FORM)
        targets = _range(value, parts.get("target", ""))
        published = list(_range(value, parts["published"])) if parts.get("published") else []
        if len(targets) == 1 and len(published) > 1:  # As in 8000-8010:80.
            self.ranges[targets[0]] = range(max(published[0], 1), published[-1] + 1)
            published = []
        if published and len(published) != len(targets):
            raise value.error("the two ranges of ports must have the same length")
        if len(self.ports) + len(targets) > _MAX_PORTS:
            raise value.error(
                f"a service can publish at most {_MAX_PORTS} ports", "use network_mode: host"
            )
        address = parts["address"].strip("[]")
        protocol = (parts.get("protocol") or "tcp").lower()
        pairs = zip(targets, published or [0] * len(targets), strict=True)
        self.ports += _checked(
            [
                Port(internal, external, address=address, protocol=protocol)
                for internal, external in pairs
            ]
        )

    @property
    def has_ipv6(self) -> bool:
        return any(":" in port.address for port in self.ports)

    def distinct(self) -> tuple[Port, ...]:
        """Return the ports, without an entry such as `[::]:80:80` if there is also `80:80`.

        In a network with IPv6, a port without an address is published on `[::]` already.
        """
        covered = {port._replace(address="::") for port in self.ports if not port.address}
        return _checked([port for port in self.ports if port not in covered])


def _checked(ports: list[Port]) -> tuple[Port, ...]:
    try:
        return checked_ports(ports)
    except Invalid as error:
        raise Invalid(error.message, _PORT_FORM) from None


def _range(value: Value, text: str) -> range:
    match = re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?", text)
    numbers = range(0)
    if match:
        first, last = match.groups()
        numbers = range(int(first), int(last or first) + 1)
    if not numbers:
        raise value.error(f"{text!r} is not a port or a range of ports", _PORT_FORM)
    if numbers[-1] > 65535:
        raise value.error(f"{text} is invalid: ports go from 1 to 65535")
    return numbers

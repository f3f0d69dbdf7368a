"""Subnet leases in flannel's format, and the choice of those that a machine routes.

The key `subnets/10.1.5.0-24` has a value such as

    {"PublicIP":"10.0.0.1","PublicIPv6":null,"BackendType":"vxlan",
     "BackendData":{"VNI":1,"VtepMAC":"c6:d2:32:6f:8f:44"}}

VNI is the ID of the VXLAN network, and VtepMAC the MAC address of the machine's VXLAN device. Other
machines write these values, so nothing in them is trusted.
"""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from services.cluster.flannel.network_config import NetworkConfig, decode_key

_NAME = re.compile(r"(?P<address>[0-9.]+)-(?P<length>[0-9]+)(&[0-9a-f:]+-[0-9]+)?")
"""The last part of a key: the address, the prefix length, and the IPv6 subnet that a dual-stack
flannel appends, which is ignored."""
_MAC = re.compile(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}")
"""A unicast MAC address, which is one whose first byte is even."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """How to reach a machine: the value of its lease.

    A *reservation* is a lease that never expires. One that was written in advance may have only the
    address. `vni` and `mac` are for the backend vxlan, and `public_key` and `port` for wireguard.
    """

    address: IPv4Address
    backend: str = ""
    vni: int = 0
    mac: str = ""
    public_key: bytes = b""
    port: int = 0

    def to_json(self) -> dict[str, Any]:
        data = {
            "vxlan": {"VNI": self.vni, "VtepMAC": self.mac},
            "wireguard": {"PublicKey": b64encode(self.public_key).decode(), "Port": self.port},
        }.get(self.backend)
        fields = {"PublicIP": str(self.address), "PublicIPv6": None, "BackendType": self.backend}
        return (fields | {"BackendData": data}) if data else fields

    def encode(self) -> bytes:
        return json.dumps(self.to_json(), separators=(",", ":")).encode()

    @classmethod
    def from_json(cls, fields: object) -> Endpoint:
        """Raises ValueError."""
        address = _address(fields)
        backend = _field(fields, "BackendType", "")
        data = _field(fields, "BackendData", {})
        if backend == "vxlan":
            mac = _field(data, "VtepMAC", "").lower()
            if not _MAC.fullmatch(mac) or mac == "00:00:00:00:00:00":
                raise ValueError("its VtepMAC is not a unicast MAC address")
            return cls(address, backend, _field(data, "VNI", 0), mac)
        if backend == "wireguard":
            try:
                key = decode_key(_field(data, "PublicKey", ""))
            except ValueError:
                raise ValueError("its PublicKey is not 32 bytes in Base64") from None
            port = _field(data, "Port", 0)
            if not 0 <= port <= 65535:
                raise ValueError("its Port is out of range")
            return cls(address, backend, public_key=key, port=port)
        return cls(address, backend)


@dataclass(frozen=True, slots=True)
class Lease:
    """A subnet, and the machine that has it."""

    subnet: IPv4Network
    endpoint: Endpoint


def name_of(subnet: IPv4Network) -> str:
    """Return the last part of a lease's key."""
    return str(subnet).replace("/", "-")


def subnet_of(name: str) -> IPv4Network | None:
    """Return the IPv4 subnet that the last part of a key names, if it is valid."""
    found = _NAME.fullmatch(name)
    try:
        return IPv4Network(f"{found['address']}/{found['length']}") if found else None
    except ValueError:
        return None


def address_of(value: bytes) -> IPv4Address | None:
    """Return the PublicIP in a lease's value, if it is valid."""
    try:
        return _address(_load(value))
    except ValueError:
        return None


def decode(name: str, value: bytes) -> Lease:
    """Decode a lease. Raises ValueError with the reason."""
    subnet = subnet_of(name)
    if subnet is None:
        raise ValueError("its key does not name a subnet")
    return Lease(subnet, Endpoint.from_json(_load(value)))


def select_peers(
    values: Iterable[tuple[str, bytes]],
    config: NetworkConfig,
    own: Lease,
    host_networks: Sequence[IPv4Network],
) -> tuple[list[Lease], list[str]]:
    """Return the leases to route, and a message for each lease that is ignored.

    `values` has the names and values of all leases, the least recently written first. If leases
    with different addresses have the same VtepMAC or PublicKey, only the first of them is routed.
    """
    peers: dict[IPv4Network, Lease] = {}
    notes: list[str] = []
    identities: dict[str | bytes, IPv4Address] = {}
    for name, value in values:
        if name == name_of(own.subnet):
            continue
        try:
            lease = decode(name, value)
            _check(lease, config, own, host_networks)
            address = lease.endpoint.address
            identity = lease.endpoint.mac or lease.endpoint.public_key
            if identity and identity in (own.endpoint.mac, own.endpoint.public_key):
                raise ValueError("it has the VtepMAC or PublicKey of this machine")
            if identity and identities.setdefault(identity, address) != address:
                raise ValueError(f"it has the VtepMAC or PublicKey of {identities[identity]}")
        except ValueError as error:
            notes.append(f"ignoring the lease {json.dumps(name[:80])}: {error}")
        else:
            peers.setdefault(lease.subnet, lease)
    return list(peers.values()), notes


def _check(
    lease: Lease, config: NetworkConfig, own: Lease, host_networks: Sequence[IPv4Network]
) -> None:
    """Raise ValueError, with the reason, if this machine must not route another machine's lease."""
    subnet = lease.subnet
    endpoint = lease.endpoint
    backend = config.backend
    if not subnet.subnet_of(config.network):
        raise ValueError(f"it is outside of the network {config.network}")
    if subnet.overlaps(own.subnet):
        raise ValueError(f"it overlaps this machine's subnet {own.subnet}")
    if overlap := next(filter(subnet.overlaps, host_networks), None):
        raise ValueError(f"it overlaps the host's network {overlap}")
    if endpoint.address == own.endpoint.address:
        raise ValueError(
            f"its PublicIP is this machine's, {endpoint.address}. If another machine has it too,"
            " choose the interface with --iface"
        )
    if endpoint.address in subnet or endpoint.address in own.subnet:
        raise ValueError(f"its PublicIP {endpoint.address} is a container's address")
    if endpoint.backend != backend.type:
        raise ValueError(f"its backend is {json.dumps(endpoint.backend[:20])}, not {backend.type}")
    # Old versions of flannel do not publish the VNI.
    if endpoint.vni not in (0, backend.vni):
        raise ValueError(f"its VNI is not {backend.vni}")


def _load(value: bytes) -> object:
    try:
        return json.loads(value)
    except (ValueError, RecursionError):
        raise ValueError("its value is not JSON") from None


def _field(fields: object, name: str, default: Any) -> Any:
    """Return a JSON field, which must have the type of `default`, or be missing or null."""
    if not isinstance(fields, dict):
        raise ValueError("its value is not a JSON object")
    value = fields.get(name)
    if value is not None and type(value) is not type(default):
        raise ValueError(f"its {name} has the wrong type")
    return default if value is None else value


def _address(fields: object) -> IPv4Address:
    text = _field(fields, "PublicIP", "")
    try:
        address = IPv4Address(text)
    except ValueError:
        raise ValueError("its PublicIP is not an IPv4 address") from None
    if not is_routable(address):
        raise ValueError(f"its PublicIP {address} cannot be a machine's")
    return address


def is_routable(address: IPv4Address) -> bool:
    """Return whether other machines could send packets to an address."""
    special = address.is_unspecified or address.is_loopback or address.is_multicast
    return not (special or address.is_reserved)

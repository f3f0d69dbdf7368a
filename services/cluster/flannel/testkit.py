"""Values for the tests of the container network."""

from __future__ import annotations

import json
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from services.cluster.flannel import network_config
from services.cluster.flannel.leases import Endpoint, Lease
from services.cluster.flannel.network_config import NetworkConfig
from services.cluster.flannel.uplink import HostNetwork, Interface, Route, Uplink

ETH0 = Interface("eth0", (IPv4Interface("192.0.2.1/24"),), index=2)
UPLINK = Uplink(ETH0, IPv4Address("192.0.2.1"), IPv4Address("192.0.2.1"))
ROUTES = (
    Route(IPv4Network("0.0.0.0/0"), "eth0", "192.0.2.254", "dhcp"),
    Route(IPv4Network("192.0.2.0/24"), "eth0"),
)
HOST = HostNetwork((Interface("lo", (IPv4Interface("127.0.0.1/8"),)), ETH0), ROUTES)


def config_text(**fields: object) -> bytes:
    """Return a network config for 10.1.0.0/16 with vxlan, with other or further fields."""
    return json.dumps({"Network": "10.1.0.0/16", "Backend": {"Type": "vxlan"}} | fields).encode()


def config(**fields: object) -> NetworkConfig:
    return network_config.parse(config_text(**fields))


def endpoint(number: int) -> Endpoint:
    """Return the VXLAN endpoint of the machine 192.0.2.NUMBER."""
    return Endpoint(IPv4Address(f"192.0.2.{number}"), "vxlan", 1, f"02:00:00:00:00:{number:02x}")


def lease(number: int) -> Lease:
    """Return the lease of 10.1.NUMBER.0/24 by the machine 192.0.2.NUMBER."""
    return Lease(IPv4Network(f"10.1.{number}.0/24"), endpoint(number))

"""Mock of Vultr's metadata API (vultr.com/metadata). `v1.json` has all but the user data.

The document has the form that cloud-init's Vultr datasource reads. The second interface belongs to
a VPC, which has no DHCP server and a smaller MTU.
"""

from __future__ import annotations

import json

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to the metadata service."""
    if request.path == "/v1.json":
        return MockResponse(json.dumps(document(instance)).encode())
    if request.path == "/latest/user-data" and instance.user_data:
        return MockResponse(instance.user_data)
    return NOT_FOUND


def document(instance: Instance) -> dict[str, object]:
    """Return the instance's metadata document."""
    public = {
        "ipv4": {
            "additional": [{"address": "198.51.100.8", "netmask": "255.255.255.255"}],
            "address": instance.public_ipv4,
            "gateway": "192.0.2.1",
            "netmask": "255.255.255.0",
        },
        "ipv6": {
            "additional": [],
            "address": instance.public_ipv6,
            "network": "2001:db8::",
            "prefix": "64",
        },
        "mac": instance.mac,
        "network-type": "public",
    }
    private = {
        "ipv4": {
            "additional": [],
            "address": instance.private_ipv4,
            "gateway": "",
            "netmask": "255.255.240.0",
        },
        "ipv6": {"additional": [], "network": "", "prefix": ""},
        "mac": instance.second_mac,
        "mtu": 1450,
        "network-type": "private",
        "networkid": "net5e0000000001",
    }
    return {
        "hostname": instance.hostname,
        "instanceid": "a747bfz6385e",
        "interfaces": [public, private],
        "public-keys": list(instance.keys),
        "region": {"regioncode": "EWR"},
    }

"""Mock of DigitalOcean's metadata API (API reference, "Droplet Properties").

`v1.json` contains everything but the user data. User data is served as plain text at a separate
path, which responds with 404 if there is none.
"""

from __future__ import annotations

import json

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to the metadata service."""
    if request.path == "/metadata/v1.json":
        body = json.dumps(document(instance)).encode()
        return MockResponse(body, headers={"Content-Type": "application/json"})
    if request.path == "/metadata/v1/user-data" and instance.user_data:
        return MockResponse(instance.user_data)
    return NOT_FOUND


def document(instance: Instance) -> dict[str, object]:
    """Return the droplet's metadata document."""
    public = {
        "ipv4": {
            "ip_address": instance.public_ipv4,
            "netmask": "255.255.255.0",
            "gateway": "192.0.2.1",
        },
        "ipv6": {"ip_address": instance.public_ipv6, "cidr": 64, "gateway": "2001:db8::1"},
        "anchor_ipv4": {
            "ip_address": "10.17.0.5",
            "netmask": "255.255.0.0",
            "gateway": "10.17.0.1",
        },
        "mac": instance.mac,
        "type": "public",
    }
    private = {
        "ipv4": {
            "ip_address": instance.private_ipv4,
            "netmask": "255.255.0.0",
            "gateway": "10.1.0.1",
        },
        "mac": instance.second_mac,
        "type": "private",
    }
    return {
        "dns": {"nameservers": ["192.0.2.53", "2001:db8::53"]},
        "droplet_id": 2756294,
        "features": {"dhcp_enabled": True},
        "hostname": instance.hostname,
        "interfaces": {"private": [private], "public": [public]},
        "public_keys": list(instance.keys),
        "region": "nyc3",
        "vendor_data": "#cloud-config\nmanage_etc_hosts: true\n",
    }

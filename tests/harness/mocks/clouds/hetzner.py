"""Mock of Hetzner Cloud's metadata service (docs.hetzner.cloud, "Server Metadata")."""

from __future__ import annotations

import json

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse

_METADATA = """\
availability-zone: hel1-dc2
hostname: {hostname}
instance-id: 42
local-ipv4: ''
network-config:
  config:
  - mac_address: {mac}
    name: eth0
    subnets:
    - ipv4: true
      type: dhcp
    - address: {public_ipv6}/64
      gateway: fe80::1
      ipv6: true
      type: static
    type: physical
  version: 1
public-ipv4: {public_ipv4}
public-keys: {keys}
region: eu-central
vendor_data: ''
"""
_PRIVATE = "- ip: {private_ipv4}\n  interface_num: 1\n  network: 10.1.0.0/16\n"


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to the metadata service."""
    values = {name: getattr(instance, name) for name in ("hostname", "mac", "public_ipv4")}
    metadata = _METADATA.format(
        **values, public_ipv6=instance.public_ipv6, keys=json.dumps(instance.keys)
    )
    body = {
        "/hetzner/v1/metadata": metadata.encode(),
        "/hetzner/v1/metadata/private-networks": _PRIVATE.format(
            private_ipv4=instance.private_ipv4
        ).encode(),
        "/hetzner/v1/userdata": instance.user_data,
    }.get(request.path)
    return NOT_FOUND if not body else MockResponse(body)

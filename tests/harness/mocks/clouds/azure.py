"""Mock of Azure's Instance Metadata Service (IMDS) and WireServer.

It follows "Azure Instance Metadata Service" and "Creating generalized images without a provisioning
agent" in azure-docs. IMDS responds with 400 unless a request has `Metadata: true`, a known API
version and no `X-Forwarded-For`. Unset values are empty strings. SSH keys that were generated in
the portal are wrapped over several lines.

The public address has the Standard SKU, so it is missing from the instance document and appears in
the load balancer metadata only. Interfaces are listed in no particular order: here, the primary one
comes last.
"""

from __future__ import annotations

import base64
import json
import textwrap
from urllib.parse import parse_qs

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse

_VERSIONS = ("2017-08-01", "2019-06-01", "2020-10-01", "2021-01-01", "2021-02-01")
_GOAL_STATE = """\
<?xml version="1.0" encoding="utf-8"?>
<GoalState xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance">
  <Version>2012-11-30</Version>
  <Incarnation>2</Incarnation>
  <Machine><ExpectedState>Started</ExpectedState></Machine>
  <Container>
    <ContainerId>7b324f53-983a-43bc-b919-1775d6077608</ContainerId>
    <RoleInstanceList>
      <RoleInstance>
        <InstanceId>fbb84507-46cd-4f4e-bd78-a2edaa9d059b._trial</InstanceId>
        <State>Started</State>
      </RoleInstance>
    </RoleInstanceList>
  </Container>
</GoalState>
"""


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to IMDS or the WireServer, which are distinguished by path."""
    if request.path.startswith("/machine"):
        return _wire_server(request)
    headers = request.headers
    if headers.get("metadata", "").lower() != "true" or "x-forwarded-for" in headers:
        return MockResponse(
            b'{"error": "Bad request. Required metadata header not specified"}', 400
        )
    query = parse_qs(request.query)
    if query.get("api-version", [""])[0] not in _VERSIONS:
        error = {"error": "Bad request. api-version is invalid", "newest-versions": _VERSIONS}
        return MockResponse(json.dumps(error).encode(), 400)
    if request.path == "/metadata/instance":
        return _json(document(instance))
    if request.path == "/metadata/loadbalancer" and query["api-version"][0] >= "2020-10-01":
        return _load_balancer(instance)
    return NOT_FOUND


def _json(value: object, status: int = 200) -> MockResponse:
    headers = {"Content-Type": "application/json; charset=utf-8"}
    return MockResponse(json.dumps(value).encode(), status, headers)


def _load_balancer(instance: Instance) -> MockResponse:
    if not instance.public_ipv4:
        return _json({"error": "No load balancer metadata is found."}, 404)
    pairs = [("198.51.100.7", instance.second_ipv4), (instance.public_ipv4, instance.private_ipv4)]
    addresses = [
        {"frontendIpAddress": public, "privateIpAddress": private}
        for public, private in pairs
        if private
    ]
    rules = {"publicIpAddresses": addresses, "inboundRules": [], "outboundRules": []}
    return _json({"loadbalancer": rules})


def _interface(address: str, mac: str) -> dict[str, object]:
    return {
        "ipv4": {
            "ipAddress": [{"privateIpAddress": address, "publicIpAddress": ""}],
            "subnet": [{"address": f"{address.rpartition('.')[0]}.0", "prefix": "24"}],
        },
        "ipv6": {"ipAddress": []},
        "macAddress": mac.replace(":", "").upper(),
    }


def document(instance: Instance) -> dict[str, object]:
    """Return the instance's metadata document."""
    name = instance.hostname.partition(".")[0]
    keys = [
        {"keyData": "\r\n".join(textwrap.wrap(key, 60, drop_whitespace=False)), "path": "/home/o"}
        for key in instance.keys
    ]
    ports = [(instance.second_ipv4, instance.second_mac), (instance.private_ipv4, instance.mac)]
    return {
        "compute": {
            "name": name,
            "osProfile": {"adminUsername": "owner", "computerName": name},
            "publicKeys": keys,
            "vmId": "02aab8a4-74ef-476e-8182-f6d2ba4166a6",
            "userData": base64.b64encode(instance.user_data).decode(),
        },
        "network": {"interface": [_interface(address, mac) for address, mac in ports if address]},
    }


def _wire_server(request: MockRequest) -> MockResponse:
    if request.headers.get("x-ms-version") != "2012-11-30":
        return MockResponse(status=400)
    if request.path.rstrip("/") != "/machine":
        return NOT_FOUND
    if (request.method, request.query) == ("GET", "comp=goalstate"):
        return MockResponse(
            _GOAL_STATE.encode(), headers={"Content-Type": "text/xml; charset=utf-8"}
        )
    if (request.method, request.query) == ("POST", "comp=health"):
        return MockResponse(status=200 if b"<State>Ready</State>" in request.body else 400)
    return NOT_FOUND

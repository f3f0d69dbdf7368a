"""Mock of Google Compute Engine's metadata server (documentation, "View and query VM metadata").

The server responds with 403 unless a request has `Metadata-Flavor: Google` and no
`X-Forwarded-For`. A directory path without a trailing slash is redirected. `recursive=true` returns
the whole subtree as JSON. Every response has an ETag. With `wait_for_change=true`, the server holds
the request while the ETag is `last_etag`, for at most `timeout_sec` seconds.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from urllib.parse import parse_qs

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse

_ROOT = "/computeMetadata/v1/"
_FLAVOR = {"Metadata-Flavor": "Google", "Server": "Metadata Server for VM"}


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to the metadata server."""
    headers = request.headers
    if headers.get("metadata-flavor") != "Google" or "x-forwarded-for" in headers:
        return MockResponse(b"Missing Metadata-Flavor:Google header.\n", 403)
    if request.path == _ROOT.rstrip("/"):
        return MockResponse(status=301, headers={"Location": _ROOT})
    query = parse_qs(request.query)
    if request.path != _ROOT or query.get("recursive") != ["true"]:
        return NOT_FOUND
    body = json.dumps(document(instance)).encode()
    etag = hashlib.sha256(body).hexdigest()[:16]
    response = MockResponse(
        body, headers={**_FLAVOR, "Content-Type": "application/json", "ETag": etag}
    )
    if query.get("wait_for_change") == ["true"] and query.get("last_etag", [etag]) == [etag]:
        return replace(response, hold=float(query.get("timeout_sec", ["3600"])[0]))
    return response


def document(instance: Instance) -> dict[str, object]:
    """Return the metadata document. Attributes without a value are omitted."""
    attributes = {
        "ssh-keys": "\n".join(f"owner:{key}" for key in instance.keys),
        "user-data": instance.user_data.decode(),
    }
    interface = {
        "accessConfigs": [{"externalIp": instance.public_ipv4, "type": "ONE_TO_ONE_NAT"}],
        "forwardedIps": [item for item in instance.forwarded_ips if ":" not in item],
        "forwardedIpv6s": [item for item in instance.forwarded_ips if ":" in item],
        "ip": instance.private_ipv4,
        "ipAliases": list(instance.alias_ranges),
        "ipv6s": [instance.public_ipv6],
        "mac": instance.mac,
        "mtu": 1460,
        "targetInstanceIps": [],
    }
    return {
        "instance": {
            "attributes": {name: value for name, value in attributes.items() if value},
            "hostname": instance.hostname,
            "id": 7711270143462365432,
            "name": instance.hostname.partition(".")[0],
            "networkInterfaces": [interface],
        },
        "project": {"attributes": {}, "numericProjectId": 1, "projectId": "trial"},
    }

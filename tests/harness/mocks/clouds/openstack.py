"""Mock of OpenStack's metadata service and config drive (Nova user guide, "Metadata").

`openstack/latest` always contains `meta_data.json`, and contains `user_data` if the instance has
any. The EC2-compatible API is version 2009-04-04, which has no session tokens.

`network_data.json` states the MTU of every port. A port on a subnet without DHCP gets its address
from there only. Neutron writes a route without a next hop with the gateway 0.0.0.0.
"""

from __future__ import annotations

import json

from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse


def handle(instance: Instance, request: MockRequest) -> MockResponse:
    """Handle a request to the metadata service."""
    addresses = {
        "latest/meta-data/local-ipv4": instance.private_ipv4.encode(),
        "latest/meta-data/public-ipv4": instance.public_ipv4.encode(),
    }
    body = {**files(instance), **addresses}.get(request.path.strip("/"))
    return NOT_FOUND if body is None else MockResponse(body)


def network_data(instance: Instance) -> dict[str, object]:
    """Return the network configuration. The second port is on a subnet without DHCP."""
    dns = [{"address": "192.0.2.53", "type": "dns"}]
    links = [_link("cd9f6d46-4a3a-43ab-a466-994af9db96fc", instance.mac)]
    networks: list[dict[str, object]] = [
        {"id": "network0", "link": links[0]["id"], "network_id": "99e88329", "type": "ipv4_dhcp"}
    ]
    if instance.second_ipv4:
        links.append(_link("5b0a11e2-77c1-4f0e-9d55-0c3f6a1be210", instance.second_mac))
        networks.append(
            {
                "id": "network1",
                "ip_address": instance.second_ipv4,
                "link": links[1]["id"],
                "netmask": "255.255.255.0",
                "network_id": "da5bb487",
                "routes": [{"gateway": "0.0.0.0", "netmask": "255.255.0.0", "network": "10.9.0.0"}],
                "services": dns,
                "type": "ipv4",
            }
        )
    return {"links": links, "networks": networks, "services": dns}


def _link(port: str, mac: str) -> dict[str, object]:
    name = f"tap{port[:11]}"
    return {"ethernet_mac_address": mac, "id": name, "mtu": 1450, "type": "ovs", "vif_id": port}


def files(instance: Instance) -> dict[str, bytes]:
    """Return the files of the config drive, by path. The service serves the same files."""
    metadata = {
        "availability_zone": "nova",
        "hostname": instance.hostname,
        "launch_index": 0,
        "name": instance.hostname.partition(".")[0],
        "public_keys": {f"key-{index}": f"{key}\n" for index, key in enumerate(instance.keys)},
        "uuid": "d8e02d56-2648-49a3-bf97-6be8f1204f38",
    }
    contents = {
        "openstack/latest/meta_data.json": json.dumps(metadata).encode(),
        "openstack/latest/network_data.json": json.dumps(network_data(instance)).encode(),
    }
    if instance.user_data:
        contents["openstack/latest/user_data"] = instance.user_data
    return contents

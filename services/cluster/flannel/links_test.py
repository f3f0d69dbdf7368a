from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

import pytest

from services.cluster.flannel import links
from services.cluster.flannel.leases import Lease
from services.cluster.flannel.testkit import HOST, UPLINK, config, endpoint, lease
from services.cluster.flannel.uplink import Interface, Route
from services.lib.proc import Completed

KIND = "vxlan id 1 local 192.0.2.1 dev eth0 dstport 8472 nolearning"
ALIAS = f"flanneld: {KIND}, 02:00:00:00:00:01, 2"
DEVICE = Interface("flannel.1", (IPv4Interface("10.1.1.0/32"),), 1450, True, endpoint(1).mac, ALIAS)
FAR = Lease(IPv4Network("10.1.3.0/24"), replace(endpoint(3), address=IPv4Address("203.0.113.3")))


def device_commands(*devices, backend="vxlan"):
    host = replace(HOST, interfaces=(*HOST.interfaces, *devices))
    return links.device_commands(config(Backend={"Type": backend}).backend, lease(1), UPLINK, host)


def route_commands(backend, *routes):
    network, host = config(Backend=backend), replace(HOST, routes=(*HOST.routes, *routes))
    tables = links.tables(network, [lease(2), FAR], host)
    found = links.route_commands(tables.routes, host, network.backend.device, [network.network])
    return list(found), tables.notes


def test_the_device_is_created_with_its_mac():
    assert device_commands() == [
        f"link add flannel.1 address 02:00:00:00:00:01 mtu 1450 type {KIND}",
        f'link set flannel.1 alias "{ALIAS}"',
        "address add 10.1.1.0/32 dev flannel.1",
    ]


def test_the_device_is_corrected_in_place():
    assert device_commands(DEVICE) == []
    changed = replace(DEVICE, mac="02:00:00:00:00:ff", addresses=(IPv4Interface("10.1.7.0/32"),))
    assert device_commands(changed) == [
        "link set flannel.1 address 02:00:00:00:00:01 mtu 1450",
        "address add 10.1.1.0/32 dev flannel.1",
        "address delete 10.1.7.0/32 dev flannel.1",
    ]


def test_only_devices_of_flanneld_are_deleted():
    assert device_commands(replace(DEVICE, alias=""))[0] == "link delete flannel.1"
    foreign = Interface("flannel.4096")
    assert device_commands(DEVICE, foreign, backend="host-gw") == ["link delete flannel.1"]


def test_vxlan_changes_only_what_differs():
    kept = Route(lease(2).subnet, "flannel.1", "10.1.2.0")
    gone = Route(IPv4Network("10.1.4.0/24"), "eth0", "192.0.2.4")
    bridge = Route(lease(1).subnet, "podman0")
    static = Route(IPv4Network("10.1.200.0/24"), "eth0", "192.0.2.9", "static")
    assert route_commands({"Type": "vxlan"}, kept, gone, bridge, static)[0] == [
        "route replace 10.1.3.0/24 via 10.1.3.0 dev flannel.1 proto kernel onlink",
        "route delete 10.1.4.0/24 dev eth0 proto kernel",
    ]


def test_direct_routes_need_a_neighbouring_machine():
    direct = "route replace 10.1.2.0/24 via 192.0.2.2 dev eth0 proto kernel"
    commands, notes = route_commands({"Type": "vxlan", "DirectRouting": True})
    assert (commands[0], "flannel.1" in commands[1], notes) == (direct, True, [])
    commands, (note,) = route_commands({"Type": "host-gw"})
    assert commands == [direct] and "203.0.113.3" in note


def test_wireguard_takes_the_whole_network():
    backend = {"Type": "wireguard"}
    assert route_commands(backend)[0] == ["route replace 10.1.0.0/16 dev flannel-wg proto kernel"]
    assert route_commands(backend, Route(IPv4Network("10.1.0.0/16"), "flannel-wg"))[0] == []


def test_an_error_names_the_first_command_that_failed(monkeypatch):
    stderr = b"Error: Unknown device type.\nCommand failed -:2\nNo device\nCommand failed -:3\n"
    monkeypatch.setattr(links.proc, "run", lambda argv, **_: Completed(argv, 1, b"", stderr, 0.0))
    with pytest.raises(links.LinkError, match="`ip two` failed: Error: Unknown device type$"):
        links.run_batch("ip", ["one", "two", "three"])

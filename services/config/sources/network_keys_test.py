"""Every documented key of a network config is carried out or named in a note."""

from __future__ import annotations

import json
import random
from pathlib import Path

import pytest

from services.config.sources import drives, interfaces, network_data, networkd
from services.config.sources.metadata import Metadata
from services.config.sources.network_files import links_to_metadata

MACS = ["52:54:00:00:00:00", "52:54:00:00:00:01"]
STATIC = "{type: static, address: 10.0.0.2/24}"


def convert(text: str) -> Metadata:
    return drives.no_cloud({"network-config": text.encode()}.get, MACS)


def texts(metadata: Metadata) -> dict[str, str]:
    return {Path(file.path).name: file.content.decode() for file in metadata.files}


def clean(text: str) -> dict[str, str]:
    metadata = convert(text)
    assert metadata.notes == ()
    return texts(metadata)


def v1(*entries: str) -> str:
    return f"version: 1\nconfig: [{', '.join(entries)}]"


def port(settings: str, name: str = "eth0") -> str:
    return f"{{type: physical, name: {name}, {settings}}}"


def v2(settings: str) -> str:
    return f"version: 2\nethernets: {{eth0: {{{settings}}}}}"


def routed(route: str) -> str:
    return v2(f"addresses: [10.0.0.2/32], routes: [{{{route}}}]")


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (v2("dhcp4: true, mtu: 9000"), ["MTUBytes=9000", "DHCP=ipv4", "UseMTU=no"]),
        (v2("dhcp4: true, addresses: [10.0.0.2/24]"), ["UseMTU=yes", "UseDomains=yes"]),
        (v2("dhcp4: false"), ["DHCP=no", "RequiredForOnline=no"]),
        (v2("dhcp6: true"), ["DHCP=ipv6"]),
        (v2("dhcp4: true, accept-ra: false"), ["IPv6AcceptRA=no"]),
        (v2("addresses: ['fd00::2/64'], gateway6: 'fd00::1', accept-ra: on"), ["IPv6AcceptRA=yes"]),
        (v2("dhcp4: true, optional: true"), ["RequiredForOnline=no"]),
        (v2("dhcp4: true, dhcp-identifier: mac"), ["ClientIdentifier=mac"]),
        (v2("dhcp4: true, critical: true"), ["KeepConfiguration=yes"]),
        (v2("dhcp4: true, link-local: []"), ["LinkLocalAddressing=no"]),
        (v2("dhcp4: true, macaddress: '02:00:00:00:00:0A'"), ["MACAddress=02:00:00:00:00:0a"]),
        (v2("dhcp4: true, activation-mode: 'off'"), ["ActivationPolicy=always-down"]),
        (v2("dhcp4: true, nameservers: {search: [lab]}"), ["Domains=lab"]),
        (
            v2("dhcp4: true, dhcp4-overrides: {use-dns: no, route-metric: 7, use-mtu: no}"),
            ["UseDNS=no", "RouteMetric=7", "UseMTU=no"],
        ),
        (v2("match: {driver: [ixgbe, 'e1000*']}, mtu: 1400"), ["Driver=ixgbe e1000*"]),
        (v2("match: {driver: ena, name: 'en*'}, mtu: 1400"), ["Driver=ena", "Name=en*"]),
        (v2("match: {name: eth1}, mtu: 1400"), [f"PermanentMACAddress={MACS[1]}"]),
        (v2("match: {name: 'eth*'}, mtu: 1400"), [f"PermanentMACAddress={' '.join(MACS)}"]),
        (v2("addresses: [{10.0.0.2/24: {label: 'e:1', lifetime: 0}}]"), ["PreferredLifetime=0"]),
        (v2("dhcp4: yes, routing-policy: [{from: 10.0.0.0/8, table: 7}]"), ["From=10.0.0.0/8"]),
        (
            routed("to: 10.1.2.3/16, via: 10.0.0.1, metric: 0"),
            ["Destination=10.1.0.0/16", "Metric=0"],
        ),
        (routed("to: default, via: 10.0.0.1, table: 7, mtu: 1300"), ["Table=7", "MTUBytes=1300"]),
        (routed("to: 10.9.0.0/16, type: blackhole, via: 0.0.0.0"), ["Type=blackhole"]),
        (v1(port("mtu: 1400, subnets: [{type: dhcp}]")), ["MTUBytes=1400"]),
        (v1(port("subnets: [{type: dhcp, metric: 50}]")), ["RouteMetric=50"]),
        (v1(port("subnets: [{type: dhcp, dns_nameservers: 10.0.0.53}]")), ["DNS=10.0.0.53"]),
        (v1(port("subnets: [{type: dhcp, control: manual}]")), ["ActivationPolicy=manual"]),
        (v1(port("subnets: [{type: manual}]")), ["DHCP=no"]),
        (
            v1(port("subnets: [{type: dhcp, mtu: 9000}, {type: ipv6_slaac, mtu: 1480}]")),
            ["MTUBytes=9000", "IPv6MTUBytes=1480"],
        ),
        (v1(port("subnets: [{type: static, address: 10.0.0.2}]")), ["Address=10.0.0.2/24"]),
        (
            v1(port("subnets: [{type: static, address: 10.0.0.2, prefix: 8}]")),
            ["Address=10.0.0.2/8"],
        ),
        (v1(port(f"subnets: [{STATIC}, {{type: ipv6_slaac}}]")), ["IPv6AcceptRA=yes"]),
        (v1(port(f"keep_configuration: true, subnets: [{STATIC}]")), ["KeepConfiguration=yes"]),
        (
            v1(
                port(
                    "subnets: [{type: static, address: 10.0.0.2/24, gateway: 10.0.0.1, metric: 9}]"
                )
            ),
            ["Gateway=10.0.0.1", "Metric=9"],
        ),
        (
            v1(
                port("subnets: [{type: dhcp, routes: [{network: 10.9.0.0/16, gateway: 10.0.0.1}]}]")
            ),
            ["Destination=10.9.0.0/16"],
        ),
        (
            v1(port("subnets: [{type: dhcp}]"), "{type: nameserver, address: [10.0.0.53]}"),
            ["DNS=10.0.0.53"],
        ),
    ],
)
def test_a_setting_reaches_networkd(config: str, expected: list[str]) -> None:
    assert set(expected) <= set(clean(config)["zy-eth0.network"].splitlines())


@pytest.mark.parametrize(
    "route", ["to: 10.0.0.1, scope: link", "to: 10.0.0.1, via: 0.0.0.0, on-link: true"]
)
def test_a_route_without_a_gateway_is_on_the_link(route: str) -> None:
    text = clean(routed(route))["zy-eth0.network"]
    assert text.endswith("[Route]\nDestination=10.0.0.1/32\nScope=link\n")


def test_a_route_entry_goes_to_the_interface_of_its_gateway() -> None:
    files = clean(
        v1(
            "{type: route, destination: 0.0.0.0/0, gateway: 10.0.0.1/24, metric: 3}",
            port("subnets: [{type: dhcp}]"),
            port(f"subnets: [{STATIC}]", "eth1"),
        )
    )
    assert list(files) == ["zy-eth1.network"]
    assert "Gateway=10.0.0.1\nGatewayOnLink=yes\nMetric=3\n" in files["zy-eth1.network"]


def test_renaming_and_wake_on_lan_go_to_udev() -> None:
    renamed = clean(v2("match: {driver: ena}, set-name: wan, dhcp4: true"))
    assert renamed == {"90-platform-eth0.link": "[Match]\nDriver=ena\n\n[Link]\nName=wan\n"}
    named = clean(v1(port(f"mac_address: '{MACS[0]}'", "wan")))
    assert "Name=wan" in named["90-platform-wan.link"]
    woken = clean(v2("wakeonlan: true, dhcp4: true"))["90-platform-eth0.link"]
    assert "WakeOnLan=magic" in woken
    assert "NamePolicy=keep" in woken


def test_bond_and_bridge_parameters_are_the_same_in_both_versions() -> None:
    first = clean(
        v1(
            """{type: bond, name: bond0, bond_interfaces: [eth0, eth1], params: {bond-mode: 1,
            bond_miimon: 50, xmit_hash_policy: layer3+4, bond-primary: eth1, updelay: 200}}""",
            """{type: bridge, name: br0, bridge_interfaces: [bond0], subnets: [{type: dhcp}],
            params: {bridge_stp: 'on', bridge_fd: 4, bridge_pathcost: [bond0 50]}}""",
        )
    )
    second = clean("""
version: 2
bonds:
  bond0:
    interfaces: [eth0, eth1]
    parameters: {mode: active-backup, mii-monitor-interval: 50, transmit-hash-policy: layer3+4,
      primary: eth1, up-delay: 200ms}
bridges:
  br0: {interfaces: [bond0], dhcp4: true, parameters: {forward-delay: 4, path-cost: {bond0: 50}}}
""")
    assert first == second
    assert "MIIMonitorSec=50ms\nMode=active-backup\n" in first["zy-bond0.netdev"]
    assert "PrimarySlave=yes\nBond=bond0\n" in first["zy-eth1.network"]
    assert "[Bridge]\nCost=50\n" in first["zy-bond0.network"]
    assert "STP=yes\nForwardDelaySec=4s\n" in first["zy-br0.netdev"]


def test_a_later_pattern_does_not_take_an_interface_from_dhcp() -> None:
    files = clean("version: 2\nethernets: {eth0: {dhcp4: true}, rest: {match: {name: 'e*'}}}")
    assert "DHCP=ipv4" in files[min(files)]


def test_a_bond_keeps_the_mtu_of_its_members() -> None:
    files = clean(v2("mtu: 9000") + "\nbonds: {bond0: {interfaces: [eth0], dhcp4: true}}")
    assert "MTUBytes=9000" in files["zy-bond0.network"]


def test_a_bridge_with_the_name_of_a_container_bridge_is_managed() -> None:
    unmanaged = Path("os/rootfs/overlay/usr/lib/systemd/network/yy-container.network")
    assert f"Name={'* '.join(networkd.CONTAINER_PREFIXES)}*\n" in unmanaged.read_text()
    files = clean("version: 2\nbridges: {br-ex: {addresses: [10.0.0.2/24]}}")
    assert max(files) < unmanaged.name


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (v2("dhcp4: true, adresses: [10.0.0.2/24]"), "ethernets.eth0.adresses is ignored"),
        (v2("dhcp4: maybe"), "dhcp4 is ignored: 'maybe' is neither true nor false"),
        (v2("dhcp4: true, mtu: big"), "mtu is ignored: 'big' is not a number"),
        (v2("dhcp4: true, mtu: [1400]"), "mtu is ignored: it is not a single value"),
        (v2("dhcp4: true, nameservers: [10.0.0.53]"), "nameservers is ignored"),
        (v2("dhcp4: true, nameservers: {addresses: [dns]}"), "nameservers.addresses is ignored"),
        (v2("dhcp4: true, renderer: NetworkManager"), "renderer is ignored"),
        (v2("dhcp4: true, auth: {password: hunter2}"), "ethernets.eth0.auth is ignored"),
        (v2("match: {name: ens3}, set-name: wan"), "set-name is ignored"),
        (v2("match: {macaddress: '02:00:00:00:00:09'}"), "no interface has the MAC address"),
        (v2("match: {path: pci-1}"), "match.path is not supported: falling back"),
        (v2("addresses: [10.0.0.2/255.0.255.0]"), "is not a netmask"),
        (v2("routing-policy: [{from: lan, table: 7}]"), "routing-policy[0] is ignored"),
        (routed("to: nowhere, via: 10.0.0.1"), "routes[0] is ignored"),
        (routed("to: 'fd00::/8', via: 10.0.0.1"), "cannot be reached through"),
        (routed("to: default, via: 10.0.0.1, scope: link"), "scope is ignored"),
        ("version: 2\nwifis: {wlan0: {dhcp4: true}}", "wifis is ignored"),
        ("version: 2\nvlans: {v: {link: eth0}}", "vlans.v.id is missing"),
        ("version: 2\nbonds: {b: {parameters: {mode: best}}}", "mode is ignored"),
        ("version: 3", "neither 1 nor 2"),
        ("just text", "not a mapping"),
        (v1("{type: infiniband, name: ib0}"), "config[0] is ignored: the type 'infiniband'"),
        (v1(port("subnets: [{type: dchp}]")), "subnets[0] is ignored"),
        (v1("{type: route, destination: 10.0.0.0/8, gateway: 10.0.0.1}"), "config[0] is ignored"),
        (v1("{type: nameserver, address: 10.0.0.53, interface: x}"), "no interface 'x'"),
        (v1("{type: bridge, name: br0, params: {bridge_maxwait: 0}}"), "bridge_maxwait is ignored"),
    ],
)
def test_a_setting_without_effect_is_named(config: str, expected: str) -> None:
    notes = convert(config).notes
    assert any(expected in note for note in notes), notes
    assert "hunter2" not in str(notes)


def test_an_invalid_route_leaves_the_address() -> None:
    assert "Address=10.0.0.2/32" in texts(convert(routed("to: nowhere")))["zy-eth0.network"]


def test_a_disabled_config_leaves_the_default() -> None:
    assert clean("network: {config: disabled}") == {}


def test_byte_order_mark_and_crlf_make_no_difference() -> None:
    text = routed("to: default, via: 10.0.0.1")
    assert clean("\ufeff" + text.replace("\n", "\r\n")) == clean(text)


def test_openstack_bonds_and_vlans_get_valid_names() -> None:
    bond, vlan = "7d1c0c8e-bond-of-this-server", "7d1c0c8e-vlan-of-this-server"
    document = {
        "links": [
            {"id": "a", "type": "phy", "ethernet_mac_address": MACS[0]},
            {"id": bond, "type": "bond", "bond_links": ["a"], "bond_miimon": 70, "bond_x": 1},
            {"id": vlan, "type": "vlan", "vlan_link": bond, "vlan_id": 9},
        ],
        "networks": [{"link": vlan, "type": "ipv4_dhcp"}, {"link": "b", "type": "ipv4_dhcp"}],
    }
    found = links_to_metadata(lambda notes: network_data.read(document, notes), MACS, "net")
    assert "MIIMonitorSec=70ms" in texts(found)["zy-bond0.netdev"]
    assert "VLAN=vlan9" in texts(found)["zy-bond0.network"]
    assert found.notes == (
        "net: networks[1] is ignored: there is no link 'b'",
        "net: links[1].bond_x is ignored: it is not supported",
    )


def test_debian_files_name_what_they_skip() -> None:
    notes: list[str] = []
    text = (
        "iface\teth0  inet dhcp\n\tup ip route add 10.9.0.0/16 via 10.0.0.1\n\tup date\n\twpa-psk x"
    )
    (link,) = interfaces.read(text, notes)
    assert (link.dhcp4, [route.target for route in link.routes]) == (True, ["10.9.0.0/16"])
    assert [("'date'" in note, "wpa-psk" in note) for note in notes] == [(1, 0), (0, 1)]


def damaged(value: object, chance: random.Random) -> object:
    """Return `value` with some of its keys and values replaced by unsuitable ones."""
    if chance.random() < 0.06:
        return chance.choice([None, "", [], [[]], [{}], {"a": 1}, -1, "x\nInjected=1", "9" * 5000])
    if isinstance(value, dict):
        return {
            key if chance.random() > 0.03 else f"{key}\nInjected=1": damaged(item, chance)
            for key, item in value.items()
        }
    return [damaged(item, chance) for item in value] if isinstance(value, list) else value


def test_a_damaged_config_neither_crashes_nor_adds_lines() -> None:
    subnet = {"type": "static", "address": "10.0.0.2", "gateway": "10.0.0.1", "dns_search": ["a"]}
    bond = {"type": "bond", "name": "b", "bond_interfaces": ["p"], "params": {"primary": "p"}}
    route = {"type": "route", "destination": "10.9.0.0/16", "gateway": "10.0.0.1"}
    ethernet = {
        "match": {"name": "e*", "driver": "ena"},
        "addresses": ["10.0.0.2/24", {"10.0.0.3/24": {"label": "a"}}],
        "routes": [{"to": "default", "via": "10.0.0.1", "from": "10.0.0.2"}],
        "link-local": ["ipv6"],
    }
    bridge = {"interfaces": ["e"], "parameters": {"path-cost": {"e": 5}}}
    configs = [
        {"version": 1, "config": [{**bond, "subnets": [subnet]}, route]},
        {"version": 2, "ethernets": {"e": ethernet}, "bridges": {"b": bridge}},
    ]
    chance = random.Random(7)
    for _ in range(400):
        found = convert(json.dumps(damaged(chance.choice(configs), chance)))
        assert "Injected=" not in str(texts(found))

"""Tests for converting the platforms' network configs to systemd-networkd files."""

from __future__ import annotations

import json

import pytest

from services.config.sources import digitalocean as source
from services.config.sources import interfaces, network_config, network_data
from services.config.sources.decoding import parse_yaml
from services.config.sources.links import Link, Route, address, assign_macs
from services.config.sources.network_files import links_to_metadata
from services.config.sources.networkd import files
from tests.harness.mocks.clouds import Instance, digitalocean


def texts(links: tuple[Link, ...]) -> dict[str, str]:
    found = {}
    for file in files(links, []):
        assert isinstance(file.content, bytes)
        found[file.path.rpartition("/")[2].removeprefix("zy-")] = file.content.decode()
    return found


def settings(text: str) -> tuple[Link, ...]:
    notes: list[str] = []
    found = network_config.read(parse_yaml(text.encode(), notes, "network-config"), notes)
    assert notes == []
    return found


@pytest.mark.parametrize(
    ("text", "mask", "expected"),
    [
        ("10.0.0.2/24", "", "10.0.0.2/24"),
        ("10.0.0.2", "255.255.255.0", "10.0.0.2/24"),
        ("10.0.0.2/255.255.255.0", "", "10.0.0.2/24"),
        ("10.0.0.2", "24", "10.0.0.2/24"),
        ("10.0.0.2", "", "10.0.0.2/32"),
        ("2001:db8::2/64", "", "2001:db8::2/64"),
        ("2001:DB8::2", "ffff:ffff:ffff:ffff::", "2001:db8::2/64"),
        ("0.0.0.0", "0.0.0.0", "0.0.0.0/0"),
        ("::", "::", "::/0"),
    ],
)
def test_address_and_netmask_formats(text: str, mask: str, expected: str) -> None:
    assert address(text, mask) == expected


def test_dhcp_interfaces_use_the_default_config() -> None:
    assert settings("version: 1\nconfig:\n- {type: physical, name: eth0, subnets: [{type: dhcp}]}")
    assert not texts(settings("version: 2\nethernets:\n  all: {match: {name: e*}, dhcp4: true}"))
    assert not texts(network_data.read({"links": [{"id": "a", "type": "vif"}], "networks": []}, []))


def test_openstack_with_static_addresses() -> None:
    found = {
        "links": [
            {"id": "tap1", "type": "vif", "ethernet_mac_address": "FA:16:3E:DD:50:9A", "mtu": 1450}
        ],
        "networks": [
            {
                "id": "network0",
                "link": "tap1",
                "type": "ipv4",
                "ip_address": "198.18.0.10",
                "netmask": "255.255.255.248",
                "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "198.18.0.9"}],
            },
            {
                "id": "network1",
                "link": "tap1",
                "type": "ipv6",
                "ip_address": "fd00::a",
                "netmask": "ffff:ffff:ffff:ffff::",
                "routes": [{"network": "::", "netmask": "::", "gateway": "fd00::1"}],
            },
        ],
        "services": [{"type": "dns", "address": "198.18.0.53"}, {"type": "ntp", "address": "x"}],
    }
    assert texts(network_data.read(found, [])) == {
        "tap1.network": """\
[Match]
PermanentMACAddress=fa:16:3e:dd:50:9a

[Link]
MTUBytes=1450

[Network]
DHCP=no
IPv6AcceptRA=no
Address=198.18.0.10/29
Address=fd00::a/64
DNS=198.18.0.53

[Route]
Destination=0.0.0.0/0
Gateway=198.18.0.9
GatewayOnLink=yes

[Route]
Destination=::/0
Gateway=fd00::1
GatewayOnLink=yes
"""
    }


def test_bare_metal_with_bond_and_vlan() -> None:
    found = {
        "links": [
            {"id": "p0", "type": "phy", "ethernet_mac_address": "00:00:5e:00:53:01"},
            {"id": "p1", "type": "phy", "ethernet_mac_address": "00:00:5e:00:53:02"},
            {"id": "bond0", "type": "bond", "bond_links": ["p0", "p1"], "bond_mode": "802.3ad"},
            {
                "id": "vlan9",
                "type": "vlan",
                "vlan_link": "bond0",
                "vlan_id": 9,
                "vlan_mac_address": "00:00:5e:00:53:03",
            },
        ],
        "networks": [{"link": "vlan9", "type": "ipv4", "ip_address": "10.0.0.2", "netmask": "24"}],
    }
    rendered = texts(network_data.read(found, []))
    assert "Bond=bond0" in rendered["p0.network"]
    assert "Bond=bond0" in rendered["p1.network"]
    assert "Name=bond0\nKind=bond\n" in rendered["bond0.netdev"]
    assert "Mode=802.3ad" in rendered["bond0.netdev"]
    assert "VLAN=vlan9" in rendered["bond0.network"]
    assert "Kind=vlan\nMACAddress=00:00:5e:00:53:03\n\n[VLAN]\nId=9\n" in rendered["vlan9.netdev"]
    assert "Name=vlan9" in rendered["vlan9.network"]
    assert "Address=10.0.0.2/24" in rendered["vlan9.network"]


def test_version_2_with_vlan_and_bridge() -> None:
    rendered = texts(
        settings("""\
network:
  version: 2
  ethernets:
    id0:
      match: {macaddress: "52:54:00:12:34:00"}
      set-name: web
      addresses: [192.0.2.10/255.255.255.0, "2001:db8::a/64"]
      nameservers: {addresses: [192.0.2.53], search: [lab, home]}
      routes:
        - {to: default, via: 192.0.2.1, metric: 3}
        - {to: 10.0.0.0/8, via: 192.0.2.2}
    id1: {dhcp4: true, dhcp6: true}
  vlans:
    v5: {id: 5, link: id0, dhcp4: yes}
  bridges:
    br0: {interfaces: [id1]}
""")
    )
    assert (
        rendered["id0.network"]
        == """\
[Match]
PermanentMACAddress=52:54:00:12:34:00

[Network]
DHCP=no
VLAN=v5
Address=192.0.2.10/24
Address=2001:db8::a/64
DNS=192.0.2.53
Domains=lab home

[Route]
Destination=0.0.0.0/0
Gateway=192.0.2.1
GatewayOnLink=yes
Metric=3

[Route]
Destination=10.0.0.0/8
Gateway=192.0.2.2
GatewayOnLink=yes
"""
    )
    assert "Name=id1" in rendered["id1.network"]
    assert "Bridge=br0" in rendered["id1.network"]
    assert "DHCP=ipv4" in rendered["v5.network"]


def test_a_droplet_without_dhcp() -> None:
    document = digitalocean.document(Instance()) | {"features": {}}
    provider = source.provider()
    next(provider)
    provider.send(json.dumps(document).encode())
    with pytest.raises(StopIteration) as end:
        provider.send(None)
    public, private = (file.content.decode() for file in end.value.value.files)
    assert "PermanentMACAddress=52:54:00:12:34:56" in public
    assert "Address=192.0.2.3/24\nAddress=2001:db8::3/64\nAddress=10.17.0.5/16\n" in public
    assert public.count("[Route]") == 2
    assert "Gateway=192.0.2.1" in public
    assert "Address=10.1.2.3/16" in private
    assert "[Route]" not in private


PROXMOX = """\
auto lo
iface lo inet loopback

        dns_nameservers 192.0.2.53 192.0.2.54
        dns_search example.internal
auto eth0
iface eth0 inet static
        address 192.0.2.10
        netmask 255.255.255.0
        gateway 192.0.2.1
auto eth1
iface eth1 inet dhcp
"""
RACKSPACE = """\
# Used by ifup(8) and ifdown(8).
auto eth0
iface eth0 inet static
    address 192.0.2.10
    netmask 255.255.255.0
    gateway 192.0.2.1
    dns-nameservers 192.0.2.53 192.0.2.54
    hwaddress ether BC:76:4E:00:00:01
iface eth0 inet6 static
    address 2001:db8::a
    netmask 64
    gateway fe80::def
auto eth1
iface eth1 inet static
    address 10.1.2.3
    netmask 255.255.224.0
    post-up route add -net 10.208.0.0 netmask 255.240.0.0 gw 10.1.0.1 || true
"""


def test_debian_files_of_proxmox() -> None:
    macs = ["52:54:00:12:34:00", "52:54:00:12:34:01"]
    first, second = assign_macs(interfaces.read(PROXMOX, []), macs)
    assert (first.mac, second.mac) == tuple(macs)
    assert first.addresses == ("192.0.2.10/24",)
    assert first.nameservers == ("192.0.2.53", "192.0.2.54")
    assert (second.dhcp4, second.nameservers) == (True, ())


def test_debian_files_of_rackspace() -> None:
    first, second = interfaces.read(RACKSPACE, [])
    assert first.mac == "bc:76:4e:00:00:01"
    assert first.addresses == ("192.0.2.10/24", "2001:db8::a/64")
    assert first.routes == (Route("0.0.0.0/0", "192.0.2.1"), Route("::/0", "fe80::def"))
    assert second.routes == (Route("10.208.0.0/12", "10.1.0.1"),)


@pytest.mark.parametrize(
    "text",
    [
        "version: 2\nethernets: {eth0: {addresses: [192.0.2.300/24]}}",
        "version: 2\nethernets: {eth0: {addresses: [192.0.2.3/24], gateway4: router}}",
        "version: 1\nconfig: [{type: physical, name: eth0, subnets: [{type: static}]}]",
    ],
)
def test_invalid_config_is_reported_and_falls_back_to_dhcp(text: str) -> None:
    found = links_to_metadata(lambda _: settings(text), [], "network-config")
    assert found.files == ()
    assert found.notes[0].startswith("network-config: ")
    assert found.notes[0].endswith("falling back to DHCP")

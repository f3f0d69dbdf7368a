"""Tests with output in the format of systemd 257 and iproute2 6.15."""

from services.console.network import links

V6 = [0x20, 0x01, 0x0D, 0xB8, *[0] * 11, 1]
ETHERNET = {
    "Name": "eth0",
    "Type": "ether",
    "AdministrativeState": "configured",
    "HardwareAddress": [0x52, 0x54, 0, 0, 0, 10],
    "Addresses": [
        {"Family": 10, "Address": V6, "PrefixLength": 64, "ConfigSource": "NDisc"},
        {"Family": 2, "Address": [192, 0, 2, 7], "PrefixLength": 24, "ConfigSource": "DHCPv4"},
        {"Family": 2, "Address": [10, 0, 0, 1], "PrefixLength": 8, "ConfigState": "requesting"},
    ],
    "NTP": [{"Server": "time.example.org"}, {"Address": [192, 0, 2, 1]}],
}
NETWORKD = {"Interfaces": [{"Name": "lo", "Type": "loopback"}, ETHERNET]}
HOPS = [{"gateway": "192.0.2.1", "dev": "eth0"}, {"via": {"host": "fe80::1"}, "dev": "eth1"}]
ROUTES = {
    "IPv4": [
        {"type": "blackhole", "dst": "10.0.0.0/8"},
        {"type": "local", "dst": "192.0.2.7", "table": "local"},
        {"dst": "default", "nexthops": HOPS},
    ],
}
COUNTERS = "header\nheader\n  eth0:12345678901 2 3 4 0 0 0 0 50 6 7 8 0 0 0 0\n"


def test_interfaces() -> None:
    ethernet, loopback = links.interfaces(NETWORKD, COUNTERS)
    assert [(each["address"], each["source"]) for each in ethernet["addresses"]] == [
        ("192.0.2.7/24", "DHCPv4"),
        ("2001:db8::1/64", "router advertisement"),
    ]
    assert ethernet["mac"] == "52:54:00:00:00:0a"
    assert ethernet["ntp"] == ["time.example.org", "192.0.2.1"]
    assert ethernet["traffic"] == {
        "received": {"bytes": 12345678901, "errors": 3, "dropped": 4},
        "sent": {"bytes": 50, "errors": 7, "dropped": 8},
    }
    assert (loopback["name"], loopback["traffic"]) == ("lo", None)


def test_routes_start_with_the_default_and_omit_the_local_table() -> None:
    routes = links.routes(ROUTES)
    assert [(each["to"], each["via"], each["interface"]) for each in routes] == [
        ("default", "192.0.2.1", "eth0"),
        ("default", "fe80::1", "eth1"),
        ("10.0.0.0/8", "blackhole", ""),
    ]

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

import pytest

from services.cluster.flannel.options import Options
from services.cluster.flannel.testkit import HOST, ROUTES, UPLINK
from services.cluster.flannel.uplink import (
    HostNetwork,
    Interface,
    Route,
    UplinkError,
    choose,
)


def interface(name, *addresses):
    return Interface(name, tuple(map(IPv4Interface, addresses)))


TWO = HostNetwork(
    (
        interface("podman0", "10.1.1.1/24"),
        interface("dummy0", "169.254.1.1/32"),
        *HOST.interfaces,
        interface("eth1", "198.51.100.1/24", "198.51.100.2/24"),
    ),
    (*ROUTES, Route(IPv4Network("198.51.100.0/24"), "eth1", source="198.51.100.1")),
)


@pytest.mark.parametrize(
    ("options", "members", "address"),
    [
        (Options(), (), "192.0.2.1"),
        (Options(), ("198.51.100.9",), "198.51.100.1"),
        (Options(), ("198.51.100.2", "192.0.2.9"), "198.51.100.2"),
        (Options(iface=("eth7", "eth1")), (), "198.51.100.1"),
        (Options(iface=("198.51.100.2",)), (), "198.51.100.2"),
        (Options(iface_regex=(r"^198\.",)), (), "198.51.100.1"),
        (Options(iface_regex=("h1$",)), (), "198.51.100.1"),
        (Options(iface_can_reach="203.0.113.1"), (), "192.0.2.1"),
        (Options(public_ip="198.51.100.2"), (), "198.51.100.2"),
    ],
)
def test_choice(options, members, address):
    found = choose(TWO, options, [IPv4Address(member) for member in members])
    assert (str(found.address), str(found.public)) == (address, address)


def test_without_a_default_route():
    assert choose(replace(TWO, routes=()), Options()) == UPLINK


def test_behind_nat():
    found = choose(TWO, Options(public_ip="203.0.113.1"))
    assert found == replace(UPLINK, public=IPv4Address("203.0.113.1"))
    with pytest.raises(UplinkError, match="matches 203.0.113.1") as raised:
        choose(TWO, Options(iface=("203.0.113.1",)))
    assert "eth0 (192.0.2.1)" in raised.value.hint


@pytest.mark.parametrize(
    ("network", "expected"),
    [
        ("10.1.0.0/16", []),
        ("198.51.0.0/16", ["198.51.100.0/24"]),
        ("192.0.2.0/25", ["192.0.2.1/32"]),
        ("192.0.2.128/25", ["192.0.2.254/32"]),
    ],
)
def test_parts_of_the_network_that_the_host_uses(network, expected):
    assert [str(net) for net in TWO.attached(IPv4Network(network), UPLINK, None)] == expected

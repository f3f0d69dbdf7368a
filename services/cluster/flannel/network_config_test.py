from base64 import b64encode

import pytest

from services.cluster.flannel.network_config import ConfigError, parse
from services.cluster.flannel.testkit import config


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, (24, "10.1.1.0", "10.1.255.0")),
        ({"Network": "10.1.2.3/16"}, (24, "10.1.1.0", "10.1.255.0")),
        ({"Network": "10.1.0.0/24"}, (26, "10.1.0.64", "10.1.0.192")),
        ({"SubnetLen": 20, "SubnetMin": "10.1.0.0"}, (20, "10.1.0.0", "10.1.240.0")),
        (
            {"subnetlen": 0, "SUBNETMAX": "10.1.9.0", "SubnetMin": None},
            (24, "10.1.1.0", "10.1.9.0"),
        ),
    ],
)
def test_defaults_are_flannels(fields, expected):
    found = config(**fields)
    assert (found.subnet_len, str(found.subnet_min), str(found.subnet_max)) == expected
    assert found.notes == ()


@pytest.mark.parametrize("backend", [b"", b', "Backend": {"Type": "udp"}'])
def test_vxlan_replaces_udp_and_says_so(backend):
    found = parse(b'\xef\xbb\xbf{ "Network": "10.1.0.0/16"%s }\r\n' % backend)
    assert (found.backend.device, found.backend.port) == ("flannel.1", 8472)
    assert ["using vxlan" in note for note in found.notes] == [True]


def test_settings_without_effect_are_named():
    found = config(Netwrok=1, EnableIPv6=True, Backend={"Type": "host-gw", "VNI": 2})
    assert [note.split()[0] for note in found.notes] == ["EnableIPv6", "Backend.VNI", "Netwrok"]


def test_wireguard_keeps_its_key_out_of_messages():
    psk = b64encode(b"k" * 32).decode()
    found = config(Backend={"Type": "wireguard", "PSK": psk, "PersistentKeepaliveInterval": 25})
    assert (found.backend.psk, found.backend.keepalive, found.backend.port) == (
        b"k" * 32,
        25,
        51820,
    )
    assert psk not in repr(found) and "kkk" not in repr(found)
    with pytest.raises(ConfigError) as raised:
        config(Backend={"Type": "wireguard", "PSK": psk[:-4]})
    assert psk[:8] not in raised.value.render()


@pytest.mark.parametrize(
    ("backend", "mtu"),
    [
        ({"Type": "vxlan"}, 8950),
        ({"Type": "vxlan", "MTU": 1500}, 1450),
        ({"Type": "wireguard", "MTU": 9100}, 8920),
        ({"Type": "host-gw"}, 9000),
    ],
)
def test_mtu(backend, mtu):
    assert config(Backend=backend).backend.inner_mtu(9000) == mtu


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"Network": None}, "Network is missing"),
        ({"Network": "10.1.0.0"}, "not an IPv4 network"),
        ({"Network": "fd00::/48"}, "not an IPv4 network"),
        ({"Network": "0.0.0.0/0"}, "cannot be routed"),
        ({"Network": "10.1.0.0/29"}, "too small"),
        ({"SubnetLen": "24"}, "SubnetLen is not a whole number"),
        ({"SubnetLen": 17}, "not between 18 and 30"),
        ({"SubnetMin": "10.2.0.0"}, "outside of Network"),
        ({"SubnetMax": "10.1.3.1"}, "not the first address"),
        ({"SubnetMin": "10.1.9.0", "SubnetMax": "10.1.3.0"}, "is above"),
        ({"EnableIPv4": False}, "only IPv4"),
        ({"Backend": "vxlan"}, "Backend is not an object"),
        ({"Backend": {"Type": "aws-vpc"}}, "'aws-vpc' is not supported"),
        ({"Backend": {"Type": "vxlan", "Port": 70000}}, "Backend.Port is 70000"),
        ({"Backend": {"Type": "vxlan", "VNI": 16777215}}, "Backend.VNI"),
        ({"Backend": {"Type": "wireguard", "Mode": "ipv6"}}, "Backend.Mode"),
    ],
)
def test_invalid_settings(fields, message):
    with pytest.raises(ConfigError, match=message):
        config(**fields)


@pytest.mark.parametrize("data", [b"", b"{Network: 1}", b"[]", b"\xff", b"[" * 100_000], ids=len)
def test_not_an_object(data):
    with pytest.raises(ConfigError, match="it is not"):
        parse(data)

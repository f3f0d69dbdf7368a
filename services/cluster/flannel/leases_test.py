from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from services.cluster.flannel.leases import Endpoint, decode, select_peers
from services.cluster.flannel.testkit import config, endpoint, lease


def value(number, **changes):
    return replace(endpoint(number), **changes).encode()


def test_values_have_flannels_format():
    assert value(2) == (
        b'{"PublicIP":"192.0.2.2","PublicIPv6":null,"BackendType":"vxlan",'
        b'"BackendData":{"VNI":1,"VtepMAC":"02:00:00:00:00:02"}}'
    )
    wireguard = Endpoint(IPv4Address("192.0.2.2"), "wireguard", public_key=bytes(32), port=51820)
    assert wireguard.to_json()["BackendData"] == {"PublicKey": "A" * 43 + "=", "Port": 51820}
    assert decode("10.1.2.0-24", wireguard.encode()).endpoint == wireguard


def test_dual_stack_and_old_leases_are_routed():
    values = [
        ("10.1.2.0-24&fd00::-64", value(2)),
        ("10.1.3.0-24", value(3).replace(b'"VNI":1,', b"")),
    ]
    peers, notes = select_peers(values, config(), lease(1), ())
    assert ([str(peer.subnet) for peer in peers], notes) == (["10.1.2.0/24", "10.1.3.0/24"], [])


@pytest.mark.parametrize(
    ("name", "data", "reason"),
    [
        ("x\n", value(3), "does not name a subnet"),
        ("10.1.3.1-24", value(3), "does not name a subnet"),
        ("10.1.3.0-24", b"\xff", "not JSON"),
        ("10.1.3.0-24", b"[]", "not a JSON object"),
        ("10.1.3.0-24", b'{"PublicIP": 7}', "wrong type"),
        ("10.1.3.0-24", b'{"PublicIP": "127.0.0.1"}', "cannot be a machine's"),
        ("10.1.3.0-24", b'{"PublicIP": "192.0.2.3"}', 'its backend is ""'),
        ("0.0.0.0-0", value(3), "outside of the network"),
        ("10.1.1.128-25", value(3), "overlaps this machine's subnet"),
        ("10.1.9.0-24", value(3), "overlaps the host's network"),
        ("10.1.3.0-24", value(3, address=IPv4Address("192.0.2.1")), "--iface"),
        ("10.1.3.0-24", value(3, address=IPv4Address("10.1.3.4")), "a container's address"),
        ("10.1.3.0-24", value(3, mac="02:00:00:00:00:03\nlink delete eth0"), "VtepMAC"),
        ("10.1.3.0-24", value(3, mac="00:00:00:00:00:00"), "VtepMAC"),
        ("10.1.3.0-24", value(3, mac="ff:ff:ff:ff:ff:ff"), "VtepMAC"),
        ("10.1.3.0-24", value(3, mac=endpoint(2).mac), "of 192.0.2.2"),
        ("10.1.3.0-24", value(3, mac=endpoint(1).mac), "of this machine"),
        ("10.1.3.0-24", value(3, vni=2), "VNI"),
    ],
)
def test_a_bad_lease_is_named_and_harms_no_other(name, data, reason):
    values = [("10.1.1.0-24", value(1)), ("10.1.2.0-24", value(2)), (name, data)]
    peers, (note,) = select_peers(values, config(), lease(1), [IPv4Network("10.1.9.0/28")])
    assert peers == [lease(2)]
    assert reason in note and "\n" not in note

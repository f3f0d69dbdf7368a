import socket
import struct
from base64 import b64encode
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from services.cluster.flannel import netlink, wireguard
from services.cluster.flannel.leases import Endpoint, Lease
from services.cluster.flannel.netlink import attribute, attributes, nested
from services.cluster.flannel.network_config import Backend
from services.cluster.flannel.wireguard import (
    Device,
    KeyPair,
    WireGuardError,
    load_keys,
    peers_of,
)

BACKEND = Backend("wireguard", 51820, psk=b"s" * 32, keepalive=25)
KEYS = KeyPair(b"p" * 32, b"P" * 32)


class Kernel:
    """A device that behaves as linux/wireguard.h describes, with that file's numbers."""

    def __init__(self):
        self.peers, self.written = {}, []

    def call(self, family, command, payload, *, dump=False):
        device = dict(attributes(payload))
        assert (family, device[2], dump) == ("wireguard", b"flannel-wg\0", command == 0)
        assert 5 not in device, "the only flag of a device replaces all peers"
        if dump:
            peers = (nested(0, attribute(1, k), nested(9, p[9])) for k, p in self.peers.items())
            return [attribute(2, device[2]), *(nested(8, peer) for peer in peers)]
        for _, encoded in attributes(device.get(8, b"")):
            peer = dict(attributes(encoded))
            (flags,) = struct.unpack("=I", peer[3])
            self.written.append((peer[1][0], flags))
            self.peers[peer[1]] = peer
            if flags & 1:
                del self.peers[peer[1]]
        return []


@pytest.fixture
def kernel(monkeypatch):
    fake = Kernel()
    monkeypatch.setattr(netlink, "call", fake.call)
    return fake


def lease(number, port=0):
    address, key = IPv4Address(f"192.0.2.{number}"), bytes([number]) * 32
    endpoint = Endpoint(address, "wireguard", public_key=key, port=port)
    return Lease(IPv4Network(f"10.1.{number}.0/24"), endpoint)


def test_a_peer_has_all_its_settings(kernel):
    Device().configure(BACKEND, KEYS, peers_of(BACKEND, [lease(2)]))
    (peer,) = kernel.peers.values()
    family = struct.pack("=H", socket.AF_INET)
    assert (peer[2], peer[5]) == (b"s" * 32, struct.pack("=H", 25))
    assert peer[4] == family + bytes([0xCA, 0x6C, 192, 0, 2, 2]) + bytes(8)
    ((_, allowed),) = attributes(peer[9])
    assert dict(attributes(allowed)) == {1: family, 2: bytes([10, 1, 2, 0]), 3: bytes([24])}


def test_a_change_leaves_the_other_peers_alone(kernel):
    device = Device()
    device.configure(BACKEND, KEYS, peers_of(BACKEND, [lease(n) for n in range(2, 200)]))
    assert len(kernel.peers) == 198
    kernel.written.clear()
    leases = [lease(3, port=7), *(lease(n) for n in range(4, 201))]
    device.configure(BACKEND, KEYS, peers_of(BACKEND, leases))
    assert kernel.written == [(2, 1), (3, 0), (200, 2)]


def test_a_new_process_keeps_the_sessions(kernel):
    peers = peers_of(BACKEND, [lease(2), replace(lease(2), subnet=IPv4Network("10.1.9.0/24"))])
    Device().configure(BACKEND, KEYS, peers)
    Device().configure(BACKEND, KEYS, peers)
    assert kernel.written == [(2, 2), (2, 0)]


def test_the_key_is_private_and_stays(tmp_path):
    path = tmp_path / "new" / "wgkey"
    keys = load_keys(path)
    assert (load_keys(path), path.stat().st_mode & 0o777) == (keys, 0o600)
    assert repr(keys.private) not in repr(keys)
    path.write_text("damaged")
    with pytest.raises(WireGuardError, match="not a WireGuard key"):
        load_keys(path)


def test_the_public_key_is_that_of_rfc_7748(tmp_path):
    private = bytes.fromhex("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a")
    (tmp_path / "key").write_bytes(b64encode(private) + b"\n")
    public = "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a"
    assert wireguard.load_keys(tmp_path / "key").public.hex() == public


def test_netlink_with_the_kernels_own_family():
    families = [dict(attributes(reply))[2] for reply in netlink.call("nlctrl", 3, b"", dump=True)]
    assert b"nlctrl\0" in families
    with pytest.raises(FileNotFoundError):
        netlink.call("no-such-family", 0, b"")

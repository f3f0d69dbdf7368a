"""WireGuard's keys, and the peers of its device through the netlink API of linux/wireguard.h.

Peers are added, updated and removed singly, so the sessions with the others go on.
"""

from __future__ import annotations

import os
import socket
import struct
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from services.cluster.flannel import netlink
from services.cluster.flannel.leases import Lease
from services.cluster.flannel.netlink import attribute, attributes, nested
from services.cluster.flannel.network_config import Backend, decode_key
from services.cluster.flannel.state import write_if_changed
from services.cluster.flannel.uplink import TIMEOUT_S
from services.lib import proc
from services.lib.errors import StrakeError

_FAMILY = "wireguard"
_GET_DEVICE = 0
_SET_DEVICE = 1
# The attributes of a device.
_IFNAME = 2
_PRIVATE_KEY = 3
_LISTEN_PORT = 6
_PEERS = 8
# The attributes of a peer.
_PUBLIC_KEY = 1
_PRESHARED_KEY = 2
_FLAGS = 3
_ENDPOINT = 4
_KEEPALIVE = 5
_ALLOWED_IPS = 9
# The attributes of an allowed IP range.
_IP_FAMILY = 1
_IP_ADDRESS = 2
_IP_PREFIX = 3
# The flags of a peer.
_REMOVE_ME = 1
_REPLACE_ALLOWED_IPS = 2

_LIST_ITEM = 0
"""The attribute type of each entry in a list of peers or of allowed IP ranges."""
_PEERS_PER_MESSAGE = 50
_PKCS8_X25519 = bytes.fromhex("302e020100300506032b656e04220420")
"""What precedes an X25519 private key in its DER encoding (RFC 8410)."""


class WireGuardError(StrakeError):
    """The key or the device cannot be used."""


@dataclass(frozen=True, slots=True)
class KeyPair:
    """This machine's keys."""

    private: bytes = field(repr=False)
    public: bytes


@dataclass(frozen=True, slots=True)
class Peer:
    """The settings of a peer."""

    address: IPv4Address
    port: int
    subnets: frozenset[IPv4Network]
    psk: bytes = field(repr=False)
    keepalive: int


def load_keys(path: Path) -> KeyPair:
    """Read the private key in `wg`'s format, or create it. Raises StrakeError or OSError."""
    if not path.exists():
        key = bytearray(os.urandom(32))
        # Clamp the key, as in RFC 7748, section 5.
        key[0] &= 248
        key[31] = (key[31] & 127) | 64
        write_if_changed(path, b64encode(key).decode(), 0o600)
    try:
        private = decode_key(path.read_text())
    except ValueError:
        raise WireGuardError(
            f"{path} is not a WireGuard key", "delete it to get a new one"
        ) from None
    argv = ["openssl", "pkey", "-inform", "DER", "-pubout", "-outform", "DER"]
    result = proc.run(argv, stdin=_PKCS8_X25519 + private, timeout=TIMEOUT_S)
    # The public key is the last 32 bytes of its DER encoding.
    return KeyPair(private, result.stdout[-32:])


def peers_of(backend: Backend, leases: Sequence[Lease]) -> dict[bytes, Peer]:
    """Return the peers by public key. Leases with the same key become one peer with all subnets."""
    peers: dict[bytes, Peer] = {}
    for lease in leases:
        endpoint = lease.endpoint
        known = peers.get(endpoint.public_key)
        subnets = frozenset((lease.subnet, *(known.subnets if known else ())))
        peers[endpoint.public_key] = Peer(
            endpoint.address, endpoint.port or backend.port, subnets, backend.psk, backend.keepalive
        )
    return peers


class Device:
    """The kernel's WireGuard device."""

    def __init__(self) -> None:
        self._written: Mapping[bytes, Peer] = {}
        """The peers as they were last written. Changes are found by comparing with these, and not
        with the kernel's endpoints, because the kernel updates those itself when a peer roams."""

    def configure(self, backend: Backend, keys: KeyPair, peers: Mapping[bytes, Peer]) -> None:
        """Set the key, the port and the peers. Raises WireGuardError."""
        name = attribute(_IFNAME, backend.device.encode() + b"\0")
        # The kernel ignores a key and a port that it has already.
        private_key = attribute(_PRIVATE_KEY, keys.private)
        port = attribute(_LISTEN_PORT, _u16(backend.port))
        try:
            netlink.call(_FAMILY, _SET_DEVICE, name + private_key + port)
            present = _allowed_ips(netlink.call(_FAMILY, _GET_DEVICE, name, dump=True))
            changes = self._changes(present, peers)
            for start in range(0, len(changes), _PEERS_PER_MESSAGE):
                batch = nested(_PEERS, *changes[start : start + _PEERS_PER_MESSAGE])
                netlink.call(_FAMILY, _SET_DEVICE, name + batch)
        except OSError as error:
            where = f"{backend.device} on UDP port {backend.port}"
            raise WireGuardError(f"cannot configure {where}: {error.strerror or error}") from error
        self._written = peers

    def _changes(
        self, present: Mapping[bytes, frozenset[IPv4Network]], peers: Mapping[bytes, Peer]
    ) -> list[bytes]:
        changes = [_removal(key) for key in present if key not in peers]
        for key, peer in peers.items():
            has_other_subnets = present.get(key) != peer.subnets
            if has_other_subnets or self._written.get(key) != peer:
                flags = _REPLACE_ALLOWED_IPS if has_other_subnets else 0
                changes.append(_update(key, peer, flags))
        return changes


def _allowed_ips(replies: Sequence[bytes]) -> dict[bytes, frozenset[IPv4Network]]:
    """Return the IPv4 networks of each peer. A peer can continue in the next reply."""
    by_key: dict[bytes, set[IPv4Network]] = {}
    for reply in replies:
        device = dict(attributes(reply))
        for _, encoded in attributes(device.get(_PEERS, b"")):
            peer = dict(attributes(encoded))
            networks = by_key.setdefault(peer[_PUBLIC_KEY], set())
            networks.update(_ipv4_networks(peer.get(_ALLOWED_IPS, b"")))
    return {key: frozenset(networks) for key, networks in by_key.items()}


def _ipv4_networks(allowed_ips: bytes) -> list[IPv4Network]:
    ranges = (dict(attributes(allowed)) for _, allowed in attributes(allowed_ips))
    return [
        IPv4Network((fields[_IP_ADDRESS], fields[_IP_PREFIX][0]), strict=False)
        for fields in ranges
        if fields[_IP_FAMILY] == _u16(socket.AF_INET)
    ]


def _removal(key: bytes) -> bytes:
    return nested(
        _LIST_ITEM, attribute(_PUBLIC_KEY, key), attribute(_FLAGS, struct.pack("=I", _REMOVE_ME))
    )


def _update(key: bytes, peer: Peer, flags: int) -> bytes:
    sockaddr_in = _u16(socket.AF_INET) + struct.pack("!H4s8x", peer.port, peer.address.packed)
    allowed = (
        nested(
            _LIST_ITEM,
            attribute(_IP_FAMILY, _u16(socket.AF_INET)),
            attribute(_IP_ADDRESS, subnet.network_address.packed),
            attribute(_IP_PREFIX, bytes((subnet.prefixlen,))),
        )
        for subnet in sorted(peer.subnets)
    )
    return nested(
        _LIST_ITEM,
        attribute(_PUBLIC_KEY, key),
        attribute(_PRESHARED_KEY, peer.psk or bytes(32)),
        attribute(_FLAGS, struct.pack("=I", flags)),
        attribute(_ENDPOINT, sockaddr_in),
        attribute(_KEEPALIVE, _u16(peer.keepalive)),
        nested(_ALLOWED_IPS, *allowed),
    )


def _u16(number: int) -> bytes:
    return struct.pack("=H", number)

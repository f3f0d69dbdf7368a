"""Finding the members through etcd's v2 discovery protocol.

This module calls the discovery service in etcd's place, and etcd only gets the resulting list. That
way workers, which run no etcd, can use the same URL, and the URL stays out of etcd's environment.
The URL is a credential, so no message quotes it.
"""

from __future__ import annotations

import hashlib
from urllib.parse import urlsplit

from services.etcd.client.discovery import Discovery
from services.etcd.client.errors import DiscoveryError
from services.fleet import addresses
from services.lib.machine.identity import PEER_PORT, member_url


def members(url: str) -> tuple[str, ...]:
    """Return the addresses of the registered members, oldest first. Raises DiscoveryError."""
    entries = Discovery(url).entries().values()
    try:
        # An entry is NAME=URL, such as `10.0.0.1=https://10.0.0.1:2380`.
        peers = [urlsplit(entry.partition("=")[2]) for entry in entries]
        if all(peer.scheme == "https" for peer in peers):
            return tuple(dict.fromkeys(addresses.parse(peer.hostname or "") for peer in peers))
    except (ValueError, addresses.AddressError):
        message = f"{urlsplit(url).netloc} does not respond like a discovery service"
        raise DiscoveryError(message) from None
    raise DiscoveryError(
        "the discovery token belongs to a cluster without TLS", "each cluster needs a new token"
    )


def register(url: str, address: str) -> None:
    """Register a member, unless its address is registered already. Raises DiscoveryError."""
    key = hashlib.sha256(address.encode()).hexdigest()[:16]
    Discovery(url).register(key, f"{address}={member_url(address, PEER_PORT)}")

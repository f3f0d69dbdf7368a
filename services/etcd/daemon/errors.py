"""Errors that prevent a member from starting or serving."""

from __future__ import annotations

from services.lib.errors import StrakeError


class ServerError(StrakeError):
    """The base class of the errors of members, proxies and the discovery service."""


class BootstrapError(ServerError):
    """The member cannot create, join or rejoin a cluster."""


class ClusterFullError(BootstrapError):
    """The discovery token already lists a complete cluster, whose members have `peer_urls`."""

    def __init__(self, size: int, peer_urls: tuple[str, ...]) -> None:
        super().__init__(
            f"discovery: cluster is full, its size is {size}",
            "add this member with etcdctl member add, or set --discovery-fallback=proxy; "
            "each new cluster needs a new discovery token",
        )
        self.peer_urls = peer_urls


class PeerError(ServerError):
    """A peer connection failed, was rejected, or violated the protocol."""


class UpstreamPeerError(PeerError):
    """The peer is upstream etcd, which speaks another peer protocol."""


class CorruptionError(ServerError):
    """This member's data differs from its peers' data."""


class RemovedError(PeerError):
    """A member was permanently removed from the cluster."""

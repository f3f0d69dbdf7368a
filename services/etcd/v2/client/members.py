"""The members API, `/v2/members`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from services.etcd.v2.client import wire
from services.etcd.v2.client.errors import ClientError
from services.etcd.v2.client.failover import FailoverClient
from services.etcd.v2.client.transport import Request

_PREFIX = "/v2/members"


class Member(NamedTuple):
    """A member. The ID is hexadecimal. A member that has never started has no name."""

    id: str
    name: str
    peer_urls: list[str]
    client_urls: list[str]


class Members:
    """Operations on the membership of a cluster. They raise ClientError."""

    def __init__(self, cluster: FailoverClient) -> None:
        self._cluster = cluster

    def all(self) -> list[Member]:
        """Return all members."""
        return [_member(each) for each in wire.items(self._get(_PREFIX), "members", dict)]

    def leader(self) -> Member:
        """Return the leader."""
        return _member(self._get(f"{_PREFIX}/leader"))

    def sync(self) -> None:
        """Replace the cluster's endpoints with the client URLs that the members advertise."""
        self._cluster.set_endpoints(url for member in self.all() for url in member.client_urls)

    def add(self, peer_url: str) -> Member:
        """Add a member, and return it."""
        response = self._cluster.send(_with_peer_urls("POST", _PREFIX, [peer_url]))
        if response.status == 409:
            raise wire.rejection(response)
        wire.expect_status(response, 201)
        return _member(wire.decode(response))

    def update(self, member_id: str, peer_urls: Sequence[str]) -> None:
        """Replace the peer URLs of a member."""
        target = _PREFIX + wire.escape_path(member_id)
        response = self._cluster.send(_with_peer_urls("PUT", target, peer_urls))
        if response.status in (404, 409):
            raise wire.rejection(response)
        wire.expect_status(response, 204)

    def remove(self, member_id: str) -> None:
        """Remove a member. It is not an error if the member has been removed before."""
        response = self._cluster.send(Request("DELETE", _PREFIX + wire.escape_path(member_id)))
        wire.expect_status(response, 204, 410)

    def _get(self, target: str) -> wire.Document:
        response = self._cluster.send(Request("GET", target))
        wire.expect_status(response, 200)
        return wire.decode(response)


def _with_peer_urls(method: str, target: str, urls: Sequence[str]) -> Request:
    from services.etcd.urls import parse_urls  # slow to import, because it uses dataclasses

    try:
        return wire.json_request(method, target, {"peerURLs": parse_urls(urls)})
    except ValueError as error:
        raise ClientError(str(error)) from error


def _member(document: wire.Document) -> Member:
    return Member(
        wire.field(document, "id", ""),
        wire.field(document, "name", ""),
        wire.items(document, "peerURLs", str),
        wire.items(document, "clientURLs", str),
    )

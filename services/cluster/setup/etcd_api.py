"""Blocking calls to a member's etcd, for a machine that may have no etcd or fleetd of its own."""

from __future__ import annotations

import json
import re
import socket
import ssl
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from services.etcd.client import json_api
from services.etcd.client.errors import ResponseError
from services.etcd.client.json_api import Json, Request, base64
from services.fleet import interfaces
from services.lib.errors import StrakeError
from services.lib.http.http1 import Response
from services.lib.http.tls import client_context
from services.lib.machine.identity import API_PORT, CLIENT_PORT, PEER_PORT, Paths, member_url

LOOPBACK = "127.0.0.1"
_CONNECT_TIMEOUT_S = 2.0
_REQUEST_TIMEOUT_S = 10.0
_PROBES = 8
_PROXY_DELAY_S = 0.5
"""The time that a proxy gets to pass on a connection that it has accepted."""
_ACTIVE_PEER = re.compile(
    rb'^etcd_network_active_peers{.*Remote="([0-9a-f]+)".*} 1(?:\.0)?$', re.MULTILINE
)
"""A line of etcd's metrics for a peer that is connected. The group is its ID, in hexadecimal."""


class MembershipError(StrakeError):
    """The membership cannot be read or changed now."""


class UnreachableError(MembershipError):
    """Nothing responds at an address."""


class CertificateError(MembershipError):
    """Something responds, but the TLS handshake fails."""


@dataclass(frozen=True, slots=True)
class Member:
    """An entry of etcd's member list."""

    id: int
    address: str
    is_founder: bool = False
    """Whether the entry has a name.

    A *founder* is one of the members with which the cluster was created. etcd lists a founder with
    its name from the beginning, but a member that was added later has no name until it first
    starts. So this field is meaningful only while `has_started` is False.
    """
    has_started: bool = False
    is_learner: bool = False


@dataclass(frozen=True, slots=True)
class Etcd:
    """The etcd at an address, called with the `root` certificate. Methods raise MembershipError."""

    host: str
    paths: Paths

    def members(self) -> list[Member]:
        """Return the current members. Only a voting member with a quorum can tell."""
        return _listed(self._call("list", {"linearizable": True}))

    def last_known_members(self) -> list[Member]:
        """Return the members that this etcd last knew of. Asking needs no quorum.

        A host that has no data yet, and is waiting to create a cluster, returns an empty list.
        """
        response = self._exchange(PEER_PORT, self.paths.peer_certificate, Request("/members"))
        try:
            return _members(json.loads(response.body), "id")
        except (ValueError, TypeError, LookupError) as error:
            raise UnreachableError(f"{self.host} sent an invalid list of members") from error

    def cluster_id(self) -> str:
        """Return the ID of this etcd's cluster, or "" if it has no data. Asking needs no quorum."""
        response = self._exchange(PEER_PORT, self.paths.peer_certificate, Request("/members"))
        return response.headers.get("x-etcd-cluster-id", "")

    def connected_peers(self) -> set[int]:
        """Return the IDs of the members that this one reaches at their peer URLs."""
        response = self._exchange(CLIENT_PORT, self.paths.root_certificate, Request("/metrics"))
        if response.status != 200:
            raise MembershipError(f"etcd at {self.host} refused its metrics: {response.reason}")
        return {int(peer, 16) for peer in _ACTIVE_PEER.findall(response.body)}

    def certificate_at(self, port: int) -> str:
        """Return a port's certificate. The server must have its key, but any issuer is accepted."""
        try:
            return ssl.get_server_certificate((self.host, port), timeout=_CONNECT_TIMEOUT_S)
        except OSError as error:
            raise UnreachableError(f"port {port} of {self.host} does not respond") from error

    def is_this_machine(self, port: int) -> bool:
        """Return whether connections to the host's port come back here, as through a floating IP.

        One connection cannot be recognized when it arrives, because NAT may change its address and
        port. So this opens `_PROBES` connections, and checks whether the same port on this machine
        has gained at least that many clients.
        """
        before = interfaces.clients_of(port)
        try:
            with ExitStack() as probes:
                for _ in range(_PROBES):
                    probe = socket.create_connection((self.host, port), _CONNECT_TIMEOUT_S)
                    probes.enter_context(probe)
                time.sleep(_PROXY_DELAY_S)
                return len(interfaces.clients_of(port) - before) >= _PROBES
        except OSError as error:
            raise UnreachableError(f"port {port} of {self.host} does not respond") from error

    def machine_can_read(self, key: str) -> bool:
        """Return whether a key exists, as seen with this machine's own certificate."""
        request = {"key": base64(key)}
        return bool(self.post("kv/range", request, self.paths.certificate).get("kvs"))

    def check_fleet(self) -> None:
        """Check that fleetd serves a member's API at this address."""
        self._exchange(API_PORT, self.paths.certificate, Request("/fleet/v1/cluster/hello"))

    def check_client_port(self) -> None:
        """Check that etcd answers this machine, which may be a worker."""
        self._exchange(CLIENT_PORT, self.paths.certificate, Request("/version"))

    def add_learner(self, address: str) -> list[Member]:
        request = {"peerURLs": [member_url(address, PEER_PORT)], "isLearner": True}
        return _listed(self._call("add", request))

    def promote(self, member: Member) -> None:
        self._call("promote", {"ID": str(member.id)})

    def remove(self, member: Member) -> None:
        self._call("remove", {"ID": str(member.id)})

    def update(self, member: Member, address: str) -> None:
        self._call("update", {"ID": str(member.id), "peerURLs": [member_url(address, PEER_PORT)]})

    def get(self, key: str) -> tuple[bytes, int] | None:
        """Return a key's value and revision."""
        return json_api.key_values(self.post("kv/range", {"key": base64(key)})).get(key)

    def put_for(self, key: str, value: bytes, seconds: int) -> None:
        """Write a key that expires."""
        lease = self.post("lease/grant", {"TTL": str(seconds)})["ID"]
        self.post("kv/put", {"key": base64(key), "value": base64(value), "lease": lease})

    def amend(self, key: str, revision: int, value: bytes) -> None:
        """Replace a key's value but not its lease, unless it has changed since `revision`."""
        name = base64(key)
        unchanged = {"key": name, "target": "MOD", "mod_revision": str(revision)}
        put = {"key": name, "value": base64(value), "ignore_lease": True}
        self.post("kv/txn", {"compare": [unchanged], "success": [{"request_put": put}]})

    def _call(self, action: str, request: Mapping[str, object]) -> Json:
        return self.post(f"cluster/member/{action}", request)

    def post(
        self, path: str, request: Mapping[str, object], certificate: Path | None = None
    ) -> Json:
        """Call `/v3/PATH`."""
        call = Request(f"/v3/{path}", request, needs_leader=True)
        response = self._exchange(CLIENT_PORT, certificate or self.paths.root_certificate, call)
        try:
            return json_api.result(response)
        except ValueError as error:
            raise UnreachableError(f"{self.host} does not respond like etcd") from error
        except ResponseError as error:
            action = " ".join(path.split("/")[-2:])
            message = f"etcd at {self.host} refused `{action}`: {error.reason}"
            raise MembershipError(message) from error

    def _exchange(self, port: int, certificate: Path, request: Request) -> Response:
        context = client_context(
            ca_file=str(self.paths.ca), cert_file=str(certificate), key_file=str(self.paths.key)
        )
        try:
            return json_api.send(
                member_url(self.host, port),
                request,
                context,
                connect_timeout_s=_CONNECT_TIMEOUT_S,
                timeout_s=_REQUEST_TIMEOUT_S,
            )
        except ssl.SSLError as error:
            reason = getattr(error, "verify_message", None) or error.reason or error
            raise CertificateError(
                f"{self.host} and this machine do not accept each other's certificates: {reason}",
                "check the clocks, and that the config has the cluster's current CA",
            ) from error
        except OSError as error:
            reason = error.strerror or "timed out"
            raise UnreachableError(
                f"port {port} of {self.host} does not respond: {reason}"
            ) from error


def _listed(response: Mapping[str, Any]) -> list[Member]:
    return _members(response.get("members", ()), "ID")


def _members(entries: Iterable[Mapping[str, Any]], id_field: str) -> list[Member]:
    return [
        Member(
            id=int(entry[id_field]),
            address=urlsplit(entry["peerURLs"][0]).hostname or "",
            is_founder=bool(entry.get("name")),
            has_started=bool(entry.get("clientURLs")),
            is_learner=bool(entry.get("isLearner")),
        )
        for entry in entries
    ]

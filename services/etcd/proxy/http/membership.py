"""Tracking of the cluster's members, whose peer URLs are stored in `proxy/cluster`.

The file has upstream etcd's format, so the cluster ID is in `proxy/cluster-id`. All peers
are asked, because a machine that was installed again can respond at its old URLs for another
cluster. Such a stray member gets no requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import random
import ssl
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.etcd.daemon.errors import PeerError
from services.etcd.peers.rpc_client import call_url
from services.etcd.proxy.errors import describe
from services.etcd.proxy.http.connections import Connections, Timeouts, host_header
from services.etcd.proxy.http.endpoints import Endpoints
from services.etcd.storage.errors import DataDirError
from services.etcd.urls import parse_urls
from services.lib import files
from services.lib.http.http1 import encode_request
from services.lib.runtime import tasks

log = logging.getLogger("strake.etcd.proxy")

_TIMEOUT = 10.0
_GRACE = 1.0
"""Seconds that other peers have after a usable response, so that a dead peer delays little."""
_RETRY_INTERVAL = 1.0
"""Seconds between refreshes while an endpoint has failed or no peer responds."""
_MOVE_HINT = "to follow that cluster instead, stop the proxy and delete {directory}"


@dataclass(frozen=True, slots=True)
class MemberUrls:
    """The URLs of all members. Learners serve few requests, so their client URLs are left out."""

    peers: tuple[str, ...]
    clients: tuple[str, ...]
    cluster: str
    """The cluster ID, or empty if the peer did not send it."""
    clients_by_peer: Mapping[str, Sequence[str]]
    """For each peer URL, the client URLs of the same member."""

    @classmethod
    def parse(cls, members: Iterable[Mapping[str, Any]], cluster: str = "") -> MemberUrls:
        """Read a JSON member list. Raises PeerError."""
        try:
            peers = parse_urls(url.rstrip("/") for m in members for url in m["peerURLs"])
            voters = [m for m in members if not m.get("isLearner")]
            clients = {str(url) for m in voters for url in m.get("clientURLs") or ()}
            by_peer = {
                url: m.get("clientURLs") or ()
                for m in voters
                for url in parse_urls(peer_url.rstrip("/") for peer_url in m["peerURLs"])
            }
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            raise PeerError(f"invalid member list: {error}") from error
        return cls(peers, tuple(sorted(clients)), cluster, by_peer)


def read_cluster_file(path: Path) -> tuple[str, ...]:
    """Return the stored peer URLs. Raises DataDirError, OSError."""
    try:
        return parse_urls(json.loads(path.read_bytes())["PeerURLs"])
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise DataDirError(
            f"{path} does not list the cluster's peer URLs: {error}",
            "delete the file, and the proxy finds the cluster through its flags again",
        ) from error


class Membership:
    """Keeps `endpoints` and the cluster file up to date."""

    def __init__(
        self,
        peer_urls: Sequence[str],
        cluster_file: Path,
        endpoints: Endpoints,
        tls: ssl.SSLContext,
    ) -> None:
        self._peer_urls = tuple(peer_urls)
        self._file = cluster_file
        self._stored = self._peer_urls if cluster_file.exists() else ()
        """The peer URLs in the file. If it exists, the caller has read `peer_urls` from it."""
        self._endpoints = endpoints
        self._tls = tls
        self._connections = Connections(lambda: tls, Timeouts(None, None, None))
        self._id_file = cluster_file.with_name("cluster-id")
        self._cluster = ""
        """The ID of the cluster that the proxy follows, or empty while it is unknown."""
        if self._stored:
            with contextlib.suppress(OSError, ValueError):
                self._cluster = self._id_file.read_text().strip()
        self._stored_cluster = self._cluster
        self._strays: set[str] = set()
        """The peer URLs whose last response was for another cluster."""
        self._problem = ""
        """Why the last refresh failed, or empty if it succeeded."""

    async def follow(self, interval: float) -> None:
        """Refresh every `interval` seconds, and sooner while something is wrong."""
        refreshed = time.monotonic()
        while True:
            await asyncio.sleep(min(interval, _RETRY_INTERVAL))
            due = time.monotonic() - refreshed >= interval
            if due or self._problem or not self._all_endpoints_available():
                await self.refresh()
                refreshed = time.monotonic()

    def _all_endpoints_available(self) -> bool:
        """Return whether there are endpoints, and none of them has failed recently."""
        available = len(self._endpoints.available())
        return available > 0 and available == len(self._endpoints.urls)

    async def refresh(self) -> None:
        """Ask the cluster for its members. If no peer responds, the endpoints stay as they are."""
        try:
            members = self._choose(await self._ask_all())
        except PeerError as error:
            if error.message != self._problem:
                fields = {"error": error.message}
                log.warning("failed to get cluster from remote peers", extra={"fields": fields})
            self._problem = error.message
            return
        stray_clients = {
            url for peer in self._strays for url in members.clients_by_peer.get(peer, ())
        }
        clients = [url for url in members.clients if url not in stray_clients]
        if set(clients) != set(self._endpoints.urls):
            log.info("endpoints found", extra={"fields": {"endpoints": clients}})
        # The random order spreads the proxies of a cluster over its members.
        self._endpoints.update(random.sample(clients, len(clients)))
        self._peer_urls = members.peers
        self._problem = ""
        await self.store()

    async def store(self) -> None:
        """Write the peer URLs to the cluster file if they have changed. A failure is logged."""
        urls = self._peer_urls
        if (urls, self._cluster) == (self._stored, self._stored_cluster):
            return
        data = json.dumps({"PeerURLs": urls}, separators=(",", ":")).encode()
        try:
            await asyncio.to_thread(self._write, data)
        except OSError as error:
            log.warning("cannot write %s: %s", self._file, error.strerror)
        else:
            self._stored = urls
            self._stored_cluster = self._cluster
            log.info("proxy updated peer URLs", extra={"fields": {"peer-urls": urls}})

    def _write(self, data: bytes) -> None:
        directory = self._file.parent
        directory.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        directory.mkdir(mode=0o700, exist_ok=True)
        files.write(self._id_file, f"{self._cluster}\n".encode(), mode=0o600)
        files.write(self._file, data, mode=0o600)
        files.sync_directory(directory.parent)

    def _choose(self, outcomes: Mapping[str, MemberUrls | str]) -> MemberUrls:
        """Return the member list of the proxy's cluster, and note the strays. Raises PeerError.

        While the cluster ID is unknown, that is the list with most of the known peer URLs.
        """
        lists = {
            url: members for url, members in outcomes.items() if isinstance(members, MemberUrls)
        }
        best = max(
            (members for members in lists.values() if self._cluster in ("", members.cluster)),
            key=lambda members: len(set(members.peers) & set(self._peer_urls)),
            default=None,
        )
        if best is not None:
            self._cluster = best.cluster
        problems = dict(outcomes)
        for url, members in lists.items():
            if members.cluster == self._cluster:
                self._strays.discard(url)
                continue
            problem = f"it is in cluster {members.cluster}, not in {self._cluster}"
            problems[url] = problem
            self._ignore_stray(url, members, problem)
        if best is None:
            raise PeerError("; ".join(f"{url}: {problems[url]}" for url in sorted(problems)))
        return best

    def _ignore_stray(self, url: str, members: MemberUrls, problem: str) -> None:
        if url not in self._strays:
            fields = {"hint": _MOVE_HINT.format(directory=self._file.parent)}
            log.warning("ignoring %s: %s", url, problem, extra={"fields": fields})
        self._strays.add(url)
        self._endpoints.update([u for u in self._endpoints.urls if u not in members.clients])

    async def _ask_all(self) -> dict[str, MemberUrls | str]:
        """Return the member list of each peer that responds in time, or its failure."""
        asking = {url: asyncio.create_task(self._ask(url)) for url in self._peer_urls}
        try:
            for next_done in asyncio.as_completed(asking.values()):
                if self._is_usable(await next_done):
                    await asyncio.wait(asking.values(), timeout=_GRACE)
                    break
            return {url: task.result() for url, task in asking.items() if task.done()}
        finally:
            await tasks.cancel(*asking.values())

    def _is_usable(self, outcome: MemberUrls | str) -> bool:
        """Return whether it is a list of this cluster: by its ID, or else by the known peers."""
        if isinstance(outcome, str):
            return False
        if self._cluster:
            return outcome.cluster == self._cluster
        return set(outcome.peers) >= set(self._peer_urls)

    async def _ask(self, url: str) -> MemberUrls | str:
        """Return the members, or the reason why the peer did not list them."""
        try:
            async with asyncio.timeout(_TIMEOUT):
                try:
                    return await self._ask_over_http(url)
                except ConnectionResetError:  # Early releases speak only the peer protocol.
                    response = await call_url(url, {"ask": "members"}, self._tls)
                    return MemberUrls.parse(
                        response.get("members", ()), response.get("cluster", "")
                    )
        except (PeerError, OSError, ValueError) as error:
            return describe(error)

    async def _ask_over_http(self, url: str) -> MemberUrls:
        connection = await self._connections.get(url)
        try:
            request = encode_request("GET", "/members", {"host": host_header(url)})
            response = await connection.send(request)
            body = await connection.read_all()
        finally:
            connection.close()
        if response.status != 200 or not body.lstrip().startswith(b"["):
            raise PeerError(
                f"this is not a peer URL: /members has status {response.status} and no members; "
                "list the members' peer URLs, usually on port 2380, not their client URLs"
            )
        return MemberUrls.parse(json.loads(body), response.headers.get("x-etcd-cluster-id", ""))

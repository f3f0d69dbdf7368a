"""The proxy's HTTP paths: health checks, the current member's metrics, and its own metrics."""

# Long lines keep the table readable, with one metric per line.
# ruff: noqa: E501
from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator, Mapping

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode
from services.etcd.client.endpoints import Endpoint
from services.etcd.daemon import process_metrics
from services.etcd.proxy.command import fields, log
from services.etcd.proxy.errors import describe
from services.etcd.proxy.grpc.reads import RANGE, Reads
from services.etcd.proxy.grpc.tls import MemberTls
from services.etcd.proxy.grpc.upstream import Upstream
from services.etcd.proxy.grpc.watch.hub import Hub
from services.etcd.proxy.targets import DIAL_TIMEOUT, dial
from services.lib.errors import StrakeError
from services.lib.http.http1 import AsyncConnection, encode_request
from services.lib.metrics import COUNTER, GAUGE, Family, Labels, Registry, Sample
from services.lib.transport.call_stats import MethodStats
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.http import HttpRequest, HttpResponse, text_response

_HEALTH_TIMEOUT = 1.0
_HEALTH_READ = rpc_pb2.RangeRequest(key=b"a", count_only=True).SerializeToString()
_DENIED = (ErrorCode.PERMISSION_DENIED.text, ErrorCode.USER_EMPTY.text)
"""A member that denies the read is healthy: it checks permissions after the read barrier."""
_METRICS_TYPE = (("content-type", "text/plain; version=0.0.4; charset=utf-8"),)
_TEXT_TYPE = (("content-type", "text/plain; charset=utf-8"),)
_CODE_NAMES = {Status.OK: "OK", Status.CANCELLED: "Canceled"}


class Monitoring:
    """The HTTP handler."""

    def __init__(self, cluster: Upstream, tls: MemberTls) -> None:
        self._cluster = cluster
        self._tls = tls
        self._registry = Registry()
        process_metrics.register(self._registry)

    def export(self, reads: Reads, hub: Hub, calls: Mapping[bytes, MethodStats]) -> None:
        """Add the proxy's own metrics, under upstream's names."""
        # fmt: off
        self._registry.families += (
            Family("etcd_grpc_proxy_watchers_coalescing_total", GAUGE, "Watchers that share another watcher's watch on the cluster.", lambda: hub.coalesced_watchers),
            Family("etcd_grpc_proxy_events_coalescing_total", COUNTER, "Watch responses that the cluster did not have to send.", lambda: hub.coalesced_events),
            Family("etcd_grpc_proxy_cache_keys_total", GAUGE, "Cached range responses.", lambda: len(reads.cache)),
            Family("etcd_grpc_proxy_cache_hits_total", GAUGE, "Serializable reads that needed no range request of their own.", lambda: reads.serializable_reads - reads.misses),
            Family("etcd_grpc_proxy_cache_misses_total", GAUGE, "Serializable reads that were forwarded.", lambda: reads.misses),
            Family("grpc_server_started_total", COUNTER, "RPCs started.", lambda: [("", _labels(path), stats.started) for path, stats in calls.items()]),
            Family("grpc_server_handled_total", COUNTER, "RPCs completed, by status code.", lambda: _handled(calls)),
        )
        # fmt: on

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Serve an HTTP request."""
        if request.path == "/metrics":
            return await self._member_metrics()
        if request.path == "/proxy/metrics":
            return HttpResponse(200, _METRICS_TYPE, self._registry.render().encode())
        if request.path not in ("/health", "/proxy/health"):
            return text_response(404, "404 page not found")
        if request.method != "GET":
            return HttpResponse(405, (*_TEXT_TYPE, ("allow", "GET")), b"Method Not Allowed\n")
        reason = await self._unhealthy()
        health = {"health": "false" if reason else "true", "reason": reason}
        body = json.dumps(health, separators=(",", ":")).encode()
        return HttpResponse(503 if reason else 200, _TEXT_TYPE, body)

    async def _unhealthy(self) -> str:
        try:
            async with asyncio.timeout(_HEALTH_TIMEOUT):
                await self._cluster.call(RANGE, _HEALTH_READ, repeatable=True)
        except TimeoutError:
            return "GET ERROR:context deadline exceeded"
        except GrpcError as error:
            return "" if error.message in _DENIED else f"GET ERROR:{error.message}"
        return ""

    async def _member_metrics(self) -> HttpResponse:
        try:
            async with asyncio.timeout(DIAL_TIMEOUT):
                await self._cluster.connected()
                assert self._cluster.current is not None
                return await self._scrape(self._cluster.current.endpoint)
        except (OSError, StrakeError) as error:
            log.warning("failed to get a member's metrics", extra=fields(error=describe(error)))
            return text_response(500, "Internal server error")

    async def _scrape(self, endpoint: Endpoint) -> HttpResponse:
        context = self._tls.context(endpoint, "http/1.1")
        host = endpoint.host or "localhost"
        streams = await asyncio.open_connection(
            sock=await dial(endpoint, ()), ssl=context, server_hostname=host if context else None
        )
        connection = AsyncConnection(*streams)
        try:
            headers = {"Host": endpoint.target if endpoint.host else host}
            response = await connection.send(encode_request("GET", "/metrics", headers))
            return HttpResponse(response.status, _METRICS_TYPE, await connection.read_body())
        finally:
            connection.close()


def _labels(path: bytes) -> Labels:
    _, service, method = path.decode().split("/")
    streams = {"Watch": "bidi", "LeaseKeepAlive": "bidi", "Snapshot": "server", "Observe": "server"}
    kind = f"{streams[method]}_stream" if method in streams else "unary"
    return {"grpc_method": method, "grpc_service": service, "grpc_type": kind}


def _handled(calls: Mapping[bytes, MethodStats]) -> Iterator[Sample]:
    for path, stats in calls.items():
        for status, count in {Status.OK: stats.ok, **stats.failed}.items():
            code = _CODE_NAMES.get(status) or status.name.title().replace("_", "")
            yield "", {"grpc_code": code, **_labels(path)}, count

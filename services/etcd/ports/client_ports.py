"""The client-facing listeners: gRPC, the JSON gateway, the v2 API, health checks and metrics.

All ports are bound before the member writes anything to disk. As in upstream etcd, client
connections then wait until the member has joined its cluster. Only the metrics listeners respond
earlier.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import TYPE_CHECKING

from services.etcd.daemon.config import Config
from services.etcd.daemon.errors import ServerError
from services.etcd.daemon.listeners import bind_url
from services.etcd.member.node import Node
from services.etcd.ports import debug_vars, http_access, node_metrics
from services.etcd.ports.http import HttpApi
from services.etcd.ports.path_redirect import redirecting
from services.etcd.rpc.gateway import PREFIXES, Gateway
from services.etcd.rpc.gateway_websocket import WebSocketMiddleware as WebSockets
from services.etcd.rpc.method_table import Services
from services.lib.transport.http import HttpRequest, HttpResponse, Reply, text_response
from services.lib.transport.limits import Keepalive, Limits
from services.lib.transport.methods import MethodTable
from services.lib.transport.server import BACKLOG, Server
from services.lib.transport.sockets import Sockets
from services.lib.transport.tls import TlsConfig

if TYPE_CHECKING:
    from services.etcd.v2.router import V2Api

log = logging.getLogger("strake.etcd.server")

_GRPC_OVERHEAD_BYTES = 512 << 10


def limits_of(config: Config) -> Limits:
    """Return the transport limits that the flags configure."""
    flags = config.extra
    return Limits(
        message=flags["max_request_bytes"] + _GRPC_OVERHEAD_BYTES,
        streams=min(flags["max_concurrent_streams"], Limits().streams),
        keepalive=Keepalive(
            min_time=flags["grpc_keepalive_min_time"],
            interval=flags["grpc_keepalive_interval"],
            timeout=flags["grpc_keepalive_timeout"],
        ),
    )


class ClientPorts:
    """The client and metrics listeners.

    The constructor binds all sockets, and raises TransportError or ServerError if that fails.
    """

    def __init__(self, config: Config, tls: TlsConfig | None) -> None:
        self._config = config
        self._tls = tls
        self._servers: list[Server] = []
        self._main: Server | None = None
        """Serves gRPC on the client URLs, and HTTP too unless that has URLs of its own."""
        self._http: Server | None = None
        """Serves `--listen-client-http-urls`."""
        self._v2: V2Api | None = None
        urls = (
            *config.listen_client_urls,
            *config.listen_client_http_urls,
            *config.listen_metrics_urls,
        )
        self._sockets = {url: self._bind(url) for url in urls}

    def _bind(self, url: str) -> Sockets:
        if url.startswith(("https:", "unixs:")) and self._tls is None:
            kind = "metrics secure" if url in self._config.listen_metrics_urls else "client"
            raise ServerError(
                "client TLS key/cert (--cert-file, --key-file) must be provided for "
                f"{kind} url {url}"
            )
        client_urls = self._config.listen_client_urls
        tls_url = url.replace(":", "s:", 1)  # http: becomes https:, and unix: becomes unixs:
        if url in client_urls and tls_url in client_urls:
            return ()  # the socket of the matching TLS URL serves both schemes
        sockets = bind_url(url, self._config.extra["socket_reuse_port"])
        for sock in sockets:
            sock.listen(BACKLOG)
        return sockets

    def flush(self) -> None:
        """Write buffered responses to their connections."""
        if self._main is not None:
            self._main.tick()

    async def open_metrics(self, node: Node) -> None:
        """Create all servers, and start serving the metrics URLs."""
        config = self._config
        flags = self._config.extra
        services = Services(node)
        limits = limits_of(config)
        raft = node.replica.node
        api = HttpApi(
            node.machine,
            node.consensus,
            lambda: registry.render(),  # the registry is created below, and needs this API
            lambda: debug_vars.render(raft.status()),
            lambda: services.base.is_learner,
        )
        gateway = WebSockets(Gateway(services, limits.message).handle, limits.message)
        gateway_enabled: bool = flags["enable_grpc_gateway"]
        v2 = _v2_api(node) if flags["enable_v2"] else None
        self._v2 = v2

        def route(request: HttpRequest) -> Reply:
            if v2 is not None and request.path.startswith("/v2/"):
                return v2.handle(request)
            if gateway_enabled and request.path.startswith(PREFIXES):
                return gateway.handle(request)
            return api.handle(request)

        async def no_http(request: HttpRequest) -> HttpResponse:
            return text_response(404, "404 page not found")

        async def metrics_only(request: HttpRequest) -> HttpResponse:
            if request.path in ("/version", "/debug/vars"):
                return await no_http(request)
            return await api.handle(request)

        rules = http_access.AccessRules(flags["cors"], flags["host_whitelist"])
        # The gateway ignores a certificate's common name, and so rejects clients that have one.
        # With `--strict-cert-auth` (`services.strict`), it takes that name as the user instead.
        cert_auth = gateway_enabled and node.settings.client_cert_auth and not services.strict
        redirected = http_access.for_users_only(
            services.strict, redirecting(route, gateway_enabled)
        )
        http = http_access.with_access_control(
            rules, lambda: cert_auth and node.machine.auth.enabled, redirected
        )
        separate_http = bool(config.listen_client_http_urls)
        self._main = Server(
            MethodTable(services.methods()), no_http if separate_http else http, limits
        )
        self._http = Server(MethodTable(()), http, limits)
        # A client without TLS has no certificate to check, so plain metrics URLs stay open.
        metrics_for_users = http_access.for_users_only(services.strict, metrics_only)
        metrics = Server(
            MethodTable(()),
            lambda r: metrics_for_users(r) if r.peer.tls else metrics_only(r),
            limits,
        )
        self._servers += [self._main, self._http, metrics]
        extensive = flags["metrics"] == "extensive"
        registry = node_metrics.register(node, self._main, api.counts, extensive)
        if v2 is not None:
            v2.register_metrics(registry)
        await self._serve(metrics, config.listen_metrics_urls)

    async def open_clients(self) -> None:
        """Start serving the client URLs, including connections that are already queued."""
        assert self._main is not None and self._http is not None, "open_metrics comes first"
        await self._serve(self._main, self._config.listen_client_urls)
        await self._serve(self._http, self._config.listen_client_http_urls)

    async def open_proxy(self, clients: Server, metrics: Server) -> None:
        """Serve all URLs with the servers of a proxy, instead of those of a member."""
        self._servers += [clients, metrics]
        await self._serve(clients, self._config.listen_client_urls)
        await self._serve(clients, self._config.listen_client_http_urls)
        await self._serve(metrics, self._config.listen_metrics_urls)

    async def _serve(self, server: Server, urls: Collection[str]) -> None:
        for url in urls:
            secure = url.startswith(("https:", "unixs:"))
            # If a TLS URL is also listed without TLS, its socket accepts both. See `_bind`.
            plain_url = url.replace("s:", ":", 1)
            also_plain = plain_url in urls
            await server.serve(self._sockets[url], self._tls if secure else None, also_plain)
            how = "securely" if secure else "insecurely"
            log.info("serving client traffic %s", how, extra={"fields": {"address": url}})

    async def close(self, grace: float) -> None:
        """Wait up to `grace` seconds for running calls, then close the connections."""
        if self._v2 is not None:
            self._v2.close()
        for server in self._servers:
            await server.stop(grace)


def _v2_api(node: Node) -> V2Api:
    """Create the v2 API. Its modules take memory, so they are imported only if it is enabled."""
    from services.etcd.ports.v2_stats import RaftStats
    from services.etcd.v2.router import V2Api

    return V2Api(node, RaftStats(node), node.prober.clock.time_ns)

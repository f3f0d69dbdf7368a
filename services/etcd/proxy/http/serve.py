"""Startup and shutdown of the proxy."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from services.etcd.api import election_pb2, health_pb2, lock_pb2, reflection_pb2, rpc_pb2
from services.etcd.client.errors import OptionError
from services.etcd.daemon.config import Config
from services.etcd.member.startup import discovery_protocol
from services.etcd.ports import tls
from services.etcd.ports.client_ports import ClientPorts, limits_of
from services.etcd.ports.http_access import AccessRules
from services.etcd.proxy.http.connections import Connections, Timeouts
from services.etcd.proxy.http.credentials import Credentials
from services.etcd.proxy.http.endpoints import Endpoints
from services.etcd.proxy.http.handler import HttpProxy
from services.etcd.proxy.http.membership import Membership, read_cluster_file
from services.etcd.proxy.http.metrics import Metrics
from services.etcd.proxy.http.read_only import is_grpc_read
from services.etcd.srv import find_urls
from services.etcd.storage.layout import DataDir
from services.lib.http.tls import client_context
from services.lib.systemd.notify import sd_notify
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.methods import Kind, Method, MethodTable
from services.lib.transport.server import Server
from services.lib.transport.stream_calls import StreamCall

if TYPE_CHECKING:
    from services.etcd.proxy.http.grpc_relay import GrpcRelay

log = logging.getLogger("strake.etcd.proxy")

_GRACE = 1.0
_MIN_REFRESH_INTERVAL = 0.05


class Proxy:
    """The components of a proxy. The constructor raises OptionError."""

    def __init__(self, config: Config, ports: ClientPorts) -> None:
        flags = config.extra
        self._config = config
        self._ports = ports
        self._name = f"etcd-proxy-{secrets.token_hex(8)}"
        self._read_only: bool = flags["proxy"] == "readonly"
        # The flags are in milliseconds, and 0 disables a timeout.
        self._timeouts = Timeouts(
            dial=flags["proxy_dial_timeout"] / 1000 or None,
            write=flags["proxy_write_timeout"] / 1000 or None,
            read=flags["proxy_read_timeout"] / 1000 or None,
        )
        self._credentials = Credentials(config)
        self._connections = Connections(self._credentials.context, self._timeouts)
        self._endpoints = Endpoints(flags["proxy_failure_wait"] / 1000)
        self._metrics = Metrics()
        self._relay: GrpcRelay | None = None

    async def run(self, discovered: Sequence[str] = ()) -> None:
        """Serve until the task is cancelled. `discovered` are peer URLs from discovery.

        Raises BootstrapError, DataDirError, OptionError, SrvError, OSError.
        """
        flags = self._config.extra
        try:
            membership = await self._find_cluster(discovered)
            await membership.refresh()
            await self._listen()
            await membership.follow(
                max(flags["proxy_refresh_interval"] / 1000, _MIN_REFRESH_INTERVAL)
            )
        finally:
            await self._ports.close(_GRACE)
            self._connections.close()
            if self._relay is not None:
                await self._relay.close()

    async def _find_cluster(self, discovered: Sequence[str]) -> Membership:
        config = self._config
        flags = self._config.extra
        file = DataDir(config.data_dir).cluster_file
        if file.exists():
            urls: Sequence[str] = read_cluster_file(file)
            log.info("using the peer URLs in %s, instead of discovery or --initial-cluster", file)
        elif config.uses_discovery:
            urls = discovered or await discovery_protocol.look_up(config)
        elif flags["discovery_srv"]:
            urls = find_urls(flags["discovery_srv"], "etcd-server", flags["discovery_srv_name"])
        else:
            urls = [url for member_urls in config.initial_cluster.values() for url in member_urls]
        if not urls:
            raise OptionError("the proxy has no cluster", "set --initial-cluster or --discovery")
        context = tls.peer_contexts(config.peer_tls, flags).client
        context = context or client_context(ca_file=config.peer_tls.trusted_ca)
        membership = Membership(urls, file, self._endpoints, context)
        if config.uses_discovery:
            await membership.store()  # the token may expire before any member responds
        return membership

    async def _listen(self) -> None:
        flags = self._config.extra
        limits = limits_of(self._config)
        http = HttpProxy(
            self._name,
            self._read_only,
            AccessRules(flags["cors"], flags["host_whitelist"]),
            limits.body,
            self._credentials,
            self._endpoints,
            self._connections,
            self._metrics,
        )
        await self._ports.open_proxy(
            Server(MethodTable(_grpc_methods(self._forward_call)), http.handle, limits),
            Server(MethodTable(()), http.handle_monitoring, limits),
        )
        for url in self._config.listen_client_urls:
            log.info(
                "v2 proxy started listening on client requests", extra={"fields": {"host": url}}
            )
        log.info("ready to serve client requests")
        sd_notify("READY=1")

    async def _forward_call(self, request: bytes | None, call: StreamCall) -> None:
        if self._read_only and not is_grpc_read(call.method.path, request):
            raise GrpcError(Status.UNIMPLEMENTED, "httpproxy: this proxy is read-only")
        if self._relay is None:
            # Imported lazily: the gRPC library is large, and many proxies only see HTTP.
            from services.etcd.proxy.http.grpc_relay import GrpcRelay

            self._relay = GrpcRelay(
                self._name, self._credentials, self._endpoints, self._timeouts.dial, self._metrics
            )
        await self._relay.forward(call, request)


def _grpc_methods(
    forward: Callable[[bytes | None, StreamCall], Awaitable[None]],
) -> Iterator[Method]:
    """Declare every method of the v3 API.

    Unary methods are declared as server streams, because on the wire a single response is the same
    as a stream of one message.
    """
    for module in (rpc_pb2, lock_pb2, election_pb2, health_pb2, reflection_pb2):
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                path = f"/{service.full_name}/{method.name}"
                if method.client_streaming:
                    yield Method(path, Kind.BIDI, bytes, bytes, partial(forward, None))
                else:
                    yield Method(path, Kind.SERVER_STREAM, bytes, bytes, forward)

"""Startup and shutdown of the discovery service."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from contextlib import closing
from typing import Any

from services.etcd.daemon.errors import ServerError
from services.etcd.daemon.process import stop_signal
from services.etcd.discovery.cluster_store import ClusterStore
from services.etcd.discovery.embedded_store import open_embedded
from services.etcd.discovery.grpc_api import GrpcApi
from services.etcd.discovery.http_api import HttpApi, log_store_error
from services.etcd.discovery.registry import Registry, StoreError
from services.etcd.discovery.settings import Settings
from services.lib.runtime import tasks
from services.lib.systemd.notify import sd_notify
from services.lib.transport.limits import Keepalive, Limits
from services.lib.transport.methods import Method, MethodTable
from services.lib.transport.server import Server
from services.lib.transport.sockets import Sockets, bind
from services.lib.transport.tls import TlsConfig, make_context

log = logging.getLogger("strake.etcd.discovery")

_LIMITS = Limits(
    keepalive=Keepalive(min_time=1.0),  # members ping every two seconds while they wait
    message=32 << 10,
    streams=128,
    inbound_buffer=4 << 20,
    http_idle=60.0,
)
_GRACE = 0.5


async def serve(settings: Settings) -> None:
    """Run the service until it receives a signal. Raises StrakeError, OSError."""
    stopped = stop_signal()
    # Check the certificate and the address before anything is written.
    tls = TlsConfig(settings.cert_file, settings.key_file) if settings.cert_file else None
    if tls is not None:
        make_context(tls)
    sockets = bind(settings.listen.host, settings.listen.port)
    if settings.data_dir is None:
        with closing(ClusterStore(settings)) as cluster:
            registry = Registry(cluster, settings.token_ttl, settings.max_tokens)
            async with tasks.running(_report_problems(registry)):
                await _listen(_server(settings, registry, ()), sockets, tls, stopped)
        return
    async with open_embedded(settings.data_dir) as store:
        node = store.node
        registry = Registry(store, settings.token_ttl, settings.max_tokens)
        server = _server(settings, registry, GrpcApi(node, registry).methods())
        await _listen(server, sockets, tls, stopped, node.ended)
        if node.ended.done():
            raise ServerError(f"the embedded store stopped: {node.ended.result().reason}")


def _server(settings: Settings, registry: Registry, methods: Iterable[Method]) -> Server:
    return Server(MethodTable(methods), HttpApi(registry, settings.host).handle, _LIMITS)


async def _listen(
    server: Server, sockets: Sockets, tls: TlsConfig | None, *ends: asyncio.Future[Any]
) -> None:
    await server.serve(sockets, tls)
    for sock in sockets:
        host, port = sock.getsockname()[:2]
        log.info("discovery serving on %s:%d", f"[{host}]" if ":" in host else host, port)
    sd_notify("READY=1")
    await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    await server.stop(_GRACE)


async def _report_problems(registry: Registry) -> None:
    """Log at startup if the cluster does not work. It may still come up later."""
    try:
        await registry.check_health()
    except StoreError as error:
        log_store_error(error)

"""Startup and shutdown of the gRPC proxy."""

from __future__ import annotations

import asyncio
import os

from services.etcd.client.errors import OptionError
from services.etcd.proxy.command import Flags, fields, join_host_port, log
from services.etcd.proxy.grpc.keepalives import KEEP_ALIVE, Keepalives
from services.etcd.proxy.grpc.members import WATCH, DialSettings
from services.etcd.proxy.grpc.monitoring import Monitoring
from services.etcd.proxy.grpc.namespace import Namespace
from services.etcd.proxy.grpc.reads import RANGE, TXN, Reads
from services.etcd.proxy.grpc.registration import MEMBER_LIST, Registration, sync_endpoints
from services.etcd.proxy.grpc.services import Handler, methods
from services.etcd.proxy.grpc.tls import MemberTls, listener_tls
from services.etcd.proxy.grpc.upstream import Upstream
from services.etcd.proxy.grpc.watch.service import WatchService
from services.etcd.proxy.targets import bind_listeners, find_targets
from services.lib.systemd.notify import sd_notify
from services.lib.transport.limits import MIB, Keepalive, Limits
from services.lib.transport.methods import MethodTable
from services.lib.transport.server import Server
from services.lib.transport.sockets import Sockets, bind, bind_unix
from services.lib.transport.tls import TlsConfig

_GRACE = 2.0
"""The seconds that calls in progress get to finish at shutdown."""
_DEFAULT_MAX_SEND = 2 * MIB
_DEFAULT_PING_TIMEOUT = 20.0


async def serve(flags: Flags) -> None:
    """Run the proxy until the task is cancelled. Raises StrakeError if it cannot start."""
    _check_resolver(flags)
    tls = listener_tls(flags)
    member_tls = MemberTls(flags)
    listeners = bind_listeners(flags)
    listening = join_host_port(*listeners[0].getsockname()[:2])
    targets = await find_targets(flags, flags["cacert"], listeners)
    cluster = _cluster(flags, member_tls, listeners)

    namespace = Namespace(os.fsencode(flags["namespace"]))
    reads = Reads(cluster, flags["experimental_serializable_ordering"])
    watches = WatchService(cluster, reads, namespace)
    keepalives = Keepalives(cluster)
    handlers: dict[str, Handler] = {
        RANGE: reads.range,
        TXN: reads.txn,
        WATCH: watches.serve,
        KEEP_ALIVE: keepalives.serve,
    }
    advertised = _advertised(flags, listeners)
    resolver_prefix = os.fsencode(flags["resolver_prefix"])
    registration_prefix = namespace.prefix + resolver_prefix + b"/" if resolver_prefix else b""
    registration = Registration(cluster, advertised, registration_prefix)
    if advertised:
        handlers[MEMBER_LIST] = registration.member_list

    monitoring = Monitoring(cluster, member_tls)
    table = MethodTable(methods(cluster, namespace, handlers))
    server = Server(table, monitoring.handle, _limits(flags, cluster.max_request_bytes))
    monitoring.export(reads, watches.hub, server.stats)
    metrics_server = Server(MethodTable(()), monitoring.handle)
    await _serve_metrics(flags, metrics_server, tls)
    await server.serve(listeners, tls)
    log.info("listening for gRPC proxy client requests", extra=fields(address=listening))

    cluster.set_endpoints(target.endpoint for target in targets)
    log.info("started gRPC proxy", extra=fields(address=listening))
    sd_notify("READY=1")
    try:
        async with asyncio.TaskGroup() as background:
            if resolver_prefix:
                background.create_task(
                    registration.keep_registered(keepalives, flags["resolver_ttl"])
                )
            if interval := flags["endpoints_auto_sync_interval"]:
                background.create_task(sync_endpoints(cluster, interval))
            await asyncio.get_running_loop().create_future()  # wait until cancelled
    finally:
        await asyncio.gather(server.stop(_GRACE), metrics_server.stop(0))
        cluster.set_endpoints(())
        log.info("stop listening gRPC proxy client requests", extra=fields(address=listening))


def _check_resolver(flags: Flags) -> None:
    if flags["resolver_prefix"] and not flags["resolver_ttl"]:
        raise OptionError("invalid resolver-ttl 0", "--resolver-prefix needs a TTL in seconds")
    if flags["resolver_ttl"] and not flags["resolver_prefix"]:
        raise OptionError('invalid resolver-prefix ""', "--resolver-ttl needs a prefix")
    if flags["resolver_ttl"] >> 63:  # it does not fit in an int64
        raise OptionError(f"invalid resolver-ttl {flags['resolver_ttl']}", "it is too large")
    advertises_nothing = (
        "advertise_client_url" in flags.origins and not flags["advertise_client_url"]
    )
    if flags["resolver_prefix"] and advertises_nothing:
        raise OptionError('invalid advertise-client-url ""', "--resolver-prefix needs an address")


def _advertised(flags: Flags, listeners: Sockets) -> str:
    """Return the proxy's address for the member list, or '' to list the cluster's members."""
    if "advertise_client_url" in flags.origins:
        return str(flags["advertise_client_url"])
    host = flags["listen_addr"].host
    everywhere = host in ("", "0.0.0.0", "::")
    return join_host_port("127.0.0.1" if everywhere else host, listeners[0].getsockname()[1])


def _cluster(flags: Flags, tls: MemberTls, listeners: Sockets) -> Upstream:
    """Return the cluster, without endpoints. As in upstream etcd, a limit of 0 means a default."""
    settings = DialSettings(
        tls.context,
        listeners,
        max_response_bytes=flags["max_recv_bytes"] or 2048 * MIB,
        ping_interval=flags["dial_keepalive_time"],
        ping_timeout=flags["dial_keepalive_timeout"] or _DEFAULT_PING_TIMEOUT,
        ping_without_calls=flags["permit_without_stream"],
    )
    return Upstream(settings, flags["max_send_bytes"] or _DEFAULT_MAX_SEND)


def _limits(flags: Flags, max_request_bytes: int) -> Limits:
    max_streams = Limits().streams
    return Limits(
        message=max(4 * MIB, max_request_bytes),
        streams=min(flags["max_concurrent_streams"] or max_streams, max_streams),
        keepalive=Keepalive(
            min_time=flags["grpc_keepalive_min_time"],
            interval=flags["grpc_keepalive_interval"],
            timeout=flags["grpc_keepalive_timeout"] or _DEFAULT_PING_TIMEOUT,
        ),
    )


async def _serve_metrics(flags: Flags, server: Server, tls: TlsConfig | None) -> None:
    address = flags["metrics_addr"]
    if address is None:
        return
    if address.tls and tls is None:
        raise OptionError("--metrics-addr uses TLS, which needs --cert-file and --key-file")
    sockets = bind_unix(address.path) if address.path else bind(address.host, address.port)
    await server.serve(sockets, tls if address.tls else None)
    shown = address.path or join_host_port(*sockets[0].getsockname()[:2])
    log.info("gRPC proxy listening for metrics", extra=fields(address=shown))

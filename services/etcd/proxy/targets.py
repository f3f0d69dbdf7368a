"""The endpoints that the gRPC proxy and the gateway forward to, from flags or from DNS."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
import ssl
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import OptionError
from services.etcd.proxy.command import Flags, fields, join_host_port, log
from services.etcd.proxy.errors import describe
from services.etcd.srv import find_records
from services.lib.http.tls import client_context
from services.lib.transport.sockets import Sockets, bind

DIAL_TIMEOUT = 5.0

_KEEPALIVE_SECONDS = 15


@dataclass(frozen=True, slots=True)
class Target:
    """An endpoint with the priority and weight of its SRV record, or 0 if it has no record."""

    endpoint: Endpoint
    priority: int = 0
    weight: int = 0


def socket_path(endpoint: Endpoint) -> str:
    """Return the path of an endpoint's Unix socket, or '' for a TCP endpoint."""
    return "" if endpoint.host else endpoint.target.removeprefix("unix:")


def bind_listeners(flags: Flags) -> Sockets:
    """Bind `--listen-addr`. Raises TransportError."""
    listeners = bind(flags["listen_addr"].host, flags["listen_addr"].port)
    for listener in listeners:
        _set_tcp_options(listener)  # accepted sockets inherit them
    return listeners


def _set_tcp_options(sock: socket.socket) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # Without probes, an idle connection to a machine that lost power would stay open forever.
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_SECONDS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_SECONDS)


async def find_targets(flags: Flags, ca_file: str, listeners: Sockets) -> list[Target]:
    """Return the targets of `--discovery-srv`, or else those of `--endpoints`.

    Raises:
        StrakeError: there is no usable endpoint, or an endpoint is the proxy itself.
    """
    targets = await _discover(flags, ca_file) if flags["discovery_srv"] else []
    targets = targets or [Target(Endpoint.parse(text)) for text in flags["endpoints"]]
    if not targets:
        raise OptionError("no endpoints found", "set --endpoints or --discovery-srv")
    own_ports = {listener.getsockname()[1] for listener in listeners}
    for target in targets:
        if target.endpoint.port in own_ports:
            with contextlib.suppress(OSError):  # the name may resolve later
                await resolve(target.endpoint, listeners)  # raises if it is the proxy itself
    return targets


async def _discover(flags: Flags, ca_file: str) -> list[Target]:
    domain = flags["discovery_srv"]
    records = await asyncio.to_thread(
        find_records, domain, "etcd-client", flags["discovery_srv_name"]
    )
    targets = [
        Target(Endpoint.parse(record.url), record.priority, record.weight) for record in records
    ]
    urls = [record.url for record in records]
    log.info("discovered cluster from SRV", extra=fields(srv_server=domain, endpoints=urls))
    if flags["insecure_discovery"]:
        return targets
    try:
        context = client_context(ca_file=ca_file)
    except OSError as error:
        raise OptionError(f"cannot load the CA file {ca_file}: {error}") from error
    valid = await asyncio.gather(*(_is_valid(t.endpoint, domain, context) for t in targets))
    # If `--endpoints` was set explicitly, an empty result makes the caller fall back to it.
    if not any(valid) and "endpoints" not in flags.origins:
        raise OptionError(
            f"no endpoint in the SRV records has a trusted certificate for {domain}",
            "check the CA file, or pass --insecure-discovery to accept the records unverified",
        )
    return [target for target, is_valid in zip(targets, valid, strict=True) if is_valid]


async def _is_valid(endpoint: Endpoint, domain: str, context: ssl.SSLContext) -> bool:
    """Return whether the endpoint has a certificate for the domain. DNS alone proves nothing."""
    reason = "the endpoint does not use TLS"
    if endpoint.tls:
        try:
            async with asyncio.timeout(DIAL_TIMEOUT):
                _, writer = await asyncio.open_connection(
                    endpoint.host, endpoint.port, ssl=context, server_hostname=domain.rstrip(".")
                )
        except OSError as error:
            reason = describe(error)
        else:
            writer.transport.abort()
            return True
    log.warning(
        "failed to validate discovered endpoint", extra=fields(endpoint=endpoint.text, error=reason)
    )
    return False


async def resolve(endpoint: Endpoint, listeners: Sockets) -> Sequence[str]:
    """Return the IP addresses of a TCP endpoint.

    Raises:
        OSError: the name does not resolve.
        OptionError: a connection to the endpoint would arrive at one of `listeners`.
    """
    try:
        address_infos = await asyncio.get_running_loop().getaddrinfo(
            endpoint.host, endpoint.port, type=socket.SOCK_STREAM
        )
    except UnicodeError as error:
        raise OSError(f"invalid host name {endpoint.host!r}") from error
    addresses = [str(sockaddr[0]) for _, _, _, _, sockaddr in address_infos]
    for listener in listeners:
        if listener.fileno() < 0:  # the proxy is shutting down
            continue
        host, port = listener.getsockname()[:2]
        if port == endpoint.port and _reaches(addresses, host, listener.family):
            raise OptionError(
                f"SRV or endpoint ({endpoint.target}) should not resolve to the listen addr "
                f"({join_host_port(host, port)})",
                "the proxy would forward to itself: change --listen-addr or the endpoint",
            )
    return addresses


def _reaches(addresses: Iterable[str], listening_on: str, family: int) -> bool:
    """Return whether one of `addresses` leads to a socket that is bound to `listening_on`."""
    own = ipaddress.ip_address(listening_on)
    for text in addresses:
        address = ipaddress.ip_address(text)
        address = getattr(address, "ipv4_mapped", None) or address
        if address.is_unspecified:  # the kernel connects to loopback
            address = ipaddress.ip_address("127.0.0.1" if address.version == 4 else "::1")
        if address == own or (own.is_unspecified and _is_local(str(address), family)):
            return True
    return False


def _is_local(address: str, family: int) -> bool:
    """Return whether the address belongs to this host, by trying to bind it."""
    with socket.socket(family) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True


async def dial(endpoint: Endpoint, listeners: Sockets) -> socket.socket:
    """Connect to an endpoint. Its name is resolved each time, so it may move.

    Raises:
        OSError: the connection failed or timed out, or it would arrive at one of `listeners`.
    """
    if path := socket_path(endpoint):
        return await _connect(socket.AF_UNIX, path)
    try:
        *others, last = await resolve(endpoint, listeners)
    except OptionError as error:
        raise OSError(error.message) from error
    # Try each address in turn. Only the last one's error is raised.
    for address in others:
        with contextlib.suppress(OSError):
            return await _connect(_family(address), (address, endpoint.port))
    return await _connect(_family(last), (last, endpoint.port))


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


async def _connect(family: int, address: str | tuple[str, int]) -> socket.socket:
    sock = socket.socket(family)
    try:
        sock.setblocking(False)
        if family != socket.AF_UNIX:
            _set_tcp_options(sock)
        async with asyncio.timeout(DIAL_TIMEOUT):
            await asyncio.get_running_loop().sock_connect(sock, address)
    except BaseException:
        sock.close()
        raise
    return sock

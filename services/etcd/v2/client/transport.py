"""One HTTP request to one URL, over TCP, TLS, a Unix socket or an HTTP proxy."""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Generator, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from services.etcd.v2.client import sockets
from services.etcd.v2.client.errors import ClientError, ConnectTimeoutError, TransportError
from services.lib.http import http1
from services.lib.http.http1 import Response

if TYPE_CHECKING:
    import ssl

Body = Generator[bytes]
"""The parts of a response body as they arrive."""


class Tls(NamedTuple):
    """The TLS settings. `server_name` replaces the URL's host in the certificate check."""

    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    server_name: str = ""


class Request(NamedTuple):
    """An HTTP request. `target` is the escaped path and query, relative to an endpoint."""

    method: str
    target: str
    body: bytes | None = None
    content_type: str = ""


class Transport:
    """Opens a connection for each request. `env` holds `HTTP_PROXY` and its relatives."""

    def __init__(
        self,
        tls: Tls | None = None,
        dial_timeout: float = 30.0,
        env: Mapping[str, str] = os.environ,
    ) -> None:
        """Raise ClientError if a TLS file is missing, or the client certificate is invalid."""
        self._tls = tls or Tls()
        self._dial_timeout = dial_timeout
        self._env = env
        self._context: ssl.SSLContext | None = None
        _check_files(self._tls)
        if self._tls.cert_file:
            self._tls_context()

    def send(
        self,
        url: str,
        request: Request,
        authorization: str = "",
        header_deadline: float | None = None,
        deadline: float | None = None,
    ) -> Response:
        """Send `request` to `url`, which includes the target. Deadlines are monotonic times.

        Raises:
            TimeoutError: the headers are not complete at `header_deadline`, or the body is not
                complete at `deadline`. It is a ConnectTimeoutError if nothing was sent.
            TransportError: any other failure.
        """
        response, body = self.open(url, request, authorization, header_deadline, deadline)
        return response._replace(body=b"".join(body))

    def open(
        self,
        url: str,
        request: Request,
        authorization: str = "",
        header_deadline: float | None = None,
        deadline: float | None = None,
    ) -> tuple[Response, Body]:
        """Like `send`, but return after the headers. Closing the body closes the connection."""
        parser = http1.ResponseParser(max_body_bytes=None)
        body = self._request(parser, url, request, authorization, header_deadline, deadline)
        next(body)  # sends the request, and reads up to the end of the headers
        assert parser.response is not None
        return parser.response, body

    def _request(
        self,
        parser: http1.ResponseParser,
        url: str,
        request: Request,
        authorization: str,
        header_deadline: float | None,
        deadline: float | None,
    ) -> Body:
        """Connect and send. Yield b"" once `parser` has the headers, and then the body's parts."""
        parts = _split(url)
        proxy = self._proxy_for(parts)
        headers = {"Host": sockets.authority(parts), "User-Agent": "etcdctl"}
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        if authorization:
            headers["Authorization"] = authorization
        if request.content_type:
            headers["Content-Type"] = request.content_type
        if proxy and parts.scheme == "http":
            target = f"http://{sockets.authority(parts)}{target}"
            headers |= _proxy_headers(proxy)
        # An empty body gives a PUT the header `Content-Length: 0`.
        body = b"" if request.body is None and request.method == "PUT" else request.body
        with self._connect(parts, proxy, header_deadline) as sock:
            route = sockets.route_of(sock)
            try:
                data = http1.encode_request(request.method, target, headers, body)
                yield from _exchange(sock, parser, data, header_deadline, deadline)
            except OSError as error:
                if sockets.is_deadline(error):
                    raise
                raise sockets.transport_error(error, route, sent=True) from error

    def _connect(
        self, url: SplitResult, proxy: SplitResult | None, deadline: float | None
    ) -> socket.socket:
        dial_deadline = time.monotonic() + self._dial_timeout
        try:
            return self._establish(url, proxy, min(dial_deadline, deadline or dial_deadline))
        except TimeoutError:
            if deadline is not None and deadline <= dial_deadline:
                raise ConnectTimeoutError from None
            message = f"dial tcp {sockets.authority(proxy or url)}: i/o timeout"
            raise TransportError(message, sent=False, unreachable=True) from None

    def _establish(
        self, url: SplitResult, proxy: SplitResult | None, deadline: float
    ) -> socket.socket:
        sock = sockets.dial(proxy or url, deadline)
        route = sockets.route_of(sock)
        try:
            if url.scheme in ("http", "unix"):
                return sock
            if proxy:
                _open_tunnel(sock, url, proxy, deadline)
            context = self._tls_context()
            sock.settimeout(sockets.time_left(deadline))
            return context.wrap_socket(sock, server_hostname=self._tls.server_name or url.hostname)
        except BaseException as error:
            sock.close()
            if isinstance(error, OSError) and not sockets.is_deadline(error):
                raise sockets.transport_error(error, route, sent=False) from error
            raise

    def _tls_context(self) -> ssl.SSLContext:
        from services.lib.http.tls import client_context

        if self._context is None:
            ca_file, cert_file, key_file, _ = self._tls
            try:
                self._context = client_context(
                    ca_file=ca_file, cert_file=cert_file, key_file=key_file
                )
            except OSError as error:
                files = ", ".join(filter(None, (ca_file, cert_file, key_file)))
                raise ClientError(
                    f"tls: cannot load {files}",
                    "the files must be in PEM format, and the key must match the certificate",
                ) from error
        return self._context

    def _proxy_for(self, url: SplitResult) -> SplitResult | None:
        """Return the proxy for a URL. As in Go, loopback addresses are always dialed directly."""

        def variable(name: str) -> str:
            return self._env.get(name.upper()) or self._env.get(name) or ""

        proxy = variable(f"{url.scheme}_proxy") if url.scheme.startswith("http") else ""
        if not proxy:
            return None
        from services.lib.http.proxies import is_direct

        if is_direct(url.geturl(), f"localhost,127.0.0.0/8,::1,{variable('no_proxy')}"):
            return None
        parts = _split(proxy if "://" in proxy else f"http://{proxy}")
        if parts.scheme != "http":
            raise TransportError(f'unsupported proxy scheme "{parts.scheme}"', sent=False)
        return parts


def _check_files(tls: Tls) -> None:
    if bool(tls.cert_file) != bool(tls.key_file):
        raise ClientError(
            f"KeyFile and CertFile must both be present[key: {tls.key_file}, cert: {tls.cert_file}]"
        )
    for path in filter(None, (tls.cert_file, tls.key_file, tls.ca_file)):
        try:
            os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))
        except OSError as error:
            raise ClientError(f"open {path}: {sockets.describe_os_error(error)}") from error


def _split(url: str) -> SplitResult:
    try:
        parts = urlsplit(url)
        if parts.scheme.startswith("http"):
            _ = parts.port  # raises ValueError if the port is invalid
    except ValueError as error:
        raise TransportError(f"dial tcp: {error}", sent=False, unreachable=True) from error
    if parts.scheme not in sockets.DEFAULT_PORTS:
        raise TransportError(f'unsupported protocol scheme "{parts.scheme}"', sent=False)
    if not parts.hostname:
        raise TransportError("http: no Host in request URL", sent=False)
    return parts


def _proxy_headers(proxy: SplitResult) -> dict[str, str]:
    if proxy.username is None:
        return {}
    login = unquote(proxy.username), unquote(proxy.password or "")
    return {"Proxy-Authorization": http1.basic(login)}


def _open_tunnel(
    sock: socket.socket, url: SplitResult, proxy: SplitResult, deadline: float
) -> None:
    target = sockets.authority(url) if url.port else f"{sockets.authority(url)}:443"
    receive = partial(sockets.receive, sock, deadline)
    response = http1.request_tunnel(sock, target, _proxy_headers(proxy), receive)
    if response.status != 200:
        raise TransportError(f"proxyconnect tcp: {response.reason}", sent=False)


def _exchange(
    sock: socket.socket,
    parser: http1.ResponseParser,
    data: bytes,
    header_deadline: float | None,
    deadline: float | None,
) -> Iterator[bytes]:
    """Send a request. Yield b"" once the headers have arrived, and then the parts of the body."""
    _send(sock, data, header_deadline)
    while not parser.complete:
        had_headers = parser.response is not None
        received = sockets.receive(sock, deadline if had_headers else header_deadline)
        try:
            part = parser.feed(received)
        except OSError as error:
            if received:
                raise
            raise TransportError("unexpected EOF" if parser.response else "EOF") from error
        if parser.response is not None and not had_headers:
            yield b""
        if part:
            yield part


def _send(sock: socket.socket, data: bytes, deadline: float | None) -> None:
    sock.settimeout(sockets.time_left(deadline))
    try:
        sock.sendall(data)
    except OSError as error:
        # A server that rejects a request early may close the connection before it has read the
        # body. Its response, or its TLS alert, explains more than the failed write does.
        if sockets.is_deadline(error):
            raise

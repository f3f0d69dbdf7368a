"""The connection to a web server, direct or through a proxy, and the response on it.

For each request, the module `client` opens a socket with `Route.connect`, sends the request, and
reads a `Response`. A `Progress`, if there is one, enforces a download's lowest and highest rate.
"""

from __future__ import annotations

import http.client
import io
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, TypeVar, cast
from urllib.parse import SplitResult

from services.lib.http import http1, socks
from services.lib.http.errors import TooLargeError, connection_error, proxy_refusal, translated
from services.lib.http.pacing import PacedReader, Progress
from services.lib.http.proxies import PORTS, Proxy, authority

_CHUNK = 1 << 16
_MIN_BUFFER = 1 << 13
_MAX_BUFFER = 1 << 30
_T = TypeVar("_T")

Connect = Callable[[tuple[str, int], float | None], socket.socket]
"""Opens a TCP connection to a host and port, with a timeout, like `socket.create_connection`."""


class Response(http.client.HTTPResponse):
    """A response. `url` is where the redirects led, without a login but with its query."""

    def __init__(
        self, sock: socket.socket, url: str, progress: Progress | None, method: str
    ) -> None:
        super().__init__(sock, method=method)
        self.url = url
        self._socket = sock
        if progress is not None:
            self.fp = io.BufferedReader(PacedReader(self.fp.detach(), progress))

    def read_header(self) -> None:
        """Read the header of the final response. `begin` skips only `100 Continue` by itself."""
        self.begin()
        while self.status in (HTTPStatus.PROCESSING, HTTPStatus.EARLY_HINTS):
            self.headers = None  # type: ignore[assignment]  # makes `begin` read another header
            self.begin()

    def set_timeout(self, seconds: float | None) -> None:
        """Change the limit for each further read."""
        self._socket.settimeout(seconds)

    def chunks(self, limit: int | None = None) -> Iterator[bytes]:
        """Yield the body as it arrives.

        Raises:
            TooLargeError: it has more than `limit` bytes.
            HttpError: the connection failed, or ended before the body did.
        """
        size = 0
        # `self.length` is the number of bytes still to come, or None without a Content-Length. So a
        # body that is declared too large fails before it is read.
        while limit is None or size + (self.length or 0) <= limit:
            with translated(self.url, self._socket.gettimeout()):
                chunk = self.read1(_CHUNK)
                if not chunk and self.length:
                    raise http.client.IncompleteRead(b"", self.length)
            if not chunk:
                return
            size += len(chunk)
            if limit is None or size <= limit:
                yield chunk
        raise TooLargeError(self.url, f"the response is larger than {limit} bytes", "check the URL")

    def read_start(self, size: int) -> bytes:
        """Return up to `size` bytes of the body, and ignore the rest. Raises HttpError."""
        with translated(self.url, self._socket.gettimeout()):
            return self.read(size)

    def read_all(self, limit: int) -> bytes:
        """Return the whole body. Raises like `chunks`."""
        return b"".join(self.chunks(limit))


@dataclass(frozen=True, slots=True)
class Route:
    """The way to the server of `url`. `tls` returns the context for TLS connections."""

    url: SplitResult
    proxy: Proxy | None
    timeout: float | None
    tls: Callable[[], ssl.SSLContext]
    progress: Progress | None
    open_tcp: Connect

    @property
    def is_forwarded(self) -> bool:
        """Whether the request goes to an HTTP proxy, and not through a tunnel to the server."""
        return self.proxy is not None and self.proxy.scheme in PORTS and self.url.scheme == "http"

    def connect(self) -> socket.socket:
        """Return a connection on which the request can be sent.

        Raises:
            HttpError: the proxy failed.
            OSError: the connection to the server failed.
        """
        host = self.url.hostname or ""
        port = self.url.port or PORTS[self.url.scheme]
        with ExitStack() as stack:
            if self.proxy is None:
                sock = stack.enter_context(self._dial(host, port))
            else:
                try:
                    sock = self._through(self.proxy, host, port, stack)
                except OSError as error:
                    raise connection_error(self.url.geturl(), error, str(self.proxy)) from error
            if self.url.scheme == "https" and isinstance(sock, ssl.SSLSocket):
                # The proxy uses TLS, and `wrap_socket` cannot add a second layer.
                sock = cast(socket.socket, _InnerTls(sock, self.tls(), host))
            elif self.url.scheme == "https":
                sock = self.tls().wrap_socket(sock, server_hostname=host)
            stack.pop_all()
        return sock

    def _dial(self, host: str, port: int) -> socket.socket:
        sock = self.open_tcp((host, port), self.timeout)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.progress and self.progress.limit:
            # The kernel would otherwise take in megabytes at full speed, ahead of the reader.
            size = min(max(self.progress.limit // 2, _MIN_BUFFER), _MAX_BUFFER)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)
        return sock

    def _through(self, proxy: Proxy, host: str, port: int, stack: ExitStack) -> socket.socket:
        """Connect to the proxy. Unless it forwards the request, also open a tunnel to `host`."""
        sock = stack.enter_context(self._dial(proxy.host, proxy.port))
        if proxy.scheme in socks.SCHEMES:
            socks.connect(sock, proxy.scheme, host, port, proxy.login)
            return sock
        if proxy.scheme == "https":
            try:
                sock = stack.enter_context(self.tls().wrap_socket(sock, server_hostname=proxy.host))
            except ssl.SSLError as error:
                # Users often write `https_proxy=https://…` for a proxy that has no TLS, so connect
                # again without it. The traffic in a tunnel has TLS of its own. There is no such
                # fallback if it would expose the proxy's login or a plain HTTP request, or if the
                # proxy does have TLS and its certificate is invalid.
                if proxy.login or self.is_forwarded or isinstance(error, ssl.CertificateError):
                    raise
                sock = stack.enter_context(self._dial(proxy.host, proxy.port))
        if not self.is_forwarded:
            self._open_tunnel(sock, proxy, authority(host, port))
        return sock

    def _open_tunnel(self, sock: socket.socket, proxy: Proxy, target: str) -> None:
        def receive() -> bytes:
            if self.progress:
                self.progress.check()
            return sock.recv(_CHUNK)

        status, reason, headers, _ = http1.request_tunnel(sock, target, proxy.headers, receive)
        if not HTTPStatus.OK <= status < HTTPStatus.MULTIPLE_CHOICES:
            offered = headers.get("proxy-authenticate")
            raise proxy_refusal(self.url.geturl(), str(proxy), status, reason, offered)


class _InnerTls(io.RawIOBase):
    """TLS to a server inside TLS to a proxy, with as much of a socket as `Response` needs."""

    def __init__(self, outer: ssl.SSLSocket, context: ssl.SSLContext, host: str) -> None:
        self._outer = outer
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._complete(self._tls.do_handshake)

    def sendall(self, data: bytes) -> None:
        self._complete(self._tls.write, data)

    def settimeout(self, seconds: float | None) -> None:
        self._outer.settimeout(seconds)

    def gettimeout(self) -> float | None:
        return self._outer.gettimeout()

    def makefile(self, _: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        try:
            data = self._complete(self._tls.read, len(buffer))
        except ssl.SSLEOFError:
            return 0
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        self._outer.close()
        super().close()

    def _complete(self, operation: Callable[..., _T], *arguments: Any) -> _T:
        """Repeat a TLS operation until it is done, passing its bytes through the outer socket."""
        while True:
            try:
                return operation(*arguments)
            except ssl.SSLWantReadError:
                pass
            finally:
                if self._outgoing.pending:
                    self._outer.sendall(self._outgoing.read())
            if data := self._outer.recv(_MIN_BUFFER):
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

"""Loopback servers for tests of HTTP clients: one with scripted answers, and a proxy."""

from __future__ import annotations

import base64
import http.client
import select
import socket
import socketserver
import ssl
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypeVar

from services.lib.certificates.testkit_tls import private_server

_S = TypeVar("_S", bound=socketserver.ThreadingTCPServer)


def answer(status: int, body: bytes = b"", **headers: object) -> bytes:
    """Encode a response. `_` in a header's name stands for `-`, and None omits the header."""
    fields = {"Content_Length": len(body)} | headers
    lines = (f"{k.replace('_', '-')}: {v}\r\n" for k, v in fields.items() if v is not None)
    return f"HTTP/1.1 {status} Reason\r\n{''.join(lines)}\r\n".encode() + body


class ScriptedServer(socketserver.ThreadingTCPServer):
    """A server that gives its `answers` in order, and repeats the last one.

    With `tls`, it is an HTTPS server.
    """

    daemon_threads = True

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Scripted)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.port = self.server_address[1]
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        self.bodies: list[bytes] = []
        self.answers: list[bytes] = []
        self.requests: list[tuple[str, http.client.HTTPMessage]] = []

    def sent(self, header: str) -> list[str | None]:
        """Return the value of a header in each request so far."""
        return [headers[header] for _, headers in self.requests]


class _Scripted(socketserver.StreamRequestHandler):
    server: ScriptedServer

    def handle(self) -> None:
        line = self.rfile.readline().decode(errors="replace").removesuffix(" HTTP/1.1\r\n")
        headers = http.client.parse_headers(self.rfile)
        self.server.requests.append((line, headers))
        self.server.bodies.append(self.rfile.read(int(headers.get("Content-Length", 0))))
        answers = self.server.answers
        with suppress(ConnectionError):
            self.wfile.write(answers.pop(0) if len(answers) > 1 else answers[0])


class TunnelProxy(socketserver.ThreadingTCPServer):
    """A SOCKS and CONNECT proxy that leads every connection to a port on loopback.

    It requires `login`, as `user:password`, if that is set. With `tls`, it is an HTTPS proxy.
    """

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Tunnel)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.login = ""
        self.tls: ssl.SSLContext | None = None
        self.hosts: list[str] = []


class _Tunnel(socketserver.StreamRequestHandler):
    server: TunnelProxy
    rbufsize = 0

    def setup(self) -> None:
        if self.server.tls:
            self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        super().setup()

    def handle(self) -> None:
        handshakes = {b"\4": self._socks4, b"\5": self._socks5, b"C": self._connect}
        refuse = lambda: self.wfile.write(answer(400)) and None  # noqa: E731
        if not (target := handshakes.get(self.rfile.read(1), refuse)()):
            return
        self.server.hosts.append(target[0])
        with socket.create_connection(("127.0.0.1", target[1])) as far, suppress(OSError):
            other = {self.request: far, far: self.request}
            while ready := select.select(list(other), [], [], 30)[0]:
                if not (data := ready[0].recv(1 << 16)):
                    return
                other[ready[0]].sendall(data)

    def finish(self) -> None:
        super().finish()
        self.request.close()

    def _counted(self) -> bytes:
        return self.rfile.read(self.rfile.read(1)[0])

    def _terminated(self) -> str:
        return b"".join(iter(lambda: self.rfile.read(1), b"\0")).decode()

    def _socks4(self) -> tuple[str, int]:
        _, port, address = struct.unpack(">BH4s", self.rfile.read(7))
        self._terminated()
        host = self._terminated() if address[0] == 0 else socket.inet_ntoa(address)
        self.wfile.write(b"\0\x5a" + bytes(6))
        return host, port

    def _socks5(self) -> tuple[str, int] | None:
        method = 2 if self.server.login else 0
        offered = method in self._counted()
        self.wfile.write(bytes([5, method if offered else 255]))
        if offered and self.server.login:
            self.rfile.read(1)
            offered = self._counted() + b":" + self._counted() == self.server.login.encode()
            self.wfile.write(bytes([1, not offered]))
        if not offered:
            return None
        by_name = self.rfile.read(4)[3] == 3
        host = self._counted().decode() if by_name else socket.inet_ntoa(self.rfile.read(4))
        port = int.from_bytes(self.rfile.read(2))
        self.wfile.write(b"\5\0\0\1" + bytes(6))
        return host, port

    def _connect(self) -> tuple[str, int] | None:
        host, _, port = self.rfile.readline().decode().split()[1].rpartition(":")
        given = http.client.parse_headers(self.rfile)["Proxy-Authorization"]
        wanted = f"Basic {base64.b64encode(self.server.login.encode()).decode()}"
        if self.server.login and given != wanted:
            self.wfile.write(answer(407, Proxy_Authenticate='Basic realm="proxy"'))
            return None
        self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
        return host, int(port)


@contextmanager
def running(server: _S) -> Iterator[_S]:
    """Serve for the duration of the block."""
    with server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@contextmanager
def downgrading(directory: Path, body: bytes) -> Iterator[tuple[ScriptedServer, ScriptedServer]]:
    """Yield an HTTPS server, and the HTTP server with `body` that it redirects to.

    The CA certificate is `ca.pem` in `directory`.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with private_server(directory):
        context.load_cert_chain(directory / "server.pem")
    with running(ScriptedServer(context)) as origin, running(ScriptedServer()) as plain:
        origin.answers = [answer(302, Location=plain.url)]
        plain.answers = [answer(200, body)]
        yield origin, plain

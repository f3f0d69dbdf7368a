"""Finds a BuildKit daemon, buildkitd or dockerd, and connects the module `client` to it.

A *session* is a second connection in the other direction: the daemon calls the client over it, for
example to read local files and secrets.

buildkitd speaks gRPC on its socket, and tunnels a session through the method `Session`. dockerd
speaks HTTP/1.1, and hands a connection over to BuildKit after a request to upgrade it: `/grpc` for
calls, and `/session` for a session. grpcio cannot use an open socket, so it reaches dockerd through
a relay.
"""

from __future__ import annotations

import os
import socket
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, urlsplit

import grpc

from services.lib.buildkit.errors import DaemonError
from services.lib.buildkit_api.session_pb2 import Chunk

CONTROL = "/moby.buildkit.v1.Control"

_MAX_MESSAGE = 64 << 20
_MAX_RESPONSE_HEAD = 1 << 14
_OPTIONS = (
    ("grpc.max_receive_message_length", _MAX_MESSAGE),
    # The details of an error, with the whole Dockerfile, are a trailer.
    ("grpc.max_metadata_size", _MAX_MESSAGE),
    ("grpc.enable_http_proxy", 0),
)

Headers = Sequence[tuple[str, str]]


@dataclass(frozen=True, slots=True)
class Tls:
    """PEM files for a buildkitd on TCP. Without `ca`, the public CAs are trusted."""

    ca: Path | None = None
    certificate: Path | None = None
    key: Path | None = None


def candidates(env: Mapping[str, str] = os.environ) -> list[str]:
    """Return the addresses at which a daemon may run on this machine, the best one first."""
    folders = [folder for folder in (env.get("XDG_RUNTIME_DIR"), "/run") if folder]
    sockets = ("buildkit/buildkitd.sock", "docker.sock")
    paths = [f"{folder}/{name}" for name in sockets for folder in folders]
    return [f"unix://{path}" for path in paths if os.path.exists(path)]


def find_daemon(env: Mapping[str, str] = os.environ, timeout: float = 10.0) -> str:
    """Return `BUILDKIT_HOST`, or `DOCKER_HOST`, or the first of the usual sockets with BuildKit.

    Raises:
        DaemonError: there is none. The message says what is wrong with each candidate.
    """
    if address := env.get("BUILDKIT_HOST"):
        return address
    causes = []
    addresses = [env["DOCKER_HOST"]] if env.get("DOCKER_HOST") else candidates(env)
    for address in addresses:
        try:
            _is_docker(address, timeout)  # Either answer will do. An unusable address raises.
        except DaemonError as error:
            causes.append(error.message)
        else:
            return address
    raise DaemonError(
        "; ".join(causes) or "this machine runs neither buildkitd nor dockerd",
        "start one of them, or set BUILDKIT_HOST",
    )


class Connection:
    """A gRPC channel to a daemon, and a way to open sessions with it."""

    def __init__(self, address: str, tls: Tls | None, timeout: float) -> None:
        self.address = address
        self.is_docker = tls is None and _is_docker(address, timeout)
        self._timeout = timeout
        with ExitStack() as stack:
            if self.is_docker:
                place: str | tuple[str, int] = stack.enter_context(_relay(self._upgraded))
            else:
                place = _parse(address)
            target = f"unix:{quote(place)}" if isinstance(place, str) else urlsplit(address).netloc
            # gRPC would send a socket's path as the HTTP/2 `:authority`, where it is not valid.
            local = [("grpc.default_authority", "localhost")] if isinstance(place, str) else []
            self.channel = stack.enter_context(
                grpc.secure_channel(target, _credentials(tls), [*_OPTIONS, *local])
                if tls
                else grpc.insecure_channel(target, [*_OPTIONS, *local])
            )
            self._resources = stack.pop_all()

    def close(self) -> None:
        """Close the channel, which cancels its calls."""
        self._resources.close()

    def open_session(self, name: str, shared_key: str, paths: Sequence[str]) -> socket.socket:
        """Return the socket on which the daemon will call the methods with these paths."""
        fields = [("uuid", name), ("name", name), ("sharedkey", shared_key)]
        fields += [("grpc-method", path) for path in paths]
        headers = [(f"x-docker-expose-session-{key}", value) for key, value in fields]
        return self._upgraded("/session", headers) if self.is_docker else self._tunnel(headers)

    def _upgraded(self, path: str = "/grpc", headers: Headers = ()) -> socket.socket:
        if (connection := _upgrade(self.address, path, headers, self._timeout)) is None:
            raise DaemonError(f"the daemon at {self.address} closed the connection")
        return connection

    def _tunnel(self, headers: Headers) -> socket.socket:
        """Return a socket whose bytes travel both ways through a call of buildkitd's `Session`."""
        ours, theirs = socket.socketpair()

        def outgoing() -> Iterator[Chunk]:
            with suppress(OSError):
                while data := theirs.recv(1 << 20):
                    yield Chunk(data=data)

        def incoming(call: Iterator[Chunk]) -> None:
            with theirs:
                with suppress(grpc.RpcError, OSError):
                    for chunk in call:
                        theirs.sendall(chunk.data)
                with suppress(OSError):
                    theirs.shutdown(socket.SHUT_RDWR)

        call = self.channel.stream_stream(
            f"{CONTROL}/Session", Chunk.SerializeToString, Chunk.FromString
        )(outgoing(), metadata=tuple(headers))
        threading.Thread(target=incoming, args=(call,), daemon=True).start()
        return ours


def _parse(address: str) -> str | tuple[str, int]:
    """Return the path of a Unix socket, or the host and the port of a TCP address."""
    if address.startswith(("unix://", "/")):
        return address.removeprefix("unix://")
    with suppress(ValueError):
        url = urlsplit(address)
        if url.scheme == "tcp" and url.hostname and url.port:
            return url.hostname, url.port
    raise DaemonError(
        f"the address {address} is not supported",
        "write unix:///PATH or tcp://HOST:PORT; `ssh -L` can forward a remote socket",
    )


def _credentials(tls: Tls) -> grpc.ChannelCredentials:
    if bool(tls.key) != bool(tls.certificate):
        raise DaemonError("a client certificate and its key must be given together")
    try:
        paths = (tls.ca, tls.key, tls.certificate)
        ca, key, chain = (path.read_bytes() if path else None for path in paths)
    except OSError as error:
        raise DaemonError(f"cannot read {error.filename}: {error.strerror}") from error
    return grpc.ssl_channel_credentials(ca, key, chain)


def _is_docker(address: str, timeout: float) -> bool:
    """Return True for dockerd, and False for a server without HTTP/1.1, which buildkitd is.

    Raises DaemonError if nothing listens, or if an HTTP server such as podman refuses the upgrade.
    """
    connection = _upgrade(address, "/grpc", (), timeout)
    if connection:
        connection.close()
    return connection is not None


def _upgrade(address: str, path: str, headers: Headers, timeout: float) -> socket.socket | None:
    """Return a connection that dockerd has upgraded, or None if the server is not HTTP/1.1."""
    place = _parse(address)
    fields = [("Host", "docker"), ("Connection", "Upgrade"), ("Upgrade", "h2c"), *headers]
    request = f"POST {path} HTTP/1.1\r\n" + "".join(f"{k}: {v}\r\n" for k, v in fields) + "\r\n"
    try:
        with ExitStack() as stack:
            if isinstance(place, str):
                connection = stack.enter_context(socket.socket(socket.AF_UNIX))
                connection.settimeout(timeout)
                connection.connect(place)
            else:
                connection = stack.enter_context(socket.create_connection(place, timeout))
            connection.sendall(request.encode())
            if not (head := _response_head(connection)):
                return None
            _require_upgraded(head, address)
            connection.settimeout(None)
            stack.pop_all()  # The caller closes the connection.
            return connection
    except OSError as error:
        hint = (
            "use an account that may open the socket" if isinstance(error, PermissionError) else ""
        )
        raise DaemonError(
            f"cannot connect to {address}: {error.strerror or error}", hint
        ) from error


def _require_upgraded(head: bytes, address: str) -> None:
    is_upgraded = head.split()[1:2] == [b"101"]  # HTTP/1.1 101 Switching Protocols
    if not is_upgraded:
        server = "podman" if b"libpod" in head.lower() else "the server"
        raise DaemonError(
            f"{server} at {address} has no BuildKit", "use buildkitd or Docker Engine"
        )


def _response_head(connection: socket.socket) -> bytes:
    """Read the status line and the headers of a response. Return b"" if it is not HTTP/1.

    HTTP/2 may follow at once, and must stay in the socket. So the bytes are read one at a time.
    """
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        byte = b""
        with suppress(ConnectionResetError):
            byte = connection.recv(1)
        head += byte
        may_be_http = b"HTTP/".startswith(head[: len(b"HTTP/")])
        if not byte or not may_be_http or len(head) > _MAX_RESPONSE_HEAD:
            return b""
    return head


@contextmanager
def _relay(connect: Callable[[], socket.socket]) -> Iterator[str]:
    """Yield the path of a private socket that forwards to the daemon.

    Each client of that socket gets a new connection from `connect()`, and bytes are copied both
    ways.
    """

    def accept() -> None:
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=_join, args=(client, connect), daemon=True).start()

    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as listener:
        handle = os.open(folder, os.O_PATH)
        try:
            # The path of a socket is limited to 107 bytes, which TMPDIR may exceed.
            path = f"/proc/self/fd/{handle}/relay"
            listener.bind(path)
            listener.listen()
            threading.Thread(target=accept, daemon=True).start()
            yield path
        finally:
            with suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)  # Unlike closing, this ends a waiting `accept`.
            os.close(handle)


def _join(client: socket.socket, connect: Callable[[], socket.socket]) -> None:
    with client, suppress(DaemonError), connect() as daemon:
        back = threading.Thread(target=_copy, args=(daemon, client), daemon=True)
        back.start()
        _copy(client, daemon)
        back.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)

"""The session: a gRPC server through which the daemon reaches the client during a build.

The client opens the connection, and then the roles turn. The server is `services.lib.transport`,
because grpcio cannot serve on an open socket, and needs too long for each of the small messages of
a large context. It runs in a thread of its own.
"""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any
from urllib.parse import unquote_plus

from services.lib.buildkit.errors import BuildKitError
from services.lib.errors import StrakeError
from services.lib.transport.errors import GrpcError, Status, TransportError
from services.lib.transport.limits import MIB, Keepalive, Limits
from services.lib.transport.link import Link
from services.lib.transport.methods import Kind, Method, MethodTable
from services.lib.transport.server import Server
from services.lib.transport.stream_calls import StreamCall

_UNLIMITED = 1 << 30
_LIMITS = Limits(
    keepalive=Keepalive(min_time=0, permit_without_stream=True, interval=0),
    resets=_UNLIMITED,
    control_frames=_UNLIMITED,
    # Every ignore pattern and every source of COPY is a header.
    header_list=16 * MIB,
    header_block=16 * MIB,
    continuations=1024,
    message=16 * MIB,
    stream_window=4 * MIB,
    stall_timeout=_UNLIMITED,
    handshake_timeout=_UNLIMITED,
)
"""The server's defences against abusive clients are relaxed, since its only peer is the daemon."""
_SERVING = b"\x08\x01"
"""A serialised `grpc.health.v1.HealthCheckResponse` with the status SERVING."""


def method(
    path: str, kind: Kind, parse: Callable[[bytes], Any], handler: Callable[..., Awaitable[Any]]
) -> Method:
    """Declare a method whose handler responds with serialised messages."""
    return Method(path, kind, parse, bytes, handler)


def header(call: StreamCall, name: str) -> list[str]:
    """Return the values of a header. BuildKit encodes them if one of them is not ASCII."""
    values = [str(value) for key, value in call.metadata if key == name]
    if any(key == f"{name}-encoded" for key, _ in call.metadata):
        return [unquote_plus(value, errors="surrogateescape") for value in values]
    return values


class Session:
    """The services of one build.

    Attributes:
        failure: the first error on the client's side, such as an unreadable file. It explains a
            failed build better than the daemon's message.
    """

    def __init__(self, methods: Iterable[Method]) -> None:
        self.failure: BuildKitError | None = None
        # The daemon drops a session that does not answer its health checks.
        health = method("/grpc.health.v1.Health/Check", Kind.UNARY, bytes, _healthy)
        self._methods = [
            replace(served, handler=self._guarded(served.handler)) for served in (health, *methods)
        ]

    @property
    def paths(self) -> list[str]:
        """The paths of the methods, which the client announces when it opens the session."""
        return [served.path for served in self._methods]

    @contextmanager
    def serving(self, connection: socket.socket) -> Iterator[None]:
        """Serve on a connection while the block runs, and then close it."""
        loop = asyncio.new_event_loop()
        stop = loop.create_future()

        def run() -> None:
            with connection, asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(self._serve(connection, stop))

        thread = threading.Thread(target=run, name="buildkit-session", daemon=True)
        thread.start()
        try:
            yield
        finally:
            if thread.is_alive():
                loop.call_soon_threadsafe(stop.set_result, None)
            thread.join()

    async def _serve(self, connection: socket.socket, stop: asyncio.Future[None]) -> None:
        server = Server(MethodTable(self._methods), limits=_LIMITS)
        await asyncio.get_running_loop().connect_accepted_socket(
            lambda: Link(server, server.router, tls=None, plain=True), connection
        )
        await stop
        await server.stop(grace=0)

    def _guarded(self, handler: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
        async def guarded(*arguments: object) -> Any:
            try:
                return await handler(*arguments)
            except TransportError:
                raise
            except StrakeError as error:
                failure = BuildKitError(error.message, error.advice, command=error.command)
            except OSError as error:
                failure = file_error(error)
            self.failure = self.failure or failure
            raise GrpcError(Status.UNKNOWN, failure.message)

        return guarded


def file_error(error: OSError) -> BuildKitError:
    """Return the error for a local file that cannot be read or written."""
    name = error.filename2 or error.filename  # The former is the target of a rename or a link.
    return BuildKitError(f"{name}: {error.strerror}" if name else error.strerror or str(error))


@contextmanager
def writing(name: object) -> Iterator[None]:
    """Raise an OSError of the block as a BuildKitError that names the file, or else `name`."""
    try:
        yield
    except OSError as error:
        name = error.filename2 or error.filename or name
        raise BuildKitError(f"cannot write {name}: {error.strerror or error}") from error


async def _healthy(_request: bytes, _call: StreamCall) -> bytes:
    return _SERVING

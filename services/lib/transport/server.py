"""The server: listeners, open connections and graceful shutdown.

    server = Server(MethodTable(methods), http=handler)
    await server.listen("127.0.0.1", 2379)
    ...
    await server.stop(grace=5.0)

`server.tick()` writes pending responses immediately. Without that call, they are written in the
next iteration of the event loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial

from services.lib.transport.call_stats import MethodStats
from services.lib.transport.dispatch import Dispatcher
from services.lib.transport.http import HttpHandler
from services.lib.transport.incomplete_requests import IncompleteRequests
from services.lib.transport.limits import Limits
from services.lib.transport.link import Link
from services.lib.transport.methods import MethodTable
from services.lib.transport.router import Router
from services.lib.transport.sockets import Sockets, accept, bind
from services.lib.transport.tls import TlsConfig, TlsSource

BACKLOG = 1024
"""The `listen` backlog: the number of connections that may wait to be accepted."""
_CHECK_INTERVAL = 1.0
_DRAIN_DELAY = 1.0
"""Seconds that clients get to notice a shutdown before their new requests are ignored."""


class Server:
    """An HTTP and gRPC server. All its listeners share the methods, batches and limits."""

    def __init__(
        self,
        methods: MethodTable,
        http: HttpHandler | None = None,
        limits: Limits | None = None,
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        self._loop = loop or asyncio.get_running_loop()
        self.dispatcher = Dispatcher(self._loop, limits)
        self.router = Router(self.dispatcher, methods, http)
        self._links: dict[Link, None] = {}
        self._incomplete = IncompleteRequests[Link](self.dispatcher.limits.http_incomplete_requests)
        self._servers: list[asyncio.Server] = []
        self._reverifying: list[TlsSource] = []
        self._checker: asyncio.TimerHandle | None = None
        self._empty: asyncio.Future[None] | None = None
        self._stopping = False

    # --- listeners

    async def listen(self, host: str, port: int, tls: TlsConfig | None = None) -> tuple[str, int]:
        """Listen on a TCP port, and return the bound host and port.

        Raises:
            TransportError: the port cannot be bound.
            TlsError: the TLS configuration is invalid.
        """
        sockets = bind(host, port)
        await self.serve(sockets, tls)
        address = sockets[0].getsockname()
        return address[0], address[1]

    async def serve(
        self, sockets: Sockets, tls: TlsConfig | None = None, plain: bool = False
    ) -> None:
        """Serve on sockets that are already bound. `plain` allows plaintext in addition to `tls`.

        Raises:
            TlsError: the TLS configuration is invalid.
        """
        source = TlsSource(tls) if tls else None
        if source is not None and source.config.reverify:
            self._reverifying.append(source)
        protocol_factory = partial(Link, self, self.router, source, plain or tls is None)
        for sock in sockets:
            self._servers.append(await accept(self._loop, protocol_factory, sock, BACKLOG))

    # --- while serving

    def tick(self) -> None:
        """Run the pending batches and write all responses now."""
        self.dispatcher.tick()

    @property
    def connections(self) -> int:
        """The number of open connections."""
        return len(self._links)

    @property
    def stats(self) -> Mapping[bytes, MethodStats]:
        """The call counters, by method path."""
        return self.router.stats

    # --- shutdown

    async def stop(self, grace: float = 5.0) -> None:
        """Stop listening, wait up to `grace` seconds for calls to finish, then abort the rest."""
        self._stopping = True
        for server in self._servers:
            server.close()
        for link in list(self._links):
            link.drain()
        if grace > 0:
            self._loop.call_later(min(_DRAIN_DELAY, grace / 2), self._finish_drain)
            await self._wait_empty(grace)
        for link in list(self._links):
            link.kill()
        await self._wait_empty(_DRAIN_DELAY)
        if self._checker is not None:
            self._checker.cancel()
            self._checker = None

    def _finish_drain(self) -> None:
        for link in list(self._links):
            link.finish_drain()

    async def _wait_empty(self, timeout: float) -> None:
        if not self._links:
            return
        self._empty = self._loop.create_future()
        await asyncio.wait([self._empty], timeout=timeout)
        self._empty = None

    # --- for links

    def admit(self, link: Link) -> bool:
        """Register a new connection. Return False if the server is stopping or at its limit."""
        limit = self.dispatcher.limits.connections
        self._links[link] = None
        if self._checker is None:
            self._checker = self._loop.call_later(_CHECK_INTERVAL, self._check)
        return not self._stopping and (not limit or len(self._links) <= limit)

    def hold(self, link: Link, size: int) -> None:
        """Record the size of a connection's incomplete request, and enforce the limit on all."""
        for dropped in self._incomplete.resize(link, size, self.dispatcher.bytes_in):
            dropped.kill()

    def forget(self, link: Link) -> None:
        """Unregister a closed connection."""
        self._links.pop(link, None)
        self.hold(link, 0)
        if not self._links and self._empty is not None and not self._empty.done():
            self._empty.set_result(None)

    def _check(self) -> None:
        """Check timeouts and keepalive. This runs once a second while connections are open."""
        now = self._loop.time()
        for source in self._reverifying:
            source.context()  # notices changed files even if no client connects
        for link in list(self._links):
            link.check_timeouts(now)
        self._checker = None
        if self._links:
            self._checker = self._loop.call_later(_CHECK_INTERVAL, self._check)

"""The proxy's connection to each member, and what it knows about that member's health.

On each connection, the proxy keeps one Watch stream open that requires a leader and has no
watchers. The member ends that stream when it loses its leader, so nothing has to be polled, and no
credentials are needed.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode
from services.etcd.client.endpoints import Endpoint
from services.etcd.proxy.command import fields, log
from services.etcd.proxy.errors import describe
from services.etcd.proxy.grpc.connection import Connection
from services.etcd.proxy.targets import DIAL_TIMEOUT, dial
from services.lib.errors import StrakeError
from services.lib.runtime import tasks
from services.lib.transport.errors import GrpcError
from services.lib.transport.sockets import Sockets

WATCH = "/etcdserverpb.Watch/Watch"
REQUIRE_LEADER = ("hasleader", "true")

_RETRY_DELAY = 0.5
_EMPTY_RANGE = rpc_pb2.WatchRequest(
    create_request=rpc_pb2.WatchCreateRequest(key=b"b", range_end=b"a")
).SerializeToString()
"""A request that every member answers at once, without creating a watcher."""


class Health(IntEnum):
    """How useful a member is, from worst to best."""

    DOWN = 0
    LEARNER = 1
    NO_LEADER = 2
    READY = 3


@dataclass(frozen=True, slots=True)
class DialSettings:
    """How to connect to members. Times are in seconds."""

    tls_context: Callable[[Endpoint], ssl.SSLContext | None]
    listeners: Sockets
    """The proxy's own sockets, to which it must not connect."""
    max_response_bytes: int
    ping_interval: float
    ping_timeout: float
    ping_without_calls: bool


class Member:
    """One endpoint. It reconnects until it is closed, and reports each change of `health`."""

    def __init__(
        self, endpoint: Endpoint, settings: DialSettings, on_change: Callable[[], None]
    ) -> None:
        self.endpoint = endpoint
        self.health = Health.DOWN
        self.problem = "not connected yet"
        self.connection: Connection | None = None
        self._settings = settings
        self._on_change = on_change
        self._ping_interval = settings.ping_interval
        self._task = asyncio.create_task(self._run())

    def close(self) -> None:
        """Stop reconnecting. Calls in progress can finish."""
        self._task.cancel()

    async def _run(self) -> None:
        while True:
            try:
                self.connection = connection = await self._connect()
            except (OSError, StrakeError) as error:
                self._report(Health.DOWN, describe(error))
            else:
                await self._use(connection)
            await asyncio.sleep(_RETRY_DELAY)

    async def _connect(self) -> Connection:
        endpoint = self.endpoint
        settings = self._settings
        context = settings.tls_context(endpoint)
        host = endpoint.host or "localhost"
        scheme = "https" if context else "http"
        authority = endpoint.target if endpoint.host else host
        _, connection = await asyncio.get_running_loop().create_connection(
            lambda: Connection(scheme, authority, settings.max_response_bytes),
            sock=await dial(endpoint, settings.listeners),
            ssl=context,
            server_hostname=host if context else None,
            ssl_handshake_timeout=DIAL_TIMEOUT if context else None,
        )
        return connection

    async def _use(self, connection: Connection) -> None:
        monitors = tasks.Owner()
        monitors.start(self._follow_leader(connection))
        if self._ping_interval:
            monitors.start(self._ping(connection))
        try:
            reason = await asyncio.shield(connection.retired)
        finally:
            connection.retire("the endpoint is no longer used")
            await monitors.cancel()
        if "too_many_pings" in reason:  # The member's GOAWAY says that it is pinged too often.
            self._ping_interval *= 2
        self._report(Health.DOWN, reason)

    async def _follow_leader(self, connection: Connection) -> None:
        """Keep the Watch stream open, and derive the member's health from what it delivers."""
        # The queue gets the stream's messages, and then its error, or None for the status OK.
        outcomes = asyncio.Queue[bytes | GrpcError | None]()
        while True:
            put = outcomes.put_nowait
            stream = connection.open(WATCH, (REQUIRE_LEADER,), put, put)
            connection.send(stream, _EMPTY_RANGE)
            try:
                while isinstance(outcome := await outcomes.get(), bytes):
                    self._report(Health.READY, "")
            finally:
                connection.cancel(stream)
            problem = outcome.message if outcome else "the member ended the stream"
            self._report(_HEALTH_BY_ERROR.get(problem, Health.DOWN), problem)
            await asyncio.sleep(_RETRY_DELAY)

    async def _ping(self, connection: Connection) -> None:
        """Detect a member that went silent without closing the connection."""
        clock = asyncio.get_running_loop().time
        settings = self._settings
        while True:
            last_read = connection.last_read
            await asyncio.sleep(max(last_read + self._ping_interval - clock(), _RETRY_DELAY))
            # A member that is DOWN is pinged even without an open call. If it has never answered,
            # no call can have been opened, and its silence would otherwise go unnoticed.
            wanted = connection.busy or settings.ping_without_calls or self.health is Health.DOWN
            if connection.last_read == last_read and wanted:
                connection.ping()
                await asyncio.sleep(settings.ping_timeout)
                if connection.last_read == last_read:
                    connection.abort("the member did not answer a ping")

    def _report(self, health: Health, problem: str) -> None:
        if (health, problem) == (self.health, self.problem):
            return
        self.health = health
        self.problem = problem
        if health is Health.READY:
            log.info("endpoint is ready", extra=fields(endpoint=self.endpoint.text))
        else:
            details = fields(endpoint=self.endpoint.text, error=problem)
            log.warning("endpoint is not ready", extra=details)
        self._on_change()


_HEALTH_BY_ERROR = {
    ErrorCode.NO_LEADER.text: Health.NO_LEADER,
    ErrorCode.NOT_SUPPORTED_FOR_LEARNER.text: Health.LEARNER,
}

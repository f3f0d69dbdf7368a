"""A minimal client for etcd's v3 JSON gateway, for daemons that cannot afford to load gRPC.

The client uses one member until it fails: it cannot be reached, has no leader, or cannot write. The
client then switches to the first member that reports good health. A mutating request is not retried
if it may already have been applied.
"""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass
from urllib.parse import quote

from services.etcd.client import json_api
from services.etcd.client.errors import GatewayError, ResponseError
from services.etcd.client.json_api import Json, Request
from services.lib.http.http1 import AsyncConnection
from services.lib.http.reloading_tls import ClientTls
from services.lib.runtime import tasks

_MAX_IDLE = 4
"""The maximum number of idle connections in the pool."""
_KEEPALIVE = ((socket.TCP_KEEPIDLE, 10), (socket.TCP_KEEPINTVL, 3), (socket.TCP_KEEPCNT, 3))
"""TCP keepalive settings: probe after 10 idle seconds, then up to 3 times, 3 seconds apart."""
_UNAUTHENTICATED = 401
_NOT_FOUND = 404
_NO_LEADER = "no leader"
"""The error message with which a member rejects a request before it proposes anything."""
_STALE_TOKEN = "revision of auth store is old"
"""etcd's error message for a request or a JWT from before users or roles changed."""
_MAX_ATTEMPTS = 2
_PROBE_DELAY_S = 0.3
"""How much later than the others a member that has just failed is asked for its health."""


@dataclass(frozen=True, slots=True)
class GatewayConfig:
    """The members and the credentials of a `GatewayClient`."""

    servers: tuple[str, ...] = ("http://127.0.0.1:2379",)
    request_timeout: float = 5.0
    """In seconds."""
    cafile: str = ""
    """The CA bundle for verifying etcd.

    Like `certfile` and `keyfile`, it is the path of a PEM file.
    """
    certfile: str = ""
    keyfile: str = ""
    username: str = ""
    password: str = ""
    discover_members: bool = True
    """Whether the program should look for other members, and pass them to `set_discovered`."""


_FAILURES = (OSError, ValueError)
"""The exceptions for a connection error, a timeout, or a response that is not HTTP or JSON."""


class GatewayClient:
    """An etcd client with connection pooling and failover. Every method may raise GatewayError."""

    def __init__(
        self, config: GatewayConfig, current: Callable[[], Sequence[str]] | None = None
    ) -> None:
        """Create the client.

        `current` is called after each failure. Any URLs that it returns replace `config.servers`.
        """
        self._config = config
        self._current = current
        self._configured = config.servers
        self._servers = config.servers
        self._discovered: tuple[str, ...] = ()
        self._tls = ClientTls(config.cafile, config.certfile, config.keyfile)
        self._url = config.servers[0]
        self._failed = False
        """Whether the member at `_url` has failed, so that the next request must choose another."""
        self._choosing = asyncio.Lock()
        self._idle: list[AsyncConnection] = []
        self._streams: set[asyncio.WriteTransport] = set()
        self._idle_context: ssl.SSLContext | None = None
        """The TLS context with which the connections in `_idle` were made."""
        self._token = ""

    def close(self) -> None:
        """Close all idle connections."""
        while self._idle:
            self._idle.pop().close()

    @property
    def servers(self) -> tuple[str, ...]:
        """The URLs of the configured members, followed by those of the discovered members."""
        return self._servers

    def set_discovered(self, urls: Iterable[str]) -> None:
        """Replace the members that the client may use in addition to the configured ones."""
        self._discovered = tuple(urls)
        self._servers = tuple(dict.fromkeys((*self._configured, *self._discovered)))

    async def health(self, url: str) -> str:
        """Return why the member at `url` is unhealthy, or an empty string if it is healthy."""
        try:
            _, response = await self._get(url, Request("/health"))
        except _FAILURES as error:
            return reason(error)
        if response.get("health") == "true":
            return ""
        return str(response.get("reason") or "unhealthy")

    async def call(self, path: str, request: Json, *, mutating: bool = False) -> Json:
        """POST `request` to `/v3/PATH` and return the response. An expired token is renewed once.

        Set `mutating` if the request must not be resent to another member after a failure.
        """
        try:
            return await self._call_with_failover(path, request, mutating)
        except ResponseError as error:
            expired = error.status == _UNAUTHENTICATED and self._config.username
            if not (expired or _STALE_TOKEN in error.message):
                raise
        self._token = ""
        return await self._call_with_failover(path, request, mutating)

    async def _call_with_failover(self, path: str, request: Json, mutating: bool) -> Json:
        errors: dict[str, None] = {}  # An ordered set of messages.
        for _ in range(min(len(self._servers), _MAX_ATTEMPTS)):
            may_be_applied = False
            url = await self._member()
            try:
                async with asyncio.timeout(self._config.request_timeout):
                    await self._authenticate()
                    connection = await self._connection()
                    may_be_applied = True
                    return await self._round_trip(connection, path, request)
            except ResponseError as error:
                if not error.is_member_failure:
                    raise
                if _NO_LEADER in error.message:
                    may_be_applied = False
                errors[error.message] = None
            except _FAILURES as error:
                errors[f"{url}: {reason(error)}"] = None
            self._fail(url)
            if may_be_applied and mutating:
                break
        first, *others = errors
        raise GatewayError(first, "; ".join(others))

    async def stream(self, path: str, request: Json) -> AsyncGenerator[Json]:
        """Yield the messages of a streaming call, such as a watch. It ends if its member fails."""
        url = await self._member()
        partial_line = b""
        transport = None
        try:
            async with asyncio.timeout(self._config.request_timeout):
                await self._authenticate()
                reader, writer = await self._connect(url)
                connection = AsyncConnection(reader, writer)
                transport = writer.transport
                self._streams.add(transport)
                encoded = self._request(path, request).encode(url)
                response = await connection.send(encoded, max_body_bytes=None)
            async for data in connection.body():
                *lines, partial_line = (partial_line + data).split(b"\n")
                for line in filter(None, lines):
                    message = json.loads(line)
                    if "result" not in message:
                        raise json_api.refusal(response.status, message)
                    yield message["result"]
            raise GatewayError(f"{url} closed the connection")
        except ResponseError as error:
            if error.is_member_failure:
                self._fail(url)
            raise
        except _FAILURES as error:
            # `_member` removes and aborts all streams when it switches to another member.
            if transport is not None and transport not in self._streams:
                raise GatewayError(f"{url} has failed: switching to {self._url}") from error
            self._fail(url)
            raise GatewayError(f"{url}: {reason(error)}") from error
        finally:
            if transport is not None:
                self._streams.discard(transport)
                transport.abort()

    async def read_v2(self, key: str) -> Json:
        """Read a key recursively through the v2 API.

        Return `{}` if the key or the API is absent.
        """
        url = await self._member()
        login = json_api.basic_login(self._config.username, self._config.password)
        request = Request(f"/v2/keys{quote(key)}?recursive=true", authorization=login)
        try:
            status, response = await self._get(url, request)
        except _FAILURES as error:
            self._fail(url)
            raise GatewayError(f"{url}: {reason(error)}") from error
        if status != _NOT_FOUND and "node" not in response:
            raise GatewayError(f"{url}: {response.get('message', status)}")
        return dict(response.get("node", {}))

    async def _get(self, url: str, request: Request) -> tuple[int, Json]:
        async with asyncio.timeout(self._config.request_timeout):
            with closing(AsyncConnection(*await self._connect(url))) as connection:
                response = await json_api.send_on(connection, url, request)
        document = {} if response.status == _NOT_FOUND else json.loads(response.body or b"{}")
        return response.status, document if isinstance(document, dict) else {}

    def _fail(self, url: str) -> None:
        """Give up a member, unless a concurrent request has already done so."""
        if self._current and (urls := self._current()):
            self._configured = tuple(urls)
            self.set_discovered(self._discovered)
        is_only_member = self._servers == (url,)
        if url == self._url and not is_only_member:
            self._failed = True

    async def _member(self) -> str:
        """Return the URL of the member to use. After a failure, choose one first."""
        async with self._choosing:
            if self._failed:
                chosen = await self._choose()
                self._failed = False
                if chosen != self._url:
                    self._url = chosen
                    self.close()
                    while self._streams:  # A member that hangs would leave its watches silent.
                        self._streams.pop().abort()
        return self._url

    async def _choose(self) -> str:
        """Return the first member that reports good health, or else the next one in the list.

        The member that has just failed is asked last, because it may still look healthy.
        """

        async def probe(url: str) -> str:
            await asyncio.sleep(_PROBE_DELAY_S if url == self._url else 0)
            problem = await self.health(url)
            return "" if problem else url

        servers = self._servers
        async with tasks.running(*map(probe, servers)) as probes:
            for result in asyncio.as_completed(probes):
                if url := await result:
                    return url
        position = servers.index(self._url) if self._url in servers else -1
        return servers[(position + 1) % len(servers)]

    async def _authenticate(self) -> None:
        if self._config.username and not self._token:
            credentials = {"name": self._config.username, "password": self._config.password}
            response = await self._round_trip(
                await self._connection(), "auth/authenticate", credentials
            )
            self._token = response["token"]

    async def _round_trip(self, connection: AsyncConnection, path: str, request: Json) -> Json:
        route = self._url, self._idle_context
        try:
            response = await json_api.send_on(connection, self._url, self._request(path, request))
        except BaseException:
            connection.close()
            raise
        # The member or the TLS context may have changed during the request.
        if route == (self._url, self._idle_context) and len(self._idle) < _MAX_IDLE:
            self._idle.append(connection)
        else:
            connection.close()
        return json_api.result(response)

    async def _connection(self) -> AsyncConnection:
        if self._url.startswith("https:") and self._idle_context is not self._tls.context():
            self._idle_context = self._tls.context()
            # The TLS files have changed, and the idle connections still use the old certificate.
            self.close()
        while self._idle:
            connection = self._idle.pop()
            if connection.usable:
                return connection
            connection.close()
        return AsyncConnection(*await self._connect(self._url))

    async def _connect(self, server: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await json_api.connect(server, self._tls)
        keep_alive(writer)
        return reader, writer

    def _request(self, path: str, body: Json) -> Request:
        return Request(f"/v3/{path}", body, self._token, needs_leader=True)


def keep_alive(writer: asyncio.StreamWriter) -> None:
    """Make an idle connection fail if its peer has vanished."""
    sock = writer.get_extra_info("socket")
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE:
        sock.setsockopt(socket.IPPROTO_TCP, option, value)


def reason(error: BaseException) -> str:
    """Describe why a request has failed."""
    if isinstance(error, TimeoutError):
        return "request timed out"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__

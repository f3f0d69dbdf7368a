"""Calls to the cluster.

All calls go to one member, until another member is in better health. Clients therefore see
revisions that only grow, as they would on a connection of their own.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from services.etcd.api.errors import ErrorCode
from services.etcd.client.endpoints import Endpoint
from services.etcd.proxy.command import fields, log
from services.etcd.proxy.grpc.connection import Connection
from services.etcd.proxy.grpc.members import REQUIRE_LEADER, DialSettings, Health, Member
from services.etcd.proxy.grpc.stream import Interrupted, Refused
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.grpc import Metadata
from services.lib.transport.stream_calls import StreamCall

ATTEMPTS = 5
RETRY_DELAY = 0.1

_CONNECT_WAIT = 10.0
"""The seconds that a call waits while no member can be reached."""
_ELECTION_WAIT = 3.0
"""The seconds without a leader after which the streams that require one are ended."""


def credentials(metadata: Metadata) -> Metadata:
    """Return the part of a call's metadata that identifies the caller."""
    return tuple((name, value) for name, value in metadata if name in ("token", "authorization"))


class Upstream:
    """The members, and the choice of the current one."""

    def __init__(self, settings: DialSettings, max_request_bytes: int) -> None:
        self.max_request_bytes = max_request_bytes
        self.current: Member | None = None
        self.on_switch: list[Callable[[], None]] = []
        """Called when the current connection changes, so that long-lived streams can move."""
        self._settings = settings
        self._members: dict[Endpoint, Member] = {}
        self._connection: Connection | None = None
        self._changed = asyncio.Event()
        self._needing_leader: set[StreamCall] = set()
        self._election: asyncio.TimerHandle | None = None
        """The timer that starts when no member has a leader. It sets `_leaderless`."""
        self._leaderless = False

    # --- members

    def set_endpoints(self, endpoints: Iterable[Endpoint]) -> None:
        """Connect to these endpoints, and disconnect from all others."""
        wanted = set(endpoints)
        for endpoint in self._members.keys() - wanted:
            self._members.pop(endpoint).close()
        for endpoint in wanted - self._members.keys():
            self._members[endpoint] = Member(endpoint, self._settings, self._choose)
        self._choose()

    def _choose(self) -> None:
        members = self._members.values()
        best = max((member.health for member in members), default=Health.DOWN)
        candidates = [m for m in members if m.health is best and best is not Health.DOWN]
        if self.current not in candidates:
            self.current = random.choice(candidates) if candidates else None
        self._track_leader(best is Health.READY)
        connection = self.current.connection if self.current else None
        if connection is not self._connection:
            self._connection = connection
            if self.current is not None:
                log.info("using endpoint", extra=fields(endpoint=self.current.endpoint.text))
            self._changed.set()  # wakes the calls that are waiting now, but no later ones
            self._changed.clear()
            for callback in self.on_switch:
                callback()

    @property
    def connection(self) -> Connection | None:
        """The connection to the current member, if there is one that takes calls."""
        connection = self._connection
        return None if connection is None or connection.retired.done() else connection

    async def connected(self) -> Connection:
        """Wait for a connection. Raises GrpcError if no member can be reached."""
        while (connection := self.connection) is None:
            try:
                async with asyncio.timeout(_CONNECT_WAIT):
                    await self._changed.wait()
            except TimeoutError:
                causes = (f"{m.endpoint.text}: {m.problem}" for m in self._members.values())
                message = f"grpc-proxy: no endpoint is available ({'; '.join(causes)})"
                raise GrpcError(Status.UNAVAILABLE, message) from None
        return connection

    # --- the require-leader option

    @contextmanager
    def fail_on_leader_loss(self, call: StreamCall) -> Iterator[None]:
        """End a call that requires a leader if no member has one, now or during the block.

        A client asks for this with the metadata `REQUIRE_LEADER`.
        """
        if REQUIRE_LEADER in call.metadata:
            if self._leaderless:
                raise GrpcError(ErrorCode.NO_LEADER.status, ErrorCode.NO_LEADER.text)
            self._needing_leader.add(call)
        try:
            yield
        finally:
            self._needing_leader.discard(call)

    def _track_leader(self, has_leader: bool) -> None:
        if has_leader and self._election is not None:
            self._election.cancel()
            self._election = None
            self._leaderless = False
        elif not has_leader and self._election is None:
            self._election = asyncio.get_running_loop().call_later(_ELECTION_WAIT, self._give_up)

    def _give_up(self) -> None:
        self._leaderless = True
        for call in list(self._needing_leader):
            call.fail(ErrorCode.NO_LEADER.status, ErrorCode.NO_LEADER.text)

    # --- calls

    async def call(
        self,
        path: str,
        request: bytes,
        metadata: Metadata = (),
        deadline: float | None = None,
        *,
        repeatable: bool = False,
    ) -> bytes:
        """Make a unary call. Only a `repeatable` request is sent again if its response is lost.

        Raises:
            GrpcError: the member's error, or UNAVAILABLE if there was no response.
        """
        if len(request) > self.max_request_bytes:
            sizes = f"({len(request)} vs. {self.max_request_bytes})"
            message = f"trying to send message larger than max {sizes}"
            raise GrpcError(Status.RESOURCE_EXHAUSTED, message)
        for _ in range(ATTEMPTS - 1):
            try:
                return await self._call_once(path, request, metadata, deadline)
            except Interrupted as error:
                if not repeatable and not isinstance(error, Refused):
                    raise
                log.debug("retrying a call", extra=fields(method=path, error=error.message))
            await asyncio.sleep(RETRY_DELAY)
        return await self._call_once(path, request, metadata, deadline)

    async def _call_once(
        self, path: str, request: bytes, metadata: Metadata, deadline: float | None
    ) -> bytes:
        connection = await self.connected()
        responses: list[bytes] = []
        ended: asyncio.Future[GrpcError | None] = asyncio.get_running_loop().create_future()

        def end(error: GrpcError | None) -> None:
            if not ended.cancelled():
                ended.set_result(error)

        stream = connection.open(path, metadata, responses.append, end, deadline)
        connection.send(stream, request, last=True)
        try:
            if error := await ended:
                raise error
        finally:
            connection.cancel(stream)
        if len(responses) != 1:
            raise GrpcError(Status.INTERNAL, "cardinality violation: expected one response")
        return responses[0]

    async def relay(self, path: str, request: bytes, call: StreamCall) -> None:
        """Forward a call with a stream of responses, at the pace of the client.

        Raises:
            GrpcError: the member's error, or UNAVAILABLE if the stream broke.
        """
        connection = await self.connected()
        outcomes = asyncio.Queue[bytes | GrpcError | None]()

        def receive(message: bytes) -> None:
            stream.paused = True  # until the client has taken all queued messages
            outcomes.put_nowait(message)

        stream = connection.open(path, call.metadata, receive, outcomes.put_nowait, call.deadline)
        connection.send(stream, request, last=True)
        try:
            while isinstance(outcome := await outcomes.get(), bytes):
                await call.send(outcome)
                if outcomes.empty():
                    connection.resume(stream)
        finally:
            connection.cancel(stream)
        if outcome is not None:
            raise outcome

"""Execution of gRPC calls, with deadlines, failover, retries and auth tokens.

A `Link` is the connection to one endpoint. After a failure, `retry.judge` decides what to do, from
the error and from the method's `Effect`, which says whether it is safe to repeat. `until` is a
deadline on the event loop's clock.
"""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import dataclass
from typing import Generic, TypeVar

import grpc
import grpc.aio
from google.protobuf.message import Message

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import errors, retry
from services.etcd.client.config import ClientConfig
from services.etcd.client.links import FOREVER, Link, Links
from services.etcd.client.methods import AUTHENTICATE, Method, needs_leader
from services.etcd.client.retry import Effect, Verdict

AS_CONFIGURED = -1.0
"""A timeout value that means "use `ClientConfig.timeout`"."""
MAX_RENEWALS = 5
"""How often one call is repeated because the server has rejected its auth token."""
REQUIRE_LEADER = ("hasleader", "true")
"""gRPC metadata that makes a member without a leader fail the request instead of blocking."""

Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)
Metadata = tuple[tuple[str, str], ...]


@dataclass(slots=True)
class Stream(Generic[Q, R]):
    """An open bidirectional stream and the connection that carries it."""

    call: grpc.aio.StreamStreamCall[Q, R]
    link: Link


class Calls:
    """The RPC layer that all services of a client share."""

    def __init__(self, config: ClientConfig) -> None:
        self._config = config
        self._loop = asyncio.get_running_loop()
        self._links = Links(config, self._loop.time)
        self._token = ""
        self._authenticating = asyncio.Lock()

    async def unary(
        self,
        method: Method[Q, R],
        request: Q,
        *,
        timeout: float | None = AS_CONFIGURED,
        endpoint: str = "",
    ) -> R:
        """Make a unary call, with retries and failover where they are safe.

        Args:
            timeout: total seconds for all attempts, or None for no timeout.
            endpoint: if set, send the request to this endpoint only.

        Raises:
            ServerError: the server returned an error.
            DeadlineError: the call timed out and had no effect.
            OutcomeUnknownError: a write was sent but no response arrived.
        """
        until = self._deadline(timeout)
        # A leaderless member would block until the deadline. Make it fail fast if we can fail over.
        require_leader = not endpoint and not self._links.alone and needs_leader(method, request)
        renewals = 0
        attempt = 0
        while True:
            link = await self._link(endpoint, until)
            # A failed login can always be repeated, because the request has not been sent yet.
            effect = Effect.REPEATABLE
            try:
                metadata = await self._metadata(link, until)
                if require_leader:
                    metadata = (*metadata, REQUIRE_LEADER)
                effect = method.effect
                return await self._attempt(link, method, request, metadata, until)
            except grpc.aio.AioRpcError as error:
                status = error.code()
                text = error.details() or ""
            is_only_endpoint = bool(endpoint) or self._links.alone
            verdict = retry.judge(effect, status, text, is_only_endpoint)
            if verdict is Verdict.RENEW_TOKEN:
                renewals += 1
                # A client that authenticates by certificate has no token to renew. The server looks
                # the user up again on the retry.
                renewable = self.renew_token() or text == errors.OLD_AUTH_REVISION
                if renewable and renewals <= MAX_RENEWALS:
                    continue
            if verdict is not Verdict.ELSEWHERE:
                raise _to_error(verdict, status, text)
            if not endpoint:
                self._links.leave(link)
            attempt += 1
            await self._backoff(attempt, until, text)

    async def stream(
        self, method: Method[Q, R], *, timeout: float | None = None, require_leader: bool = False
    ) -> Stream[Q, R]:
        """Open a bidirectional stream to the current endpoint.

        Raises:
            DeadlineError: no endpoint could be reached in time.
            ServerError: the server rejected the credentials.
        """
        until = self._deadline(timeout)
        link, metadata = await self._authenticated(until)
        if require_leader:
            metadata = (*metadata, REQUIRE_LEADER)
        return Stream(link.channel.stream_stream(*method.wire)(metadata=metadata), link)

    async def server_stream(
        self, method: Method[Q, R], request: Q, *, timeout: float | None = None
    ) -> tuple[grpc.aio.UnaryStreamCall[Q, R], Link]:
        """Start a server-streaming call. Raises the same errors as `stream`."""
        until = self._deadline(timeout)
        link, metadata = await self._authenticated(until)
        remaining = None if until == FOREVER else max(until - self._loop.time(), 0.0)
        call = link.channel.unary_stream(*method.wire)
        return call(request, metadata=metadata, timeout=remaining), link

    @staticmethod
    def ended(error: grpc.aio.AioRpcError) -> errors.EtcdError:
        """Convert the gRPC error of a stream that will not be reopened to an EtcdError."""
        return _to_error(Verdict.FAIL, error.code(), error.details() or "")

    def may_reopen(self, link: Link, error: grpc.aio.AioRpcError) -> bool:
        """Return whether a failed stream can be reopened.

        If it can, prepare the retry by switching to the next endpoint or discarding the auth token.
        """
        text = error.details() or ""
        verdict = retry.judge(Effect.REPEATABLE, error.code(), text, self._links.alone)
        if verdict is Verdict.ELSEWHERE:
            self._links.leave(link)
            return True
        return verdict is Verdict.RENEW_TOKEN and self.renew_token()

    def renew_token(self) -> bool:
        """Discard the auth token, so that the next call authenticates again.

        Return False if the client has no credentials to authenticate with.
        """
        self._token = ""
        return self._config.credentials is not None

    async def close(self) -> None:
        """Close all connections and cancel the calls in flight."""
        await self._links.close()

    def _deadline(self, timeout: float | None) -> float:
        seconds = self._config.timeout if timeout == AS_CONFIGURED else timeout
        return FOREVER if seconds is None else self._loop.time() + seconds

    async def _link(self, endpoint: str, until: float) -> Link:
        if endpoint:
            return await self._links.connected_to(endpoint, until)
        return await self._links.connected(until)

    async def _attempt(
        self, link: Link, method: Method[Q, R], request: Q, metadata: Metadata, until: float
    ) -> R:
        call: grpc.aio.UnaryUnaryMultiCallable[Q, R] = link.channel.unary_unary(*method.wire)
        remaining = None if until == FOREVER else max(until - self._loop.time(), 0.0)
        return await call(request, timeout=remaining, metadata=metadata)

    async def _metadata(self, link: Link, until: float) -> Metadata:
        """Return the metadata with the auth token, and log in first if there is no token yet."""
        credentials = self._config.credentials
        if credentials is None:
            return ()
        async with self._authenticating:
            if not self._token:
                request = pb.AuthenticateRequest(
                    name=credentials.user, password=credentials.password
                )
                try:
                    response = await self._attempt(link, AUTHENTICATE, request, (), until)
                except grpc.aio.AioRpcError as error:
                    status = error.code()
                    text = error.details() or ""
                    if text == errors.AUTH_NOT_ENABLED:
                        return ()
                    if status is grpc.StatusCode.INVALID_ARGUMENT:
                        raise errors.AuthenticationError(text, status) from error
                    raise
                self._token = response.token
        return (("token", self._token),)

    async def _authenticated(self, until: float) -> tuple[Link, Metadata]:
        """Connect and authenticate. Return the connection and the metadata for a new stream."""
        for attempt in itertools.count(1):
            link = await self._links.connected(until)
            try:
                return link, await self._metadata(link, until)
            except grpc.aio.AioRpcError as error:
                if not self.may_reopen(link, error):
                    raise self.ended(error) from error
                cause = error.details() or ""
            await self._backoff(attempt, until, cause)
        raise AssertionError("the loop ends by returning or raising")

    async def _backoff(self, attempt: int, until: float, cause: str) -> None:
        pause = retry.pause_before(attempt)
        if self._loop.time() + pause >= until:
            raise errors.DeadlineError("timed out before any endpoint served the request", cause)
        await asyncio.sleep(pause)


def _to_error(verdict: Verdict, status: grpc.StatusCode, text: str) -> errors.EtcdError:
    late = status is grpc.StatusCode.DEADLINE_EXCEEDED
    if verdict is Verdict.UNKNOWN:
        message = "timed out waiting for a response" if late else text
        return errors.OutcomeUnknownError(message, late=late)
    if late:
        return errors.DeadlineError("timed out waiting for a response", text)
    return errors.from_status(status, text)

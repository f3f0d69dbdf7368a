"""The Lease service. The keys attached to a lease are deleted when it expires."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

import grpc.aio

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import decode, errors, methods, retry
from services.etcd.client.calls import AS_CONFIGURED, Calls, Stream
from services.etcd.client.results import Header, Lease, LeaseState

RENEWALS_PER_TTL = 3
ANSWER_TIMEOUT_S = 5.0
"""The timeout of the first keep-alive request, while the lease's TTL is still unknown."""

KeepAliveStream = Stream[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]


class Leases:
    """The API to grant, renew and revoke leases. TTLs are in whole seconds."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._loop = asyncio.get_running_loop()

    async def grant(
        self, ttl: int, *, lease_id: int = 0, timeout: float | None = AS_CONFIGURED
    ) -> Lease:
        """Create a lease. The server may increase `ttl`, and picks the ID if `lease_id` is 0."""
        request = pb.LeaseGrantRequest(TTL=ttl, ID=lease_id)
        response = await self._calls.unary(methods.LEASE_GRANT, request, timeout=timeout)
        return decode.lease(response)

    async def revoke(self, lease_id: int, *, timeout: float | None = AS_CONFIGURED) -> Header:
        """Revoke a lease and delete its keys.

        Raises:
            LeaseNotFoundError: the lease does not exist.
        """
        request = pb.LeaseRevokeRequest(ID=lease_id)
        response = await self._calls.unary(methods.LEASE_REVOKE, request, timeout=timeout)
        return decode.header(response.header)

    async def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseState:
        """Return the remaining TTL of a lease and, if `keys` is set, its attached keys."""
        request = pb.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        return decode.lease_state(await self._calls.unary(methods.LEASE_TIME_TO_LIVE, request))

    async def ids(self) -> tuple[int, ...]:
        """Return the IDs of all leases."""
        response = await self._calls.unary(methods.LEASE_LEASES, pb.LeaseLeasesRequest())
        return tuple(lease.ID for lease in response.leases)

    async def keep_alive_once(self, lease_id: int) -> Lease:
        """Renew a lease once.

        Raises:
            LeaseNotFoundError: the lease does not exist.
            DeadlineError, ServerError: the renewal failed.
        """
        renewals = self.keep_alive(lease_id)
        try:
            async for lease in renewals:
                return lease
        finally:
            await renewals.aclose()
        raise errors.LeaseNotFoundError(errors.LEASE_NOT_FOUND, grpc.StatusCode.NOT_FOUND)

    async def keep_alive(self, lease_id: int) -> AsyncGenerator[Lease]:
        """Renew a lease for as long as the generator is iterated, and yield each renewal.

        Reconnects after connection and member failures. Stops when the server reports that the
        lease no longer exists.

        Raises:
            LeaseLostError: no renewal succeeded within the TTL. The lease may have expired, and
                other clients may already have acted on that.
            ServerError: the server rejected the request.
        """
        # The lease's end on the event loop's clock. It is unknown until the first renewal.
        expires: float | None = None
        attempt = 0
        while True:
            stream = await self._open(expires)
            try:
                while True:
                    asked_at = self._loop.time()  # The server's TTL cannot begin earlier.
                    response = await self._renew(stream, lease_id, expires)
                    if response.TTL <= 0:
                        return
                    attempt = 0
                    expires = asked_at + response.TTL
                    yield decode.lease(response)
                    await asyncio.sleep(response.TTL / RENEWALS_PER_TTL)
            except grpc.aio.AioRpcError as error:
                if not self._calls.may_reopen(stream.link, error):
                    raise self._calls.ended(error) from error
            finally:
                stream.call.cancel()
            attempt += 1
            await asyncio.sleep(retry.pause_before(attempt))

    async def _open(self, expires: float | None) -> KeepAliveStream:
        remaining = AS_CONFIGURED if expires is None else max(expires - self._loop.time(), 0.0)
        try:
            return await self._calls.stream(
                methods.LEASE_KEEP_ALIVE, timeout=remaining, require_leader=True
            )
        except errors.DeadlineError as error:
            if expires is None:
                raise
            raise errors.LeaseLostError("the lease could not be renewed", error.hint) from error

    async def _renew(
        self, stream: KeepAliveStream, lease_id: int, expires: float | None
    ) -> pb.LeaseKeepAliveResponse:
        """Send one keep-alive request. A closed stream or a timeout raises UNAVAILABLE."""
        now = self._loop.time()
        if expires is not None and now >= expires:
            raise errors.LeaseLostError("the lease was not renewed in time")
        # Wait for only half of the lease's remaining time, to leave time for another attempt.
        timeout = ANSWER_TIMEOUT_S if expires is None else (expires - now) / 2
        try:
            async with asyncio.timeout(timeout):
                if not stream.call.done():  # if it is done, read() raises the cause
                    await stream.call.write(pb.LeaseKeepAliveRequest(ID=lease_id))
                response = await stream.call.read()
        except TimeoutError:
            response = grpc.aio.EOF
        if isinstance(response, pb.LeaseKeepAliveResponse):
            return response
        raise grpc.aio.AioRpcError(
            grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), "no response"
        )

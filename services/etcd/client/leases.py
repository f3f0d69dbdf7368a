"""Leases: keys that vanish with their owner."""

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
"""How long a renewal may take while the lease's time to live is not yet known."""

KeepAliveStream = Stream[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]


class Leases:
    """Grant, renew and revoke. Times to live are whole seconds."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._loop = asyncio.get_running_loop()

    async def grant(
        self, ttl: int, *, lease_id: int = 0, timeout: float | None = AS_CONFIGURED
    ) -> Lease:
        """A new lease; etcd chooses the id unless one is given, and may lengthen `ttl`."""
        request = pb.LeaseGrantRequest(TTL=ttl, ID=lease_id)
        answer = await self._calls.unary(methods.LEASE_GRANT, request, timeout=timeout)
        return decode.lease(answer)

    async def revoke(self, lease_id: int, *, timeout: float | None = AS_CONFIGURED) -> Header:
        """End a lease and delete its keys.

        Raises:
            LeaseNotFoundError: there is none of that id.
        """
        request = pb.LeaseRevokeRequest(ID=lease_id)
        answer = await self._calls.unary(methods.LEASE_REVOKE, request, timeout=timeout)
        return decode.header(answer.header)

    async def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseState:
        """What is left of a lease and, with `keys`, which keys it holds."""
        request = pb.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        return decode.lease_state(await self._calls.unary(methods.LEASE_TIME_TO_LIVE, request))

    async def ids(self) -> tuple[int, ...]:
        """The ids of all leases."""
        answer = await self._calls.unary(methods.LEASE_LEASES, pb.LeaseLeasesRequest())
        return tuple(lease.ID for lease in answer.leases)

    async def keep_alive_once(self, lease_id: int) -> Lease:
        """Renew a lease now.

        Raises:
            LeaseNotFoundError: it is gone.
            DeadlineError, ServerError: it could not be renewed.
        """
        renewals = self.keep_alive(lease_id)
        try:
            async for lease in renewals:
                return lease
        finally:
            await renewals.aclose()
        raise errors.LeaseNotFoundError(errors.LEASE_NOT_FOUND, grpc.StatusCode.NOT_FOUND)

    async def keep_alive(self, lease_id: int) -> AsyncGenerator[Lease, None]:
        """Renew a lease for as long as this is iterated; yields each renewal.

        Survives the loss of connections and members. Ends when etcd says that the lease is
        gone.

        Raises:
            LeaseLostError: no renewal succeeded within the time to live, so the lease may
                be over and others may already act on that.
            ServerError: etcd refused.
        """
        expires: float | None = None
        attempt = 0
        while True:
            stream = await self._open(expires)
            try:
                while True:
                    answer = await self._renew(stream, lease_id, expires)
                    if answer.TTL <= 0:
                        return
                    attempt = 0
                    expires = self._loop.time() + answer.TTL
                    yield decode.lease(answer)
                    await asyncio.sleep(answer.TTL / RENEWALS_PER_TTL)
            except grpc.aio.AioRpcError as error:
                if not self._calls.may_reopen(stream.link, error):
                    raise self._calls.ended(error) from error
            finally:
                stream.call.cancel()
            attempt += 1
            await asyncio.sleep(retry.pause_before(attempt))

    async def _open(self, expires: float | None) -> KeepAliveStream:
        left = AS_CONFIGURED if expires is None else max(expires - self._loop.time(), 0.0)
        try:
            return await self._calls.stream(
                methods.LEASE_KEEP_ALIVE, timeout=left, require_leader=True
            )
        except errors.DeadlineError as error:
            if expires is None:
                raise
            raise errors.LeaseLostError("the lease could not be renewed", error.hint) from error

    async def _renew(
        self, stream: KeepAliveStream, lease_id: int, expires: float | None
    ) -> pb.LeaseKeepAliveResponse:
        """One renewal; a stream that ends or stays silent counts as unavailable."""
        now = self._loop.time()
        if expires is not None and now >= expires:
            raise errors.LeaseLostError("the lease was not renewed in time")
        limit = ANSWER_TIMEOUT_S if expires is None else (expires - now) / 2
        try:
            async with asyncio.timeout(limit):
                if not stream.call.done():  # else reading says why it has ended
                    await stream.call.write(pb.LeaseKeepAliveRequest(ID=lease_id))
                answer = await stream.call.read()
        except TimeoutError:
            answer = grpc.aio.EOF
        if isinstance(answer, pb.LeaseKeepAliveResponse):
            return answer
        raise grpc.aio.AioRpcError(
            grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata(), "no answer"
        )

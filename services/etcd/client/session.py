"""Sessions: leases that are kept alive in the background. Locks and elections need a session."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any, TypeVar

from services.etcd.client.errors import EtcdError, LeaseLostError, LeaseNotFoundError
from services.etcd.client.leases import Leases
from services.lib.runtime import tasks

DEFAULT_TTL_S = 60

T = TypeVar("T")


class Session:
    """A lease that is kept alive during an `async with` block and revoked on exit.

        async with client.session(ttl=10) as session:
            ...                                # session.lease_id
            session.check()                    # raises LeaseLostError once it is lost

    The client considers the lease lost no later than the server does, so the lease may still exist
    on the server for a while. React to `lost` immediately, because another client may now hold this
    session's locks.
    """

    def __init__(self, leases: Leases, ttl: int = DEFAULT_TTL_S) -> None:
        self._leases = leases
        self._ttl = ttl
        self._keep_alive_task: asyncio.Task[None] | None = None
        self._ended = asyncio.Event()
        self._cause: EtcdError | None = None
        self.lease_id = 0

    @property
    def lost(self) -> bool:
        """Whether the lease has expired or been revoked, or may have."""
        return self._ended.is_set()

    async def wait_lost(self) -> LeaseLostError:
        """Wait until the lease is lost, and return the cause."""
        await self._ended.wait()
        cause = self._cause
        if isinstance(cause, LeaseLostError):
            return cause
        return LeaseLostError("the lease expired or was revoked", cause.message if cause else "")

    def check(self) -> None:
        """Raise LeaseLostError if the lease is lost."""
        if self.lost:
            raise LeaseLostError("the lease expired or was revoked")

    async def while_held(self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` and return its result. Cancel it if the lease is lost first.

        Raises:
            LeaseLostError: the lease was lost before `work` finished.
        """
        work_task = asyncio.ensure_future(work)
        lost_task = asyncio.ensure_future(self.wait_lost())
        try:
            await asyncio.wait({work_task, lost_task}, return_when=asyncio.FIRST_COMPLETED)
            if work_task.done():
                return work_task.result()
            raise lost_task.result()
        finally:
            await tasks.cancel(work_task, lost_task)

    async def open(self) -> Session:
        """Grant the lease and start renewing it."""
        self.lease_id = (await self._leases.grant(self._ttl)).id
        self._keep_alive_task = asyncio.create_task(self._keep_alive(), name="etcd-session")
        return self

    async def close(self) -> None:
        """Stop renewing and revoke the lease, which deletes its keys."""
        await tasks.cancel(self._keep_alive_task)
        if self.lease_id and not self.lost:
            self._ended.set()
            with contextlib.suppress(LeaseNotFoundError):
                await self._leases.revoke(self.lease_id)

    async def __aenter__(self) -> Session:
        return await self.open()

    async def __aexit__(self, *raised: object) -> None:
        await self.close()

    async def _keep_alive(self) -> None:
        try:
            async for _ in self._leases.keep_alive(self.lease_id):
                pass
        except EtcdError as error:
            self._cause = error
        self._ended.set()

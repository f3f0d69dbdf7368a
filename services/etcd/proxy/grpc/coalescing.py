"""Merging of concurrent requests, and ordered handling of their results."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, Generic, TypeVar

from services.lib.transport.errors import GrpcError, Status

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

_TIMEOUT = 30.0
"""The limit for a shared request, to which no single caller's deadline applies."""
_MAX_PENDING = 1000


class Coalescer(Generic[K, V]):
    """Runs at most one request per key at a time.

    A caller never joins a request that is under way, because its result may be older than
    something that the caller has already seen. All who arrive meanwhile share the next request.
    """

    def __init__(self, fetch: Callable[[K], Awaitable[V]], pause: float = 0.0) -> None:
        """`pause` is the minimum number of seconds between two requests for one key."""
        self._fetch = fetch
        self._pause = pause
        self._next: dict[K, asyncio.Future[V | GrpcError]] = {}
        """For each key, the future result of the request that has not started yet."""
        self._tasks: dict[K, asyncio.Task[None]] = {}

    def join(self, key: K) -> asyncio.Future[V | GrpcError]:
        """Return the result or the error of the next request. Do not cancel the shared future."""
        if key not in self._next:
            self._next[key] = asyncio.get_running_loop().create_future()
        if key not in self._tasks:
            self._tasks[key] = asyncio.create_task(self._run(key))
        return self._next[key]

    async def get(self, key: K) -> V:
        """Wait for the result of the next request. Raises GrpcError."""
        result = await asyncio.shield(self.join(key))
        if isinstance(result, GrpcError):
            raise GrpcError(result.status, result.message)
        return result

    async def _run(self, key: K) -> None:
        try:
            while shared := self._next.pop(key, None):
                shared.set_result(await self._attempt(key))
                if self._pause:
                    await asyncio.sleep(self._pause)
        finally:
            del self._tasks[key]

    async def _attempt(self, key: K) -> V | GrpcError:
        try:
            async with asyncio.timeout(_TIMEOUT):
                return await self._fetch(key)
        except GrpcError as error:
            return error
        except TimeoutError:
            return GrpcError(Status.UNAVAILABLE, "grpc-proxy: the member did not respond")


class Pipeline:
    """The steps of one client stream. They wait concurrently, but run in the order of arrival."""

    def __init__(self) -> None:
        self._steps: deque[tuple[asyncio.Future[Any] | None, Callable[[], None]]] = deque()

    async def add(self, awaited: asyncio.Future[Any] | None, step: Callable[[], None]) -> None:
        """Run `step` after `awaited` and all earlier steps. Wait if too many are pending."""
        self._steps.append((awaited, step))
        if len(self._steps) == 1:  # Otherwise `_advance` is already waiting for an earlier step.
            self._advance()
        elif len(self._steps) >= _MAX_PENDING:
            await self.finish()

    async def finish(self) -> None:
        """Wait until all steps have run."""
        while self._steps:
            await asyncio.wait([awaited for awaited, _ in self._steps if awaited is not None])

    def clear(self) -> None:
        """Drop the pending steps."""
        self._steps.clear()

    def _advance(self, _: object = None) -> None:
        while self._steps:
            awaited, step = self._steps[0]
            if awaited is not None and not awaited.done():
                awaited.add_done_callback(self._advance)
                return
            self._steps.popleft()
            step()

"""Request coalescing: calls that arrive while a batch is in flight form the next batch."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

from services.lib.runtime.tasks import cancel

Request = TypeVar("Request")
Result = TypeVar("Result")


class Coalescer(Generic[Request, Result]):
    """A wrapper that turns concurrent single calls into calls of a batch function.

    `run_batch` returns one result per request. If it raises, every caller in that batch gets the
    exception. It is cancelled once all callers are, so it never outlives them.
    """

    def __init__(
        self, run_batch: Callable[[Sequence[Request]], Awaitable[Sequence[Result]]]
    ) -> None:
        self._run_batch = run_batch
        self._waiting: list[tuple[Request, asyncio.Future[Result]]] = []
        self._task: asyncio.Task[None] | None = None
        self._callers = 0

    @property
    def waiting(self) -> int:
        """The number of requests in the next batch."""
        return len(self._waiting)

    async def __call__(self, request: Request) -> Result:
        """Add a request to the next batch and return its result."""
        future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self._waiting.append((request, future))
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run())
        self._callers += 1
        try:
            return await future
        finally:
            self._callers -= 1
            if not self._callers:
                task = self._task
                self._task = None
                self._waiting = []
                await cancel(task)

    async def _run(self) -> None:
        """Process batches in a separate task, so that a cancelled caller affects no other."""
        # A task that its last caller has given up is no longer `_task`. If it outlives its
        # cancellation, it must leave later requests to its successor.
        while self._waiting and self._task is asyncio.current_task():
            batch = self._waiting
            self._waiting = []
            await self._resolve(batch)

    async def _resolve(self, batch: Sequence[tuple[Request, asyncio.Future[Result]]]) -> None:
        try:
            results = await self._run_batch([request for request, _ in batch])
        except Exception as error:  # noqa: BLE001 - re-raised in each caller
            for _, future in batch:
                if not future.done():
                    future.set_exception(error)
            return
        for (_, future), result in zip(batch, results, strict=True):
            if not future.done():
                future.set_result(result)

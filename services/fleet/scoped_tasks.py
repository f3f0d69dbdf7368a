"""Work that is tied to something that comes and goes, such as the leadership or a lease."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from services.lib.runtime.tasks import running

T = TypeVar("T")


class TaskScope(Generic[T]):
    """Runs tasks only while something is held, such as a lease. Each such period has a value."""

    def __init__(self) -> None:
        self.current: T | None = None
        """The value of the current period, or None between periods."""
        self._began = asyncio.Event()
        self._ended = asyncio.Event()

    def begin(self, value: T) -> None:
        """End the current period, if there is one, and begin the next."""
        self.end()
        self.current = value
        self._ended = asyncio.Event()
        self._began.set()

    def end(self) -> None:
        """End the current period."""
        self.current = None
        self._began.clear()
        self._ended.set()

    async def run(self, work: Callable[[T], Coroutine[Any, Any, None]]) -> None:
        """Start `work` in each period and cancel it at its end. Raises what `work` raises."""
        while True:
            while self.current is None:
                await self._began.wait()
            ended: Coroutine[Any, Any, object] = self._ended.wait()
            async with running(ended, work(self.current)) as (end, task):
                await asyncio.wait((task, end), return_when=asyncio.FIRST_COMPLETED)
                if task.done():
                    task.result()  # Raises if the work failed.
                    await end  # Work that has finished is not repeated in the same period.

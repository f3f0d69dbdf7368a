"""Work that one machine does for the whole cluster: the one whose engine is the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from services.fleet.registry.store import Guard


class Leadership:
    """The terms in which this machine's engine is the leader."""

    def __init__(self) -> None:
        self.guard: Guard | None = None
        """The condition that holds only during the current term, or None between terms."""
        self._began, self._ended = asyncio.Event(), asyncio.Event()

    def begin(self, guard: Guard) -> None:
        """Begin a term."""
        self.guard, self._ended = guard, asyncio.Event()
        self._began.set()

    def end(self) -> None:
        """End the current term."""
        self.guard = None
        self._began.clear()
        self._ended.set()

    async def run(self, work: Callable[[Guard], Coroutine[Any, Any, None]]) -> None:
        """Start `work` in each term, and cancel it when the term ends. Raises what `work` raises.

        A leader notices late that it has been replaced, so `work` must add the guard that it
        receives to its transactions.
        """
        while True:
            while self.guard is None:
                await self._began.wait()
            term = asyncio.create_task(self._ended.wait())
            task = asyncio.create_task(work(self.guard))
            try:
                await asyncio.wait((task, term), return_when=asyncio.FIRST_COMPLETED)
                if task.done():
                    task.result()
                    await term
            finally:
                task.cancel()
                term.cancel()
                await asyncio.gather(task, term, return_exceptions=True)

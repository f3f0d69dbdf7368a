"""Running the tasks of one connection to the registry together."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any


async def until_first_error(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run coroutines concurrently. When one raises, cancel the others and raise its exception.

    A `TaskGroup` would lose a cancellation that coincides with an error, before Python 3.13.
    """
    tasks = list(map(asyncio.create_task, coroutines))
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()

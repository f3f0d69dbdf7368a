"""Wait for a condition, with a deadline."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from tests.harness.scenario.errors import ScenarioError

TIMEOUT_S = 600.0
"""Long enough for an emulated machine on a busy host."""

_T = TypeVar("_T")


def wait_until(
    poll: Callable[[], _T | None],
    event: str,
    timeout: float = TIMEOUT_S,
    *,
    interval: float = 0.5,
    explain: Callable[[], str] = str,
) -> _T:
    """Call `poll` until its result is true, and return that result. Its errors are not caught.

    Args:
        event: completes the sentence "waiting until ...".
        explain: is called after a timeout, and returns details for the error.

    Raises:
        ScenarioError: a call that began after the deadline still had no result.
    """
    deadline = time.monotonic() + timeout
    while True:
        is_last = time.monotonic() >= deadline
        if result := poll():
            return result
        if is_last:
            raise _timed_out(event, timeout, explain())
        time.sleep(interval)


async def wait_until_async(
    poll: Callable[[], Awaitable[_T | None]],
    event: str,
    timeout: float = TIMEOUT_S,
    *,
    interval: float = 0.5,
    explain: Callable[[], str] = str,
) -> _T:
    """Wait like `wait_until`, but in an event loop."""
    deadline = time.monotonic() + timeout
    while True:
        is_last = time.monotonic() >= deadline
        if result := await poll():
            return result
        if is_last:
            raise _timed_out(event, timeout, explain())
        await asyncio.sleep(interval)


def _timed_out(event: str, timeout: float, details: str) -> ScenarioError:
    message = f"timed out after {timeout:.0f} s waiting until {event}"
    return ScenarioError(f"{message}\n{details}".rstrip())

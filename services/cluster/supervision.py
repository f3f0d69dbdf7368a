"""Running a feature, or a part of one, so that its failure affects nothing else."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable

from services.lib.errors import StrakeError
from services.lib.runtime.retry import Backoff

log = logging.getLogger("strake.fleet")

_MEMBER = re.compile(r"^https?://.*", re.DOTALL)
"""Matches the message of a failure to reach an etcd member, which begins with the member's URL.

Each attempt may name another member, so all such messages count as one repeated error.
"""
_BACKOFF = Backoff(0.5, 5.0)
_RECOVERED_S = 30.0
"""Work that has run for this long has recovered, so its next error is logged again."""


async def supervise(name: str, work: Callable[[], Awaitable[None]]) -> None:
    """Run `work`, and run it again after each error. A repeated error is logged once."""
    loop = asyncio.get_running_loop()
    delays = _BACKOFF.delays()
    logged: set[str] = set()
    while True:
        started = loop.time()
        try:
            return await work()
        except Exception as raised:  # It is logged below.
            task = asyncio.current_task()
            if task and task.cancelling():  # The error has replaced a cancellation.
                raise asyncio.CancelledError from raised
            if loop.time() - started > _RECOVERED_S:
                delays = _BACKOFF.delays()
                logged = set()
            error = _first(raised)
            cause = _MEMBER.sub("", str(error))
            if cause not in logged:
                logged.add(cause)
                log_failure(f"{name} has failed and is retrying", error)
        await asyncio.sleep(next(delays))


def _first(error: Exception) -> Exception:
    return _first(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


def log_failure(what: str, error: Exception) -> None:
    """Log an error, with a traceback if it is a bug."""
    expected = isinstance(error, StrakeError | OSError)
    log.warning("%s: %s", what, error, exc_info=None if expected else error)

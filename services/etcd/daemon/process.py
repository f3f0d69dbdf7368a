"""The process settings that the member, the proxies and the discovery service share."""

from __future__ import annotations

import asyncio
import contextlib
import resource
import signal
from collections.abc import Coroutine
from typing import Any, TypeVar

from services.lib.runtime import tasks

_T = TypeVar("_T")


def run_server(program: Coroutine[Any, Any, _T]) -> _T:
    """Run a server to its end, on uvloop if that is installed. No task outlives it.

    Each watching client holds a connection, and the usual soft limit is only 1024 open files. As
    in a Go program, it is raised to the hard limit.
    """
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with contextlib.suppress(ValueError):  # the hard limit may exceed the kernel's fs.nr_open
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    policy = asyncio.get_event_loop_policy()
    with contextlib.suppress(ImportError):
        import uvloop

        asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
    try:
        return tasks.run(program)
    finally:
        asyncio.set_event_loop_policy(policy)


def stop_signal() -> asyncio.Future[str]:
    """Return a future that resolves to the name of the first SIGTERM or SIGINT received."""
    loop = asyncio.get_running_loop()
    stopped: asyncio.Future[str] = loop.create_future()

    def stop(signum: signal.Signals) -> None:
        if not stopped.done():
            stopped.set_result(signum.name)

    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, stop, signum)
    return stopped


async def unless_stopped(work: Coroutine[Any, Any, _T], stopped: asyncio.Future[str]) -> _T | None:
    """Return the result of `work`, or cancel it and return None once a signal arrives."""
    async with tasks.running(work) as (task,):
        stopped.add_done_callback(lambda _: task.cancel())
        await asyncio.wait((task,))
    return None if task.cancelled() else task.result()

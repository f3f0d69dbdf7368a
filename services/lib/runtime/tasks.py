"""asyncio tasks, streams and child processes that never outlive their owner.

A daemon cancels and awaits each of its tasks before its main coroutine returns. Otherwise
`asyncio.run` cancels all remaining tasks at once, and hangs if one of them is just starting a child
process: https://github.com/python/cpython/issues/125502.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from subprocess import DEVNULL, PIPE, CompletedProcess
from typing import Any, TypeVar

T = TypeVar("T")

_PIPE_CONNECTOR = "BaseSubprocessTransport._connect_pipes"
"""The task that asyncio itself creates while a child process starts.

Cancelling that task causes the hang that is described above, so `run` leaves it alone.
"""
_KILL_TIMEOUT_S = 10.0
"""How long to wait for a killed process.

The wait needs a limit, because a process that is stuck in the kernel, such as on a dead disk,
survives SIGKILL.
"""


def run(main: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.run`, but it cannot hang on a task that `main` has left behind."""

    async def owner() -> T:
        try:
            return await main
        finally:
            while left := _other_tasks():
                await cancel(*left)

    return asyncio.run(owner())


def _other_tasks() -> list[asyncio.Task[Any]]:
    return [
        task
        for task in asyncio.all_tasks() - {asyncio.current_task()}
        if getattr(task.get_coro(), "__qualname__", "") != _PIPE_CONNECTOR
    ]


async def cancel(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel tasks and wait until they have ended. Their results and errors are dropped.

    If the caller is cancelled meanwhile, it still waits, so that their cleanup is not cut short.
    """
    given = [task for task in tasks if task is not None]
    for task in given:
        task.cancel()
    interruption = None
    while pending := [task for task in given if not task.done()]:
        try:
            await asyncio.wait(pending)
        except asyncio.CancelledError as error:
            interruption = error
    for task in given:
        if not task.cancelled():
            task.exception()  # Otherwise asyncio logs it as never retrieved.
    if interruption:
        raise interruption


@asynccontextmanager
async def running(*coroutines: Coroutine[Any, Any, T]) -> AsyncIterator[list[asyncio.Task[T]]]:
    """Run coroutines beside a block, and `cancel` them at its end."""
    tasks = list(map(asyncio.create_task, coroutines))
    try:
        yield tasks
    finally:
        await cancel(*tasks)


@asynccontextmanager
async def stop_signal(
    signals: Sequence[int] = (signal.SIGINT, signal.SIGTERM),
) -> AsyncIterator[asyncio.Event]:
    """Yield an event that the signals set, so that a command can stop early and still clean up."""
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    for signum in signals:
        loop.add_signal_handler(signum, stopped.set)
    try:
        yield stopped
    finally:
        for signum in signals:
            loop.remove_signal_handler(signum)


async def until_first_error(*coroutines: Coroutine[Any, Any, T]) -> list[T]:
    """Run coroutines concurrently, and return their results. An exception cancels the others.

    `asyncio.gather` would leave them running. A `TaskGroup` would wrap the exception in a group.
    """
    if not coroutines:
        return []
    async with running(*coroutines) as tasks:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
    # If a task has failed, its `result` raises the exception.
    return [task.result() for task in tasks if task in done]


async def relay(chunks: AsyncIterator[bytes], send: Callable[[bytes], Awaitable[None]]) -> None:
    """Send the non-empty chunks of a stream, and close it however the sending ends."""
    try:
        async for chunk in chunks:
            if chunk:
                await send(chunk)
    finally:
        if isinstance(chunks, AsyncGenerator):
            await chunks.aclose()


class Owner:
    """The tasks that an object starts from callbacks, so that it can cancel them at its end.

    Unlike in a `TaskGroup`, the failure of one task does not cancel the others.
    """

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()

    def start(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task.

        The caller may cancel the task without awaiting it, because `Owner.cancel` waits for all
        tasks.
        """
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def cancel(self) -> None:
        """Cancel all tasks, also those that start meanwhile, and wait until they have ended."""
        while pending := [task for task in self._tasks if not task.done()]:
            await cancel(*pending)


async def run_process(
    argv: Sequence[str],
    stdin: bytes | None = None,
    *,
    timeout: float | None = None,
    stdout: int | None = PIPE,
    stderr: int | None = PIPE,
    **options: Any,
) -> CompletedProcess[bytes]:
    """Run a program to its end. On a timeout or a cancellation, kill it and wait for it.

    `options` are those of `subprocess.Popen`. With `start_new_session`, the program's whole process
    group is killed, also after a normal exit.

    Raises:
        OSError: the program cannot be started, or has timed out (TimeoutError).
    """
    child = _Child()
    source = DEVNULL if stdin is None else PIPE
    try:
        async with asyncio.timeout(timeout):
            transport, _ = await asyncio.get_running_loop().subprocess_exec(
                lambda: child, *argv, stdin=source, stdout=stdout, stderr=stderr, **options
            )
            if stdin is not None:
                pipe: Any = transport.get_pipe_transport(0)
                pipe.write(stdin)
                pipe.close()
            await child.closed.wait()
    finally:
        if child.transport:
            if options.get("start_new_session"):
                with suppress(ProcessLookupError):
                    os.killpg(child.transport.get_pid(), signal.SIGKILL)
            child.transport.close()  # This kills a program that is still running.
            with suppress(TimeoutError):
                async with asyncio.timeout(_KILL_TIMEOUT_S):
                    await child.exited.wait()
    status = transport.get_returncode() or 0
    return CompletedProcess(argv, status, bytes(child.output[1]), bytes(child.output[2]))


class _Child(asyncio.SubprocessProtocol):
    """Collects a program's output, by file descriptor, and signals two events.

    `exited` is set when the program has ended. `closed` is set when its pipes have closed too. That
    can be much later, if the program's own children have inherited the pipes.
    """

    def __init__(self) -> None:
        self.transport: Any = None
        self.output = {1: bytearray(), 2: bytearray()}
        self.exited = asyncio.Event()
        self.closed = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        self.output[fd] += data

    def process_exited(self) -> None:
        self.exited.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed.set()

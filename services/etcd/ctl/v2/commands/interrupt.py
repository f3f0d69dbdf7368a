"""The end of the commands that run until they are interrupted."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def exit_on_interrupt() -> Iterator[None]:
    """Make SIGINT end the process with status 0 during the block, without flushing any output.

    A thread does that, and not the handler. If the signal arrives just before a blocking call,
    Python runs the handler only when that call returns, which for a watch may be never.
    """
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    waiter = threading.Thread(target=_await_interrupt, args=(reader,), daemon=True)
    waiter.start()
    previous_writer = signal.set_wakeup_fd(writer)
    previous_handler = signal.signal(signal.SIGINT, lambda number, frame: None)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, previous_handler)
        signal.set_wakeup_fd(previous_writer)
        os.close(writer)
        waiter.join()
        os.close(reader)


def _await_interrupt(reader: int) -> None:
    """Read signal numbers from the wakeup pipe until it is closed."""
    while received := os.read(reader, 1):
        if received[0] == signal.SIGINT:
            os._exit(0)

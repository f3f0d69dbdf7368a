"""Hold back SIGINT, SIGTERM and SIGHUP during steps that must not stop halfway.

A signal that arrives in an `uninterrupted` block is remembered. It takes effect at the next call of
`resume`, which comes before the next step.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

_held_back: list[int] = []


@contextmanager
def uninterrupted(on_signal: Callable[[], None] = lambda: None) -> Iterator[None]:
    """Let a block run to its end. A signal only calls `on_signal`, until `resume` is called."""

    def hold_back(number: int, frame: object) -> None:
        _held_back[:] = [number]
        with suppress(RuntimeError):  # A stream cannot be written while it is being written.
            on_signal()

    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP) if _is_main_thread() else ()
    # A handler, unlike SIG_IGN, is not inherited by the programs that the block runs.
    handlers = {number: signal.signal(number, hold_back) for number in numbers}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def resume() -> None:
    """Act on a signal that was held back, unless the caller is itself uninterrupted."""
    if _held_back and _is_main_thread():
        signal.raise_signal(_held_back.pop())


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()

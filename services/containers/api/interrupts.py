"""Hold back SIGINT, SIGTERM and SIGHUP during steps that must not stop halfway.

A signal that arrives in an `uninterrupted` block is remembered. It does not take effect when the
block ends, but at the next call of `resume`. The API client calls `resume` before each request, so
Ctrl-C lets the current step finish, and stops the command before the next request.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

_held_back: list[int] = []


@contextmanager
def uninterrupted(on_signal: Callable[[], None] = lambda: None) -> Iterator[None]:
    """Let a block run to its end. A signal in the block calls `on_signal`, and is remembered.

    Outside the main thread, this does nothing, because only that thread can set signal handlers.
    """

    def hold_back(number: int, frame: object) -> None:
        _held_back[:] = [number]
        # `on_signal` may print. If the signal has interrupted a write to the same stream, Python
        # raises RuntimeError for the nested write.
        with suppress(RuntimeError):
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
    """Raise the signal that was held back, if there is one.

    Inside another `uninterrupted` block, the signal is simply held back again.
    """
    if _held_back and _is_main_thread():
        signal.raise_signal(_held_back.pop())


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()

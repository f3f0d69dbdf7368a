"""A pytest plugin that gives every test a time limit. Its setup and teardown have the same.

    pytestmark = pytest.mark.time_limit(1800)   # seconds; the default is DEFAULT_S

A test that exceeds its limit is interrupted, and fails with the stacks of all threads and asyncio
tasks. The interruption is repeated, because asyncio swallows exceptions from callbacks and cleanup
code may hang too; pytest-timeout interrupts only once. If the test still does not end, or if the
process does not exit after the last test, the stacks are printed and the process is ended.

Once a debugger is in use, the limits are off for the rest of the run.
"""

from __future__ import annotations

import asyncio
import atexit
import faulthandler
import gc
import io
import os
import signal
import sys
import traceback
from collections.abc import Generator
from types import FrameType

import pytest

DEFAULT_S = 300.0
_REPEAT_SHARE = 1 / 30
"""The interval between interruptions, as a share of the limit."""
_GRACE_S = 120.0
_EXIT_HANDLERS_S = 900.0
"""At exit, pytest deletes the temporary files of all earlier runs, which can take minutes."""

_STDERR = pytest.StashKey[int]()
_DEBUGGED = pytest.StashKey[bool]()
_STACKS = pytest.StashKey[str]()


class TimeLimitExceeded(BaseException):
    """Raised in a test that runs too long. Ordinary handlers do not catch it."""


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and keep the real standard error before pytest captures it."""
    config.addinivalue_line("markers", "time_limit(seconds): fail the test if it takes longer")
    config.stash[_STDERR] = os.dup(2)


def pytest_enter_pdb(config: pytest.Config) -> None:
    """Stop the clock at a breakpoint."""
    config.stash[_DEBUGGED] = True
    signal.setitimer(signal.ITIMER_REAL, 0)
    faulthandler.cancel_dump_traceback_later()


def _is_debugged(config: pytest.Config) -> bool:
    """pydevd is the debugger of VS Code and PyCharm."""
    return _DEBUGGED in config.stash or "pydevd" in sys.modules


def _limited(item: pytest.Item) -> Generator[None, object, object]:
    """Run one phase of a test under the limit."""
    if _is_debugged(item.config):
        return (yield)
    seconds = _limit(item)
    stderr = item.config.stash[_STDERR]
    message = f"{item.nodeid} exceeded its time limit of {seconds:g} s"

    def interrupt(number: int, frame: FrameType | None) -> None:
        if _STACKS not in item.stash:
            item.stash[_STACKS] = _stacks(frame)
            # At once, in case the test never ends and so is never reported.
            os.write(stderr, f"\n{message}\n".encode())
        # Not earlier: on a busy host, collecting the stacks can take longer than the interval.
        signal.setitimer(signal.ITIMER_REAL, seconds * _REPEAT_SHARE)
        raise TimeLimitExceeded(message)

    previous = signal.signal(signal.SIGALRM, interrupt)
    last = seconds + _GRACE_S
    faulthandler.dump_traceback_later(last, exit=True, file=stderr)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        return (yield)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
        faulthandler.cancel_dump_traceback_later()
        if stacks := item.stash.get(_STACKS, ""):
            del item.stash[_STACKS]
            raise pytest.fail.Exception(f"{message}\n{stacks}", pytrace=False) from None


pytest_runtest_setup = pytest_runtest_call = pytest_runtest_teardown = pytest.hookimpl(
    wrapper=True
)(_limited)


def pytest_unconfigure(config: pytest.Config) -> None:
    """End the process if a thread that a test left behind keeps it from exiting."""
    stderr = config.stash[_STDERR]
    faulthandler.dump_traceback_later(_GRACE_S, exit=True, file=stderr)
    # This runs once the threads have ended, and before the handlers that were registered earlier.
    atexit.register(faulthandler.dump_traceback_later, _EXIT_HANDLERS_S, exit=True, file=stderr)


def _limit(item: pytest.Item) -> float:
    marker = item.get_closest_marker("time_limit")
    return float(marker.args[0]) if marker else DEFAULT_S


def _stacks(interrupted: FrameType | None) -> str:
    text = io.StringIO()
    for thread, frame in sys._current_frames().items():
        is_main = frame.f_code is _stacks.__code__
        print("\nThe test's thread:" if is_main else f"\nThread {thread}:", file=text)
        entries = traceback.extract_stack(interrupted if is_main else frame)
        own = [e for e in entries if "/_pytest/" not in e.filename and "/pluggy/" not in e.filename]
        text.writelines(traceback.format_list(own))
    for task in gc.get_objects():
        if issubclass(type(task), asyncio.Task) and not task.done():
            print(file=text)
            task.print_stack(file=text)
    return text.getvalue()

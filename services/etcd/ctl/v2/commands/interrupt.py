"""The end of the commands that run until they are interrupted."""

from __future__ import annotations

import signal
import sys


def exit_on_interrupt() -> None:
    """Make SIGINT end the process with status 0."""
    signal.signal(signal.SIGINT, lambda number, frame: sys.exit(0))

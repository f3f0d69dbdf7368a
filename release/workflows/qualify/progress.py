"""Show a run: a status line on a terminal, and otherwise a plain line about once a minute."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.text import Text

from release.workflows.qualify.execute import Tick
from services.lib.cli.durations import format_age

_HEARTBEAT_S = 60


def log(text: str) -> None:
    """Print a line of progress."""
    Console(stderr=True).print(Text(text), soft_wrap=True)


@contextmanager
def running(label: str) -> Iterator[Tick]:
    """Show that a check runs. Yield the function that receives its last line of output."""
    console = Console(stderr=True)
    started = time.monotonic()

    def line(output: str) -> str:
        elapsed = format_age(time.monotonic() - started, prose=True)
        return f"{label}, {elapsed}{': ' if output else ''}{output}"

    if console.is_terminal:
        with console.status(Text(label)) as status:
            yield lambda output: status.update(Text(line(output)[: console.width - 3]))
        return
    shown = started

    def heartbeat(output: str) -> None:
        nonlocal shown
        if time.monotonic() - shown >= _HEARTBEAT_S:
            shown = time.monotonic()
            log(line(output))

    yield heartbeat

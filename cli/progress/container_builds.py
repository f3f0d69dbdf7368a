"""The live display of a container build on a terminal."""

import time
from collections import deque
from dataclasses import dataclass, field
from typing import Self

from rich.console import Console, Group
from rich.live import Live
from rich.text import Text

from services.lib.buildkit import Event, Log, Notice, Step, Task
from services.lib.buildkit.progress import Lines
from services.lib.text.controls import terminal_line
from services.lib.text.sizes import format_size

_TAIL_LINES = 6


@dataclass(slots=True)
class _Row:
    step: Step
    first_seen: float = field(default_factory=time.monotonic)
    tasks: dict[str, Task] = field(default_factory=dict)
    tail: deque[str] = field(default_factory=lambda: deque(maxlen=_TAIL_LINES))


class TerminalProgress:
    """Shows a line for each step, and below a running one its transfers and last output."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._rows: dict[str, _Row] = {}
        self._lines = Lines()
        self._running = True
        self._live = Live(console=console, get_renderable=self._render, redirect_stdout=False)

    def __enter__(self) -> Self:
        self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._running = False
        self._live.stop()

    def __call__(self, event: Event) -> None:
        match event:
            case Notice():
                self._console.print(Text(f"warning: {terminal_line(event.text)}", "yellow"))
            case Step() if event.started is not None:
                row = self._rows.setdefault(event.id, _Row(event))
                row.step = event
            case Task() if event.step in self._rows:
                self._rows[event.step].tasks[event.name] = event
            case Log() if event.step in self._rows:
                self._rows[event.step].tail.extend(self._lines.feed(event))

    def _render(self) -> Group:
        # The display's thread calls this, so it works on copies.
        lines = [line for row in list(self._rows.values()) for line in _describe(row)]
        for line in lines:
            line.truncate(self._console.width - 1, overflow="ellipsis")
        if self._running:
            max_lines = self._console.height - 1
            lines = lines[-max_lines:]
        return Group(*lines)


def _describe(row: _Row) -> list[Text]:
    step = row.step
    name = terminal_line(step.name)
    if step.completed is not None and step.started is not None:
        outcome = f"{step.completed - step.started:.1f}s"
        style = "blue"
        if step.error.endswith("context canceled"):
            outcome = "CANCELED"
            style = "yellow"
        elif step.error:
            outcome = "ERROR"
            style = "red"
        return [Text(f"{'CACHED' if step.cached else outcome:>8}  {name}", style)]
    transfers = [
        f"{task.name} {' / '.join(format_size(n) for n in (task.current, task.total) if n)}"
        for task in list(row.tasks.values())
        if not task.done
    ]
    details = (*transfers, *row.tail.copy())
    indented = [Text(f"{'':12}{terminal_line(line)}", "dim") for line in details]
    return [Text(f"{time.monotonic() - row.first_seen:7.1f}s  {name}", "bold"), *indented]

"""Build progress display: one line per step, with elapsed and estimated remaining time.

Estimates come from each step's previous duration, which is stored in a small file in the cache. A
step that has not run before shows only its elapsed time.

A step ends with the line `done in 1.2 s`, or with an `error:` line that a `hint:` line may follow.
"""

import json
import re
import sys
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType

import click
from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text

from services.lib import files
from tools.buildsystem.pants import StepLine

_DONE = re.compile(r"done in [\d.]+ s")


class StepRow:
    """The display state of a running or finished step."""

    def __init__(self, name: str, now: float) -> None:
        self.name = name
        self.started = now
        self.finished_at: float | None = None
        self.last_line = ""

    def update(self, text: str, now: float) -> None:
        """Update the state from a line of the step's output."""
        if _DONE.fullmatch(text) or text.startswith("error: "):
            self.finished_at = now
        if not text.startswith("hint: "):
            self.last_line = text

    def seconds(self, now: float) -> float:
        """Return the step's elapsed time."""
        return (self.finished_at or now) - self.started


class Durations:
    """A persistent record of each step's most recent duration, in seconds."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            raw = json.loads(path.read_text())
            self._values = {str(name): float(value) for name, value in raw.items()}
        except OSError, ValueError, AttributeError, TypeError:
            self._values = {}

    def remaining(self, name: str, elapsed: float) -> float | None:
        """Estimate the remaining seconds. Return None if the step is new or overdue."""
        known = self._values.get(name)
        return known - elapsed if known is not None and known > elapsed else None

    def last(self, name: str) -> float | None:
        """Return the recorded value, or None if there is none."""
        return self._values.get(name)

    def record(self, name: str, seconds: float) -> None:
        """Record a step's duration and save the file."""
        self._values[name] = round(seconds, 1)
        self._path.parent.mkdir(parents=True, exist_ok=True)
        # Atomic, because concurrent builds share the file.
        files.write(self._path, json.dumps(self._values, sort_keys=True).encode())


class Progress:
    """Build progress: a live table on a terminal, otherwise plain lines. A context manager.

    Cache hits are not known in advance, so there is normally no overall estimate. A named `run`
    executes the same steps every time, so its step count and total duration are recorded and used
    as the next estimate. On its first execution, the step count is estimated from `targets`.
    """

    def __init__(
        self,
        durations: Durations,
        console: Console | None = None,
        run: str = "",
        targets: Collection[str] = (),
    ) -> None:
        self._durations = durations
        self._run = run
        self._targets = targets
        self._console = console or Console(stderr=True)
        self._rows: dict[str, StepRow] = {}
        self._live: Live | None = None
        self._started = time.monotonic()

    def __enter__(self) -> Progress:
        if self._console.is_terminal:
            self._live = Live(
                get_renderable=self._table, console=self._console, refresh_per_second=4
            )
            self._live.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        tb: TracebackType | None,
    ) -> None:
        if self._live is not None:
            self._live.stop()
        if self._run and kind is None and self._rows:
            self._durations.record(f"{self._run}: steps", self.steps_run)
            self._durations.record(f"{self._run}: seconds", time.monotonic() - self._started)

    def report(self, line: StepLine) -> None:
        """Process one line of a step's output."""
        now = time.monotonic()
        row = self._rows.get(line.step)
        if row is None or row.finished_at is not None:
            row = self._rows[line.step] = StepRow(line.step, now)
        row.update(line.text, now)
        if row.finished_at is not None and not row.last_line.startswith("error: "):
            self._durations.record(row.name, row.seconds(now))
        if self._live is None and not line.text.startswith("hint: "):
            # The command prints the error and its hint when it exits.
            text = "failed" if line.text.startswith("error: ") else line.text
            print(
                f"{now - self._started:7.1f} {target_address(line.step)}: {text}", file=sys.stderr
            )
            if self._run and row.finished_at is not None:
                print(f"{now - self._started:7.1f} {self._overall(now)}", file=sys.stderr)

    @property
    def steps_run(self) -> int:
        """The number of steps that ran instead of coming from the cache."""
        return len(self._rows)

    def _table(self) -> Table:
        table = Table.grid(padding=(0, 2))
        now = time.monotonic()
        if not self._rows:
            table.add_row(
                Text("…", "dim"), "checking for changes", _format_duration(now - self._started)
            )
        for row in self._rows.values():
            table.add_row(
                _mark(row),
                target_address(row.name),
                _format_duration(row.seconds(now)),
                self._status(row, now),
            )
        if self._run and self._rows:
            table.add_row("", self._overall(now), _format_duration(now - self._started))
        return table

    def _overall(self, now: float) -> str:
        """Return the overall progress line of a named run."""
        done = sum(row.finished_at is not None for row in self._rows.values())
        steps = self._durations.last(f"{self._run}: steps")
        if steps is None or steps < self.steps_run:
            # No usable count is on record. Assume one step for each target, and add those seen.
            steps = len({*self._targets, *map(target_address, self._rows)})
        remaining = self._durations.remaining(f"{self._run}: seconds", now - self._started)
        rest = f", {_format_duration(remaining)} left" if remaining and remaining >= 1 else ""
        return f"steps done: {done} of about {steps:.0f}{rest}"

    def _status(self, row: StepRow, now: float) -> Text:
        remaining = (
            None if row.finished_at else self._durations.remaining(row.name, row.seconds(now))
        )
        text = f"about {_format_duration(remaining)} left  " if remaining else ""
        return Text(text, "cyan") + Text(row.last_line[:100], "dim")


def log(text: str) -> None:
    """Print a line of progress to standard error."""
    click.echo(text, err=True)


@contextmanager
def spinner(text: str) -> Iterator[None]:
    """Show `text` with a spinner while an operation that reports no progress runs."""
    console = Console(stderr=True)
    if console.is_terminal:
        with console.status(text):
            yield
    else:
        print(text, file=sys.stderr)
        yield


def target_address(step: str) -> str:
    """Convert a step's log name to its target address: `os.kernel-kernel` to `os/kernel:kernel`."""
    folder, _, name = step.partition("-")
    return f"{folder.replace('.', '/')}:{name}" if name else step


def _mark(row: StepRow) -> Text:
    if row.finished_at is None:
        return Text("●", "yellow")
    return Text("✗", "red") if row.last_line.startswith("error: ") else Text("✓", "green")


def _format_duration(seconds: float) -> str:
    minutes, rest = divmod(int(seconds), 60)
    return f"{minutes}:{rest:02d}"

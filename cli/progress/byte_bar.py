"""A progress bar for byte counts that appears only after two seconds of work."""

import threading
import time
from collections.abc import Callable

from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, TextColumn, TimeRemainingColumn
from rich.progress import Progress as Bar

from services.lib.text.sizes import megabytes

DISPLAY_DELAY_S = 2.0
_REPORT_EVERY_S = 10.0


class DelayedProgressBar:
    """A thread-safe byte counter with a delayed display. Use it as a context manager.

    On a terminal it shows a bar. Otherwise it prints a line every ten seconds.
    """

    def __init__(
        self,
        text: str,
        console: Console | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._text = text
        self._console = console or Console(stderr=True)
        self._clock = clock
        self._lock = threading.Lock()
        self._started = clock()
        self._reported = self._started
        self._total = self._done = 0
        self._bar: Bar | None = None

    def __enter__(self) -> DelayedProgressBar:
        return self

    def __exit__(self, *_: object) -> None:
        if self._bar is not None:
            self._bar.stop()

    def set_total(self, total: int) -> None:
        """Set the total number of bytes."""
        with self._lock:
            self._total = total

    def show_step(self, text: str) -> None:
        """Change the bar's label, for a long step that transfers no bytes. It needs a terminal."""
        if self._console.is_terminal:
            self.advance(0)  # This creates the bar if the delay has passed.
        with self._lock:
            if self._bar is not None:
                self._bar.update(self._bar.task_ids[0], description=text)

    def advance(self, count: int) -> None:
        """Add `count` completed bytes."""
        with self._lock:
            self._done += count
            now = self._clock()
            if now - self._started < DISPLAY_DELAY_S:
                return
            if not self._console.is_terminal:
                self._report(now)
                return
            if self._bar is None:
                self._bar = Bar(
                    TextColumn("{task.description}"),
                    BarColumn(),
                    DownloadColumn(),
                    TimeRemainingColumn(),
                    console=self._console,
                    transient=True,
                )
                self._bar.add_task(self._text, total=None)
                self._bar.start()
            self._bar.update(self._bar.task_ids[0], completed=self._done, total=self._total or None)

    def _report(self, now: float) -> None:
        if now - self._reported < _REPORT_EVERY_S:
            return
        self._reported = now
        share = f", {100 * self._done // self._total} %" if self._total else ""
        self._console.print(f"{self._text}: {megabytes(self._done, '.0f')}{share}")

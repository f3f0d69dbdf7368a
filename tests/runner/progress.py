"""Show how far a run of Pants' tests is, then its failures, and last its verdict.

The Pants plugin `pytest_batches` writes *events* between Pants' own lines: one with the files that
are planned, and one for each batch that has ended.
"""

import json
import re
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TextIO

from services.lib.cli.durations import format_duration
from services.lib.text.plural import counted
from tests.runner import junit_summary
from tests.runner.junit_summary import Counts

EVENT = "strake-test-event: "
NO_TEST_SELECTED = 5
"""The exit status, as in pytest."""

_REPEATED_BY_PANTS = re.compile(
    r"[\d:.]+ \[\w+\] Completed: Run Pytest .*|Partition: .*|Wrote test reports to .*|"
    r"[✓✕] .* (succeeded|failed) in [\d.]+s.*|"
)
"""The lines that say again what the events say, and the empty lines between them."""
_COLOUR = re.compile(r"\x1b\[[\d;]*m")
_ERASE_LINE = "\r\x1b[K"
_TERMINAL_INTERVAL_S = 1.0
_LOG_INTERVAL_S = 30.0


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The result of one pytest process. It `is_empty` if it selected no test."""

    files: tuple[str, ...]
    status: int
    counts: Counts
    output: str = ""
    is_empty: bool = False
    is_cached: bool = False

    @property
    def name(self) -> str:
        """The first file, and the number of the others."""
        first, *others = self.files
        return f"{first} and {counted(len(others), 'other file')}" if others else first

    def failures(self) -> list[str]:
        """Return a line for each failed test, or one for a process that failed without any."""
        if not self.status:
            return []
        if not self.counts.failures:
            return [f"FAILED {self.name}: pytest ended with status {self.status}"]
        return [f"FAILED {test}" for test in self.counts.failures]


class Tally:
    """The planned test files of a run, and the results so far."""

    def __init__(self, planned: Sequence[str] = ()) -> None:
        self.planned = set(planned)
        self.has_started = False
        # If a file is saved during the run, Pants may repeat a batch. The last result counts.
        self._results: dict[tuple[str, ...], BatchResult] = {}

    def add(self, result: BatchResult) -> None:
        """Record a result."""
        self._results[result.files] = result

    @property
    def counts(self) -> Counts:
        """The numbers of all tests that have ended."""
        counts = [result.counts for result in self._results.values()]
        passed = sum(count.passed for count in counts)
        failed = sum(count.failed for count in counts)
        return Counts(passed, failed)

    @property
    def unfinished(self) -> set[str]:
        """The planned files without a result."""
        return self.planned.difference(*self._results)

    def position(self) -> str:
        """Return how far the run is."""
        if not self.has_started:
            return "finding the tests"
        return f"{len(self.planned) - len(self.unfinished)} of {counted(len(self.planned), 'file')}"

    def status(self, of_pants: int) -> int:
        """Return the run's exit status. It fails if its options have left no test at all."""
        is_empty = any(result.is_empty for result in self._results.values())
        if not of_pants and is_empty and not self.counts.passed:
            return NO_TEST_SELECTED
        return of_pants

    def ending(self, of_pants: int, seconds: float, remark: str = "") -> list[str]:
        """Return the output of the failed batches, the names of the failures, and the verdict."""
        failed = [result for _, result in sorted(self._results.items()) if result.status]
        status = self.status(of_pants)
        remarks = [remark] if remark else []
        if self.unfinished:
            remarks.append(f"{counted(len(self.unfinished), 'file')} did not run")
        if status != of_pants:
            remarks.append("no test matches")
        elif not (status or self.planned):
            remarks.append("no test file was selected")
        elif status and not self.counts.failed:
            remarks.append("see above for the cause")
        return [
            *(result.output.rstrip() + "\n" for result in failed if result.output),
            *(line for result in failed for line in result.failures()),
            verdict(self.counts, seconds, remarks, has_passed=not status),
        ]


def verdict(counts: Counts, seconds: float, remarks: Sequence[str], *, has_passed: bool) -> str:
    """Return the last line of a run, such as `failed: 2 of 190 tests in 1m3s`."""
    tests = counted(counts.passed + counts.failed, "test")
    if has_passed:
        outcome = f"passed: {tests}"
    elif counts.failed:
        outcome = f"failed: {counts.failed} of {tests}"
    else:
        outcome = f"failed: after {tests}"
    return "; ".join([f"{outcome} in {_duration(seconds)}", *remarks])


def _duration(seconds: float) -> str:
    return format_duration(max(1, round(seconds)))


class ProgressDisplay:
    """Pants' standard error, with a line for each batch in place of its events.

    A terminal also gets a status line with a running clock. A log gets that line after a silence.
    """

    def __init__(self, tally: Tally, screen: TextIO) -> None:
        self._tally = tally
        self._screen = screen
        self._is_terminal = screen.isatty()
        self._started = time.monotonic()
        self._last_line = self._started
        self._lock = threading.RLock()

    def read(self, line: str) -> None:
        """Take a line of Pants."""
        line = line.rstrip("\n")
        with self._lock:
            if line.startswith(EVENT):
                self._take_event(line.removeprefix(EVENT))
            elif not _REPEATED_BY_PANTS.fullmatch(_COLOUR.sub("", line)):
                self._print(line)

    @contextmanager
    def ticking(self) -> Iterator[None]:
        """Keep the status line current until the block ends."""
        stopped = threading.Event()

        def tick() -> None:
            while not stopped.wait(_TERMINAL_INTERVAL_S):
                with self._lock:
                    if self._is_terminal:
                        self._write(_ERASE_LINE + self._status())
                    elif time.monotonic() - self._last_line >= _LOG_INTERVAL_S:
                        self._print(self._status())

        thread = threading.Thread(target=tick)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()
            if self._is_terminal:
                self._write(_ERASE_LINE)

    def _take_event(self, text: str) -> None:
        event = json.loads(text)
        if "planned" in event:
            self._tally.planned.update(event["planned"])
            self._tally.has_started = True
            return
        report = event.pop("report")
        counts = junit_summary.parse(report) if report else Counts()
        result = BatchResult(tuple(event.pop("files")), counts=counts, **event)
        self._tally.add(result)
        outcome = "✕" if result.status else "✓"
        source = "from the cache" if result.is_cached else f"in {_duration(counts.seconds)}"
        tests = counted(counts.passed + counts.failed, "test")
        self._print(f"[{self._tally.position()}] {outcome} {result.name}: {tests} {source}")
        for line in result.failures():
            self._print(line)
        if result.output and not result.status:
            self._print(result.output.rstrip())

    def _status(self) -> str:
        counts = self._tally.counts
        elapsed = _duration(time.monotonic() - self._started)
        position = self._tally.position()
        return f"[{position}] {counts.passed} passed, {counts.failed} failed, {elapsed}"

    def _print(self, line: str) -> None:
        self._last_line = time.monotonic()
        if self._is_terminal:
            self._write(f"{_ERASE_LINE}{line}\n{self._status()}")
        else:
            self._write(f"{line}\n")

    def _write(self, text: str) -> None:
        self._screen.write(text)
        self._screen.flush()

"""Derive a kernel build's progress and per-directory timings from make's output."""

from __future__ import annotations

import re
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import PurePosixPath

_STEP = re.compile(r"  ([A-Z][A-Z0-9_]+)\s+(\S+)")
_MAX_LISTED = 25


class BuildProgress:
    """A callback for make's output lines that reports each percent of progress, up to 99%.

    make prints a file's name when it starts to build the file. The time until the next name is
    attributed to that file's directory. In a parallel build this is inaccurate for a single file,
    but adds up correctly for a directory, whose files are built consecutively.
    """

    def __init__(
        self,
        expected: int,
        log: Callable[[str], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._expected = expected
        self._log = log
        self._clock = clock
        self._percent = -1
        self._seconds: defaultdict[str, float] = defaultdict(float)
        self._directory = "preparations"
        self._since = clock()
        self.done = 0

    def __call__(self, line: str) -> None:
        match = _STEP.match(line)
        if not match:
            return
        self._switch_to(_directory_of(match[2]))
        self.done += 1
        percent = min(99, self.done * 100 // self._expected)
        if percent > self._percent:
            self._percent = percent
            self._log(f"compile {percent} %")

    def slowest_directories(self) -> Iterator[str]:
        """Yield one line for each of the slowest directories, slowest first."""
        self._switch_to(self._directory)
        ranked = sorted(self._seconds.items(), key=lambda item: (-item[1], item[0]))
        for directory, seconds in ranked[:_MAX_LISTED]:
            yield f"{seconds:6.1f} s {directory}"

    def _switch_to(self, directory: str) -> None:
        now = self._clock()
        self._seconds[self._directory] += now - self._since
        self._directory = directory
        self._since = now


def _directory_of(path: str) -> str:
    """Return a file's directory, at most two levels deep, or the name of a top-level file."""
    parts = PurePosixPath(path).parts
    return "/".join(parts[:-1][:2]) or path

"""Read a guest's serial console and wait for patterns in its output.

A thread reads continuously, because a guest blocks if its console is not drained. Each line is
timestamped with the seconds since power-on, kept in memory, and written to a log file that can be
followed while the machine runs.
"""

import contextlib
import re
import socket
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TextIO

from tools.vm.errors import VmEnded, VmTimeout
from tools.vm.lines import Line, LineSplitter

_TAIL_LINES = 8
_TAIL_CHARACTERS = 1500
_MAX_WAIT_FACTOR = 3
"""The total wait is limited to this multiple of the idle timeout, even with ongoing output."""


@dataclass(frozen=True, slots=True)
class Match:
    """The result of `Serial.wait_for`: the pattern that matched, and the line."""

    pattern: str
    line: Line


class Serial:
    """A serial port of a machine.

    Args:
        connection: the host's end of the socket pair. This object takes ownership of it.
        power_on: the `time.monotonic()` value that timestamps are relative to.
        log: the file for timestamped lines, or None to keep them only in memory.
        tap: called with raw output as it arrives, from the reader thread.
        copy: a second file like `log`; see `evidence`.
    """

    def __init__(
        self,
        connection: socket.socket,
        power_on: float,
        log: Path | None = None,
        tap: Callable[[bytes], None] | None = None,
        copy: Path | None = None,
    ) -> None:
        self._socket = connection
        self._power_on = power_on
        self._log = log
        self.copy = copy
        self.after_hang = 0
        """The position at which the machine was last reset because it hung."""
        self._tap = tap
        self._lines: list[Line] = []
        self._splitter = LineSplitter()
        self._last_output_at = 0.0
        self._ended = False
        self._changed = threading.Condition()
        self._thread = threading.Thread(target=self._read_loop, name="serial", daemon=True)
        self._thread.start()

    @property
    def lines(self) -> tuple[Line, ...]:
        """All complete lines so far."""
        with self._changed:
            return tuple(self._lines)

    @property
    def text(self) -> str:
        """All output so far, without timestamps. The last line may be incomplete."""
        with self._changed:
            texts = [line.text for line in self._lines]
            pending = self._splitter.pending
        return "\n".join([*texts, pending] if pending else texts)

    def mark(self) -> int:
        """Return the current position, after any pending prompt, for `wait_for(since=...)`."""
        with self._changed:
            return len(self._lines) + bool(self._splitter.pending)

    def write(self, data: bytes) -> None:
        """Send input to the console.

        Raises:
            VmEnded: the console is closed.
        """
        try:
            self._socket.sendall(data)
        except OSError as error:
            raise VmEnded("the machine's console is closed") from error

    def wait_for(self, patterns: str | Sequence[str], timeout: float, since: int = 0) -> Match:
        """Wait for the first line from position `since` on that matches one of the regexes.

        The incomplete last line is searched too, so that prompts match. Patterns are tried in
        order. A guest's speed depends on the host's load, so `timeout` is an idle timeout, which
        restarts on any output.

        Raises:
            VmTimeout: there was no output for `timeout` seconds, or no match within three times
                that.
            VmEnded: the console closed first.
        """
        expected = [patterns] if isinstance(patterns, str) else list(patterns)
        compiled = [re.compile(pattern) for pattern in expected]
        began = time.monotonic()
        at = since
        with self._changed:
            while True:
                open_line = Line(self._last_output_at, self._splitter.pending)
                if found := _first_match(compiled, [*self._lines, open_line][at:]):
                    return found
                at = max(at, len(self._lines))
                if self._ended:
                    raise VmEnded(
                        f"the machine stopped before it printed {_any(expected)}", self.tail
                    )
                now = time.monotonic()
                last_output = max(began, self._power_on + self._last_output_at)
                deadline = wait_deadline(began, last_output, timeout)
                if now >= deadline:
                    raise VmTimeout(
                        f"the console did not show {_any(expected)} in {now - began:.0f} s, "
                        f"and was silent for the last {now - last_output:.0f} s",
                        self.tail,
                    )
                self._changed.wait(deadline - now)

    def close(self) -> None:
        """Stop reading. The output received so far remains available."""
        with contextlib.suppress(OSError):  # the peer may already have closed it
            self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._socket.close()

    @property
    def tail(self) -> str:
        """The last few lines and the path of the log, as one line for error messages."""
        last = " | ".join(self.text.splitlines()[-_TAIL_LINES:])[-_TAIL_CHARACTERS:]
        place = f"; the full log is in {self._log}" if self._log else ""
        return f"last console output: {last or 'none'}{place}"

    def _read_loop(self) -> None:
        try:
            with contextlib.ExitStack() as stack:
                paths = filter(None, (self._log, self.copy))
                logs = [stack.enter_context(path.open("a", encoding="utf-8")) for path in paths]
                while data := self._receive():
                    now = time.monotonic() - self._power_on
                    if self._tap is not None:
                        self._tap(data)
                    self._append(self._splitter.feed(data, now), now, logs)
                self._append(self._splitter.close(), self._last_output_at, logs)
        finally:
            with self._changed:
                self._ended = True
                self._changed.notify_all()

    def _receive(self) -> bytes:
        try:
            return self._socket.recv(65536)
        except OSError:
            return b""

    def _append(self, lines: list[Line], now: float, logs: Sequence[TextIO]) -> None:
        for log in logs:
            log.writelines(f"{line}\n" for line in lines)
            log.flush()
        with self._changed:
            self._last_output_at = now
            self._lines += lines
            self._changed.notify_all()


def wait_deadline(began: float, last_output: float, idle_timeout: float) -> float:
    """Return the time at which to stop waiting, given the start and the most recent output."""
    return min(last_output + idle_timeout, began + _MAX_WAIT_FACTOR * idle_timeout)


def _first_match(patterns: Sequence[re.Pattern[str]], lines: Sequence[Line]) -> Match | None:
    for line in lines:
        for pattern in patterns:
            if pattern.search(line.text):
                return Match(pattern.pattern, line)
    return None


def _any(patterns: Sequence[str]) -> str:
    return " or ".join(f"“{pattern}”" for pattern in patterns)

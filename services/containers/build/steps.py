"""Run the programs of a build, with live output and one deadline for all of them."""

from __future__ import annotations

import os
import select
import signal
import subprocess
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

from services.containers.api.errors import ApiError
from services.containers.api.messages import Progress
from services.lib import proc
from services.lib.text.redaction import without_secrets_in

DEFAULT_TIMEOUT_S = 3600
_KEPT_LINES = 1000
_MAX_LINE_BYTES = 1 << 14
_STOP_S = 10
_OWN_PID_NAMESPACE = "/proc/self/ns/pid"
_SSH_FAILED = "Could not read from remote repository."
"""Git says this after the line in which ssh has given the reason."""


class StepFailed(ApiError):
    """A program of the build exited with an error."""


class Steps:
    """Runs programs and reports their output. `log` holds the last lines that were reported.

    `check` is called several times a second while a program runs.
    If it raises ApiError, the program is stopped.
    """

    def __init__(
        self,
        progress: Progress,
        timeout_s: float = DEFAULT_TIMEOUT_S,
        check: Callable[[], None] | None = None,
    ) -> None:
        self._check = check
        self.log: deque[str] = deque(maxlen=_KEPT_LINES)
        self._progress = progress
        self._timeout_s = timeout_s
        self._deadline = time.monotonic() + timeout_s

    def say(self, line: str) -> None:
        line = without_secrets_in(line)
        self.log.append(line)
        self._progress(line)

    def remaining_s(self, what: str) -> float:
        """Return the time until the deadline. Raises ApiError if it has passed."""
        if (remaining := self._deadline - time.monotonic()) <= 0:
            raise self._timed_out(what)
        return remaining

    def _timed_out(self, what: str) -> ApiError:
        return ApiError(f"{what} was stopped after {self._timeout_s:g} s", "raise --timeout")

    def run(
        self,
        what: str,
        argv: Sequence[str | Path],
        *,
        env: Mapping[str, str] | None = None,
        stdout: IO[bytes] | None = None,
        on_line: Progress | None = None,
        containers_first: bool = False,
    ) -> None:
        """Run a program to its end.

        Args:
            what: the subject of the error message, such as "the test".
            on_line: receives the output in place of `say`.
            containers_first: whether to stop the program by killing its containers, so that it
                fails and cleans up. After a signal, `podman build` leaves them running.

        Raises:
            StepFailed: the exit status is not 0.
            ApiError: the deadline has passed.
        """
        reader, writer = os.pipe()
        with open(reader, "rb", buffering=0) as output:
            try:
                process = subprocess.Popen(
                    argv,
                    env={
                        **proc.FIXED_ENV,
                        "HOME": str(Path.home()),
                        **proc.network_env(),
                        **(env or {}),
                    },
                    cwd="/",
                    stdin=subprocess.DEVNULL,
                    stdout=stdout or writer,
                    stderr=writer,
                    start_new_session=True,
                    umask=0o022,
                )
            except FileNotFoundError:
                raise ApiError(f"{argv[0]} is not installed", "install it on this host") from None
            finally:
                os.close(writer)
            recent: deque[str] = deque(maxlen=5)
            try:
                for line in self._lines(what, process, output, self._deadline):
                    if line.strip():
                        recent.append(line.strip())
                    (on_line or self.say)(line)
            except BaseException:
                _stop(process, containers_first=containers_first)
                # The last output may name something that the caller has to remove.
                with suppress(ApiError, OSError):
                    for line in self._lines(what, process, output, time.monotonic() + 1):
                        (on_line or self.say)(line)
                raise
        if status := process.returncode:
            cause = _cause(recent, status)
            raise StepFailed(f"{what} failed: {without_secrets_in(cause)}")

    def _lines(
        self, what: str, process: subprocess.Popen[bytes], pipe: IO[bytes], deadline: float
    ) -> Iterator[str]:
        """Yield the output until the program exits, even if its child keeps the pipe open."""
        poll = select.poll()
        partial = b""
        poll.register(pipe, select.POLLIN)
        while time.monotonic() < deadline:
            exited = process.poll() is not None
            if self._check and not exited:
                self._check()
            # The chunk is None if no output is waiting, and empty if the pipe is closed.
            chunk = pipe.read(1 << 16) if poll.poll(0 if exited else 200) else None
            if chunk:
                lines, partial = _split_lines(partial + chunk)
                yield from lines
            elif exited:
                if partial:
                    yield partial.decode(errors="replace")
                return
            elif chunk is not None:  # The program has closed its output, but still runs.
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.2)
        raise self._timed_out(what)


def _split_lines(data: bytes) -> tuple[list[str], bytes]:
    """Return the complete lines and the rest. A rest that is too long counts as a line."""
    *lines, rest = data.split(b"\n")
    if len(rest) > _MAX_LINE_BYTES:
        lines.append(rest)
        rest = b""
    return [line.decode(errors="replace").rstrip("\r") for line in lines], rest


def _cause(last_lines: Sequence[str], status: int) -> str:
    """Return why a program failed: the first error of Git or podman, or else the exit status."""
    for position, line in enumerate(last_lines):
        if not line.startswith(("fatal: ", "Error: ")):
            continue
        cause = line.partition(" ")[2]
        if cause == _SSH_FAILED and position > 0:
            return last_lines[position - 1]
        return f"{cause} {last_lines[-1]}" if cause.endswith(":") else cause
    return f"exit status {status}"


def _stop(process: subprocess.Popen[bytes], *, containers_first: bool) -> None:
    deadline = time.monotonic() + (_STOP_S if containers_first else 0)
    while process.poll() is None and time.monotonic() < deadline:
        for pid in _descendants(process.pid):
            with suppress(OSError):
                in_container = os.readlink(f"/proc/{pid}/ns/pid") != os.readlink(_OWN_PID_NAMESPACE)
                if in_container:
                    os.kill(pid, signal.SIGKILL)
        time.sleep(0.2)
    for number in (signal.SIGTERM, signal.SIGKILL):
        with suppress(ProcessLookupError):
            os.killpg(process.pid, number)
        with suppress(subprocess.TimeoutExpired):
            process.wait(_STOP_S)
            return


def _descendants(ancestor: int) -> list[int]:
    children: dict[int, list[int]] = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            # The file reads "PID (COMMAND) STATE PARENT ...".
            after_command = path.read_bytes().rpartition(b")")[2]
            parent = int(after_command.split()[1])
            children.setdefault(parent, []).append(int(path.parent.name))
    found = list(children.get(ancestor, []))
    for pid in found:  # The loop also visits the processes that it appends.
        found += children.get(pid, [])
    return found

"""Run Pants and follow the progress of its steps.

Pants decides which steps to run. Each running step writes its progress to a log in the store (see
`tools.sandbox.step`), and this module tails those logs.
"""

import os
import re
import signal
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import ProgramFailed, run
from tools.debian import snapshot
from tools.sandbox import hints

POLL_INTERVAL_S = 0.2

_ERROR = re.compile(r"(?:(?:StepFailed|LayoutError): (?:error: )?|error: )(.+)")
"""Captures a step's error message, which Pants may print after the name of an exception."""
_STARTING = re.compile(r"\[INFO\] Starting: Step (\S+)$")
_COMPLETED = re.compile(r"\[INFO\] Completed: Step (\S+)$")
_MISSING = re.compile(r"ResolveError: .*?(?:the address '(\S+)'|address (\S+)) from CLI")
"""Captures an unknown target's address, in either of the two wordings that Pants has."""
_LIST_TARGETS = "./pants --filter-target-type=strake_step list ::"
_NO_PACKAGE = re.compile(r"No matching distribution found for (\S+)")
_CONNECTION = re.compile(r"certificate verify failed[^(']*|\[Errno -?\d+\] [^']+")
_RAISED = re.compile(r"\w*(Error|Exception|Failed|Failure)\w*: \S")
"""Matches the line that the Pants engine prints for an exception in a rule."""


class BuildError(StrakeError):
    """A build failed. The message is that of the failed step."""


@dataclass(frozen=True, slots=True)
class StepLine:
    """A line of a step's output, with the step's log name, such as `os.kernel-kernel`."""

    step: str
    text: str


@dataclass(frozen=True, slots=True)
class BuildResult:
    """The paths that a build wrote below `dist/`."""

    artifacts: tuple[Path, ...]


class LogFollower(threading.Thread):
    """A thread that tails step logs and reports new lines until it is stopped.

    All builds of a user share the log directory. A log is followed only between `start_step` and
    `end_step`, so that concurrent builds do not show each other's lines.
    """

    def __init__(self, logs: Path, report: Callable[[StepLine], None]) -> None:
        super().__init__(daemon=True)
        self._followed: set[str] = set()
        self._ended: set[str] = set()
        self._logs = logs
        self._report = report
        self._stopped = threading.Event()
        self._inodes = {path: _inode(path) for path in self._paths()}
        self._offsets = {path: path.stat().st_size for path in self._inodes}

    def start_step(self, target: str) -> None:
        """Start following the log of a target, such as "os/kernel:kernel"."""
        self._followed.add(_log_name(target))

    def end_step(self, target: str) -> None:
        """Stop following the log of a target, after its remaining lines."""
        self._ended.add(_log_name(target))

    def run(self) -> None:
        """Poll until stopped, then poll once more to pick up the last lines."""
        while not self._stopped.wait(POLL_INTERVAL_S):
            self._poll()
        self._poll()

    def stop(self) -> None:
        """Report the remaining lines and stop the thread."""
        self._stopped.set()
        self.join()

    def _paths(self) -> list[Path]:
        return sorted(self._logs.glob("*.log"))

    def _poll(self) -> None:
        # A step that ends during this poll may still add lines, so it is dropped only by the next.
        ended = self._ended.copy()
        for path in self._paths():
            if path.stem not in self._followed:
                continue
            size = path.stat().st_size
            start = self._offsets.get(path, 0)
            if size < start or self._inodes.get(path) != _inode(path):
                start = 0  # The log was truncated or replaced.
            self._inodes[path] = _inode(path)
            with path.open("rb") as file:
                file.seek(start)
                data = file.read()
            complete_bytes = data.rfind(b"\n") + 1
            self._offsets[path] = start + complete_bytes
            for raw in data[:complete_bytes].decode("utf-8", "replace").splitlines():
                _timestamp, _, text = raw.partition(" ")
                # The step has fallen back to Debian's slow snapshot archive.
                if text == snapshot.NOTICE:
                    snapshot.announce()
                else:
                    self._report(StepLine(path.stem, text))
        self._followed -= ended
        self._ended -= ended


def _log_name(target: str) -> str:
    return target.replace("/", ".").replace(":", "-")


def _inode(path: Path) -> int:
    return path.stat().st_ino


@contextmanager
def follow_steps(
    store: Path, report: Callable[[StepLine], None]
) -> Iterator[Callable[[str], None]]:
    """Report the output of a build's steps. Yields a callback for each line that Pants prints.

    Args:
        store: the build's store, which contains the step logs.
    """
    follower = LogFollower(store / "log", report)
    follower.start()

    def on_pants_line(line: str) -> None:
        if match := _STARTING.search(line):
            follower.start_step(match[1])
        elif match := _COMPLETED.search(line):
            follower.end_step(match[1])

    try:
        yield on_pants_line
    finally:
        follower.stop()


def package(
    targets: str | Sequence[str],
    root: Path,
    store: Path,
    report: Callable[[StepLine], None],
    *,
    env: Mapping[str, str] = os.environ,
    options: Sequence[str] = (),
) -> BuildResult:
    """Run `./pants package TARGET...` and report the progress of its steps.

    Raises:
        BuildError: a step failed, or Pants could not run it.
    """
    addresses = [targets] if isinstance(targets, str) else list(targets)
    argv = [str(root / "pants"), "--no-dynamic-ui", "--no-colors", *options, "package", *addresses]
    try:
        with follow_steps(store, report) as on_pants_line:
            done = run(
                argv, env=dict(env), cwd=root, on_line=on_pants_line, stop_signal=signal.SIGINT
            )
    except ProgramFailed as failure:
        raise parse_build_error(" ".join(addresses), failure.tail) from failure
    output = done.stderr.decode("utf-8", "replace") + done.text
    written = dict.fromkeys(re.findall(r"Wrote (dist/\S+)", output))
    if not written:
        raise BuildError(
            f"{' '.join(addresses)}: this target has no artifacts; it is only an input of others",
            "list the buildable targets",
            command=_LIST_TARGETS,
        )
    return BuildResult(tuple(root / path for path in written))


def parse_build_error(what: str, output: str, targets: str = "") -> BuildError:
    """Return the failed step's error from Pants' output, or else Pants' own last error.

    Args:
        what: a description of the build, for the message.
        targets: the targets that were built, if `what` is more than their names.
    """
    message, hint = _last_step_error(output)
    if message:
        return BuildError(message, hints.for_failure(message, hint))
    if missing := _MISSING.search(output):
        return _no_target(missing[1] or missing[2], output)
    if requirement := _NO_PACKAGE.search(output):
        broken = _CONNECTION.search(output)
        cause = broken[0].strip() if broken else "the index does not offer it"
        return BuildError(
            f"the Python package {requirement[1]} could not be fetched: {cause}",
            "set your index and its certificate in pip.conf, or PIP_INDEX_URL and PIP_CERT",
        )
    return BuildError(
        f"{what} could not be built: {_last_reason(output)}",
        "see the full output",
        command=f"./pants package {targets or what}",
    )


def _last_reason(output: str) -> str:
    """Return the last exception that Pants has printed, or else its last line."""
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    lines = [line for line in lines if "--print-stacktrace" not in line]
    reason = next((line for line in reversed(lines) if _RAISED.match(line)), "")
    last_line = lines[-1] if lines else "no reason given"
    return reason or last_line


def _last_step_error(output: str) -> tuple[str, str]:
    """Return the last `error: ` message with its indented lines, and the `hint: ` after it."""
    message = ""
    hint = ""
    in_message = False
    for line in output.splitlines():
        if match := _ERROR.match(line):
            message = match.group(1)
            hint = ""
            in_message = True
        elif line.startswith("  ") and in_message:
            message += f"\n{line.rstrip()}"
        else:
            in_message = False
            if line.startswith("hint: ") and message:
                hint = line.removeprefix("hint: ")
    return message, hint


def _no_target(target: str, output: str) -> BuildError:
    """Return the error for an unknown target address, suggesting the closest match."""
    folder, _, name = target.partition(":")
    # Pants lists the targets of the folder in lines such as "  * :kernel".
    near = get_close_matches(name, re.findall(r"^ +\* :(\S+)$", output, re.MULTILINE), 1)
    message = f"there is no target {target}"
    if near:
        return BuildError(message, f"did you mean {folder}:{near[0]}?")
    return BuildError(message, "list the buildable targets", command=_LIST_TARGETS)

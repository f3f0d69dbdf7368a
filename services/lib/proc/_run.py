"""Implementation of `services.lib.proc.run`."""

from __future__ import annotations

import enum
import os
import selectors
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import IO

from services.lib.errors import StrakeError

FIXED_ENV: Mapping[str, str] = MappingProxyType(
    {
        "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        "LC_ALL": "C.UTF-8",
        "TZ": "UTC",
        "HOME": "/nonexistent",
    }
)
"""The default environment of a program. The caller can add variables."""

NETWORK_VARIABLES = (
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "no_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
)

_TAIL_BYTES = 64 * 1024
_KILL_AFTER_S = 5.0


class ProgramError(StrakeError):
    """Base class of the errors that `run` raises."""


class ProgramNotFound(ProgramError):
    """The program does not exist or cannot be executed."""


class ProgramFailed(ProgramError):
    """The program exited with a non-zero status or was killed by a signal.

    Attributes:
        returncode: the exit status, or the negated signal number.
        tail: the last part of the program's output.
    """

    def __init__(self, argv: Sequence[str], returncode: int, tail: str) -> None:
        last = next((line for line in reversed(tail.splitlines()) if line.strip()), "")
        detail = f": {last.strip()}" if last else " and printed no output"
        super().__init__(
            f"{_name(argv)} {_describe_exit(returncode)}{detail}",
            f"the command was: {_format_command(argv)}",
        )
        self.returncode = returncode
        self.tail = tail


class ProgramTimeout(ProgramError):
    """The program exceeded its timeout and was terminated."""


class Output(enum.Enum):
    """The handling of a program's stdout and stderr."""

    CAPTURE = "capture"
    """Capture both streams."""
    TERMINAL = "terminal"
    """Inherit stdin, stdout and stderr. Use this for interactive programs."""
    INTERACTIVE = "dialogue"
    """Capture both streams, also forward stderr, and let the program prompt on the terminal."""
    DISCARD = "discard"
    """Discard stdout, and keep the tail of stderr for error messages."""

    @property
    def uses_terminal(self) -> bool:
        """Whether the program may read the terminal, which requires our process group."""
        return self in (Output.TERMINAL, Output.INTERACTIVE)


@dataclass(frozen=True, slots=True)
class Completed:
    """The result of a program. `seconds` is wall time. Streams are empty unless captured."""

    argv: tuple[str, ...]
    returncode: int
    stdout: bytes
    stderr: bytes
    seconds: float

    @property
    def text(self) -> str:
        """Standard output as UTF-8, undecodable bytes replaced."""
        return self.stdout.decode("utf-8", "replace")


def network_env(env: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the proxy and CA certificate variables that are set in `env`."""
    return {name: env[name] for name in NETWORK_VARIABLES if name in env}


def run(
    argv: Sequence[str | os.PathLike[str]],
    *,
    env: Mapping[str, str] | None = None,
    base: Mapping[str, str] = FIXED_ENV,
    cwd: Path | None = None,
    stdin: bytes = b"",
    output: Output = Output.CAPTURE,
    on_line: Callable[[str], None] | None = None,
    timeout: float | None = None,
    check: bool = True,
    pass_fds: Sequence[int] = (),
    stop_signal: signal.Signals = signal.SIGTERM,
) -> Completed:
    """Run a program and wait for it to exit.

    Args:
        argv: the program and its arguments. No shell is involved.
        env: variables to add to `base`. Nothing else is inherited.
        base: the base environment. Pass `os.environ` if the program needs the user's settings.
        stdin: the program's input. It is ignored if the program uses the terminal.
        on_line: called with each line of stdout and stderr, in order of arrival.
        timeout: seconds after which the process group is terminated.
        check: whether to raise if the exit status is not 0.
        pass_fds: file descriptors that the program inherits.
        stop_signal: the signal to send on a timeout or Ctrl-C. SIGKILL follows after five seconds.

    Raises:
        ProgramNotFound: the program does not exist or is not executable.
        ProgramFailed: `check` is set and the exit status is not 0.
        ProgramTimeout: the program ran longer than `timeout`.
    """
    args = tuple(os.fspath(arg) for arg in argv)
    started = time.monotonic()
    process = _spawn(args, {**base, **(env or {})}, cwd, output, bool(stdin), pass_fds)
    try:
        streams = _Pump(process, stdin, on_line, output).run(started, timeout)
    except BaseException:
        _terminate_group(process, output, stop_signal)
        raise
    if streams is None:
        _terminate_group(process, output, stop_signal)
        raise ProgramTimeout(
            f"{_name(args)} timed out after {timeout:g} s",
            f"the command was: {_format_command(args)}",
        )
    stdout, stderr = streams
    done = Completed(args, process.returncode, stdout, stderr, time.monotonic() - started)
    if check and done.returncode != 0:
        tail = (stderr or stdout)[-_TAIL_BYTES:].decode("utf-8", "replace")
        raise ProgramFailed(args, done.returncode, tail)
    return done


def _spawn(
    argv: tuple[str, ...],
    env: Mapping[str, str],
    cwd: Path | None,
    output: Output,
    has_input: bool,
    pass_fds: Sequence[int],
) -> subprocess.Popen[bytes]:
    pipe = None if output is Output.TERMINAL else subprocess.PIPE
    own_stdin = subprocess.PIPE if has_input else subprocess.DEVNULL
    stdin = None if output.uses_terminal else own_stdin
    try:
        return subprocess.Popen(
            argv,
            env=dict(env),
            cwd=cwd,
            stdin=stdin,
            stdout=pipe,
            stderr=pipe,
            pass_fds=tuple(pass_fds),
            process_group=None if output.uses_terminal else 0,
        )
    except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
        if cwd is not None and not cwd.is_dir():
            raise ProgramNotFound(f"cannot run {argv[0]} in {cwd}: no such directory") from error
        reason = error.strerror.lower() if error.strerror else "cannot be executed"
        raise ProgramNotFound(f"cannot run {argv[0]}: {reason}") from error


class _Pump:
    """Feeds a process's stdin and drains its output pipes until the process exits."""

    def __init__(
        self,
        process: subprocess.Popen[bytes],
        stdin: bytes,
        on_line: Callable[[str], None] | None,
        output: Output,
    ) -> None:
        self._process = process
        self._pending = memoryview(stdin)
        self._on_line = on_line
        self._buffers = {
            process.stdout: None if output is Output.DISCARD else bytearray(),
            process.stderr: bytearray(),
        }
        self._partial: dict[IO[bytes] | None, bytes] = {}
        self._bounded = output is Output.DISCARD
        self._forwarded = process.stderr if output is Output.INTERACTIVE else None

    def run(self, started: float, timeout: float | None) -> tuple[bytes, bytes] | None:
        """Return stdout and stderr, or None if `timeout` seconds have passed since `started`."""
        process = self._process
        with selectors.DefaultSelector() as selector:
            for stream in (process.stdout, process.stderr):
                if stream is not None:
                    selector.register(stream, selectors.EVENT_READ)
            if process.stdin is not None:
                os.set_blocking(process.stdin.fileno(), False)
                selector.register(process.stdin, selectors.EVENT_WRITE)
            while selector.get_map():
                remaining = None if timeout is None else timeout - (time.monotonic() - started)
                if remaining is not None and remaining <= 0:
                    return None
                for key, _ in selector.select(remaining):
                    if not self._transfer(key.fileobj):  # type: ignore[arg-type]  # we registered it
                        selector.unregister(key.fileobj)
                        key.fileobj.close()  # type: ignore[union-attr]  # never a bare int
        remaining = None if timeout is None else max(0.0, timeout - (time.monotonic() - started))
        try:
            process.wait(remaining)
        except subprocess.TimeoutExpired:
            return None
        stdout = self._buffers[process.stdout] or b""
        stderr = self._buffers[process.stderr] or b""
        return bytes(stdout), bytes(stderr)

    def _transfer(self, stream: IO[bytes]) -> bool:
        """Read or write one chunk. Return False when the stream is finished."""
        if stream is self._process.stdin:
            return self._feed(stream)
        chunk = os.read(stream.fileno(), 65536)
        if stream is self._forwarded:
            sys.stderr.write(chunk.decode("utf-8", "replace"))
            sys.stderr.flush()
        buffer = self._buffers[stream]
        if buffer is not None:
            buffer += chunk
            if self._bounded and len(buffer) > 2 * _TAIL_BYTES:
                del buffer[:-_TAIL_BYTES]
        if self._on_line is not None:
            self._lines(stream, chunk)
        return bool(chunk)

    def _feed(self, stream: IO[bytes]) -> bool:
        try:
            written = os.write(stream.fileno(), self._pending[:65536])
        except BrokenPipeError:
            return False
        self._pending = self._pending[written:]
        return bool(self._pending)

    def _lines(self, stream: IO[bytes], chunk: bytes) -> None:
        assert self._on_line is not None
        *lines, rest = (self._partial.get(stream, b"") + chunk).split(b"\n")
        if not chunk and rest:
            lines = [*lines, rest]
            rest = b""
        self._partial[stream] = rest
        for line in lines:
            self._on_line(line.decode("utf-8", "replace").rstrip("\r"))


def _terminate_group(
    process: subprocess.Popen[bytes], output: Output, stop_signal: signal.Signals
) -> None:
    """Stop the process group with `stop_signal`, then SIGKILL, and reap the process."""
    for signum in (stop_signal, signal.SIGKILL):
        try:
            if output.uses_terminal:
                process.send_signal(signum)
            else:
                os.killpg(process.pid, signum)
            process.wait(_KILL_AFTER_S)
        except ProcessLookupError:
            process.wait()
        except subprocess.TimeoutExpired:
            continue
        break
    for stream in (process.stdin, process.stdout, process.stderr):
        if stream is not None:
            stream.close()


def _name(argv: Sequence[str]) -> str:
    return os.path.basename(argv[0])


def _describe_exit(returncode: int) -> str:
    if returncode >= 0:
        return f"failed with status {returncode}"
    try:
        return f"was killed by {signal.Signals(-returncode).name}"
    except ValueError:
        return f"was killed by signal {-returncode}"


def _format_command(argv: Sequence[str], width: int = 300) -> str:
    line = shlex.join(argv)
    return line if len(line) <= width else line[: width - 1] + "…"

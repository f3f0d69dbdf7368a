"""Connect a program's standard output or input to a stream of the API."""

from __future__ import annotations

import os
import select
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import IO, Any

from services.containers.api.messages import Stream
from services.lib import proc
from services.lib.machine import podman

CHUNK_BYTES = 256 * 1024
_ERROR_TAIL_BYTES = 4096


def output_of(argv: Sequence[str], *, seconds: float | None = None) -> Stream:
    """Yield a program's output, in the form that `Response.stream` needs.

    The program is ended when the stream is closed, or after `seconds`. Raises ProgramFailed if it
    exits with an error before that.
    """
    deadline = time.monotonic() + (float("inf") if seconds is None else seconds)
    with _running(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as (process, errors):
        assert process.stdout
        poll = select.poll()
        poll.register(process.stdout, select.POLLIN)
        while (remaining := deadline - time.monotonic()) > 0:
            wait_ms = min(remaining, 1) * 1000
            if not poll.poll(wait_ms):
                yield b""
            elif chunk := os.read(process.stdout.fileno(), CHUNK_BYTES):
                yield chunk
            else:
                _check(argv, process, errors)
                return


def feed(argv: Sequence[str], chunks: Iterable[bytes]) -> None:
    """Run a program with the chunks as its input. Raises ProgramFailed."""
    with _running(argv, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as (process, errors):
        assert process.stdin
        program_reads = True
        for chunk in chunks:
            try:
                if program_reads:
                    process.stdin.write(chunk)
            except BrokenPipeError:
                # A program may succeed without reading the padding at the end of an archive.
                _check(argv, process, errors)
                program_reads = False
        with suppress(BrokenPipeError):
            process.stdin.close()
        _check(argv, process, errors)


@contextmanager
def _running(
    argv: Sequence[str], **streams: Any
) -> Iterator[tuple[subprocess.Popen[bytes], IO[bytes]]]:
    with tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(
                argv, stderr=errors, env=podman.system_environment(), **streams
            )
        except FileNotFoundError:
            raise proc.ProgramNotFound(f"{argv[0]} is not installed") from None
        try:
            yield process, errors
        finally:
            process.terminate()
            for pipe in filter(None, (process.stdin, process.stdout)):
                with suppress(OSError):
                    pipe.close()
            try:
                process.wait(5)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def _check(argv: Sequence[str], process: subprocess.Popen[bytes], errors: IO[bytes]) -> None:
    if status := process.wait():
        size = errors.seek(0, os.SEEK_END)
        errors.seek(max(0, size - _ERROR_TAIL_BYTES))
        # The error quotes the last line, and tar's last line gives no cause.
        tail = errors.read().decode(errors="replace").partition("tar: Exiting with failure")[0]
        raise proc.ProgramFailed(argv, status, tail)

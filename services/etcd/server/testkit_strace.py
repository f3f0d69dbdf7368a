"""Tracing and fault injection for the system calls of a running member."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from tests.harness.programs import programs


@contextmanager
def traced(pid: int, *options: str) -> Iterator[None]:
    """Run strace on a process. The block begins when all of its threads are traced.

    `TracerPid` in /proc is set too early: strace attaches to the main thread first, and another
    thread syncs the WAL.
    """
    argv = [str(programs("peers") / "strace"), "-f", *options, "-p", str(pid)]
    tracer = subprocess.Popen(argv, stderr=subprocess.PIPE, text=True)
    try:
        assert any(f"Process {pid} attached" in line for line in tracer.stderr or ())
        yield
    finally:
        tracer.terminate()
        tracer.communicate()

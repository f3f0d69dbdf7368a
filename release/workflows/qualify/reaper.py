"""End the processes that a check leaves behind, even if `qualify` itself is killed.

    python -I -S reaper.py GROUP NAME=VALUE

The program waits until its standard input closes. It then kills the process group, and every
process with that entry in its environment, which finds daemons that have left the group. Empty
input means that `qualify` died while the check ran. The group then first gets time to clean up.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

GRACE_S = 30
_POLL_S = 0.2


@contextmanager
def watching(group: int, marker: str) -> Iterator[None]:
    """Kill a process group, and the processes with `marker`, when the block or the caller ends."""
    reaper = subprocess.Popen(
        [sys.executable, "-I", "-S", __file__, str(group), marker],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        yield
    finally:
        reaper.communicate(b"done")


def _marked(marker: bytes) -> Iterator[int]:
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            if marker in Path("/proc", name, "environ").read_bytes().split(b"\0"):
                yield int(name)


def _main(group: int, marker: bytes) -> None:
    is_orphaned = not sys.stdin.buffer.read()
    with suppress(ProcessLookupError, PermissionError):
        if is_orphaned:
            os.killpg(group, signal.SIGTERM)
            for _ in range(round(GRACE_S / _POLL_S)):
                time.sleep(_POLL_S)
                os.killpg(group, 0)  # Raises ProcessLookupError once the group has ended.
        os.killpg(group, signal.SIGKILL)
    if not marker:
        return
    for pid in _marked(marker):
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal.SIGKILL)


if __name__ == "__main__":
    _main(int(sys.argv[1]), os.fsencode(sys.argv[2]))

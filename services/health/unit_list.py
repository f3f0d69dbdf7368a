"""Gets systemd's list of units while the status commands are still loading their modules.

`request` starts `systemctl list-units`, and `take` collects its output later. On most machines, the
commands start no other program. So this module avoids `subprocess`, whose import takes longer than
systemctl does.
"""

from __future__ import annotations

import os
import select
import signal

WORDS = ("list-units", "--plain", "--no-legend", "--full")

_requests: list[tuple[int, int]] = []
"""The PID of systemctl and the descriptor of its output, from `request` until `take`."""


def request() -> None:
    """Start systemctl, and return at once."""
    output, pipe = os.pipe()
    # The child's standard output goes into the pipe, and its standard error to /dev/null.
    actions = [(os.POSIX_SPAWN_DUP2, pipe, 1), (os.POSIX_SPAWN_OPEN, 2, os.devnull, os.O_WRONLY, 0)]
    try:
        argv = ("/usr/bin/systemctl", *WORDS)
        env = {"LC_ALL": "C.UTF-8"}
        pid = os.posix_spawn(argv[0], argv, env, file_actions=actions)
        _requests.append((pid, output))
    except OSError:
        os.close(output)
    finally:
        os.close(pipe)


def take(timeout_s: float) -> str | None:
    """Return the output of systemctl, or None if it was not started or has failed.

    After None, the caller runs systemctl itself, and so gets the error message.

    Raises:
        TimeoutError: systemd does not answer.
    """
    if not _requests:
        return None
    pid, descriptor = _requests.pop()
    chunks: list[bytes] = []
    with open(descriptor, "rb", buffering=0) as output:
        while select.select([output], [], [], timeout_s)[0]:
            chunk = output.read(1 << 16)
            if not chunk:
                _, wait_status = os.waitpid(pid, 0)
                return None if wait_status != 0 else b"".join(chunks).decode(errors="replace")
            chunks.append(chunk)
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    raise TimeoutError

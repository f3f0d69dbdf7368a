"""Notice that an ssh client has left. Without a terminal, sshd only closes the session's pipes."""

from __future__ import annotations

import os
import select
import signal
import subprocess


def wait(process: subprocess.Popen[bytes], output: int = 1) -> int:
    """Return a program's exit status as a shell would, or that of SIGHUP if the client has left.

    In that case, the program still runs.
    """
    pidfd = os.pidfd_open(process.pid)
    try:
        poll = select.poll()
        poll.register(pidfd, select.POLLIN)
        poll.register(output, select.POLLHUP)
        ready = [descriptor for descriptor, _ in poll.poll()]
        status = process.wait() if pidfd in ready else -signal.SIGHUP
    finally:
        os.close(pidfd)
    # Python reports death by signal N as -N, and a shell as 128 + N.
    return status if status >= 0 else 128 - status

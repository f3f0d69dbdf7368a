"""Run podman."""

from __future__ import annotations

import os
from collections.abc import Sequence

from services.lib import proc
from services.lib.errors import StrakeError

_WITH_SOCKETS = ("sh", "-c", 'LISTEN_PID=$$ exec "$@"', "sh")
_FIRST_SOCKET = 3


def environment() -> dict[str, str]:
    """Return ours, without what systemd meant for this process alone."""
    return {
        name: value
        for name, value in {"PATH": proc.FIXED_ENV["PATH"], **os.environ}.items()
        if not name.startswith(("LISTEN_", "WATCHDOG_", "NOTIFY_SOCKET"))
    }


def passed_sockets() -> Sequence[int]:
    """Return the file descriptors of socket activation."""
    if os.environ.get("LISTEN_PID") != str(os.getpid()):
        return ()
    return range(_FIRST_SOCKET, _FIRST_SOCKET + int(os.environ.get("LISTEN_FDS", "0")))


def podman(*arguments: str, failure: str, sockets: Sequence[int] = ()) -> str:
    """Return podman's output. If it fails, raise an error that begins with `failure`."""
    variables = {name: value for name, value in os.environ.items() if name.startswith("LISTEN_")}
    done = proc.run(
        [*(_WITH_SOCKETS if sockets else ()), "podman", *arguments],
        base=environment(),
        env=variables if sockets else {},
        pass_fds=sockets,
        check=False,
    )
    if done.returncode != 0:
        reason = done.stderr.decode(errors="replace").rpartition("Error: ")[2]
        raise StrakeError(f"{failure}: {' '.join(reason.split())}")
    return done.text.strip()


def succeeds(*arguments: str) -> bool:
    return proc.run(["podman", *arguments], base=environment(), check=False).returncode == 0

"""Run podman."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from services.lib import proc

TIMEOUT_S = 300
"""Enough for any command that neither pulls nor copies an image."""
_WITH_SOCKETS = ("sh", "-c", 'LISTEN_PID=$$ exec "$@"', "sh")
"""Runs a program with LISTEN_PID set to its own process ID, as socket activation requires."""


def system_environment() -> dict[str, str]:
    """Return the environment for a service: root's registry logins, and our proxy settings."""
    return {**proc.FIXED_ENV, "HOME": "/root", **proc.network_env()}


def caller_environment() -> dict[str, str]:
    """Return our own environment, for a command that uses its caller's storage and logins.

    It lacks the variables that systemd meant for this process alone.
    """
    return {
        name: value
        for name, value in {"PATH": proc.FIXED_ENV["PATH"], **os.environ}.items()
        if not name.startswith(("LISTEN_", "WATCHDOG_", "NOTIFY_SOCKET"))
    }


def run(
    *words: str,
    check: bool = True,
    timeout: float | None = TIMEOUT_S,
    environment: Mapping[str, str] | None = None,
    sockets: Sequence[int] = (),
) -> proc.Completed:
    """Run podman and capture its output. Raises ProgramError.

    Args:
        environment: the whole environment. The default is `system_environment()`.
        sockets: the file descriptors of socket activation, which podman passes to a container.
    """
    argv = ["podman", *words]
    base = dict(environment or system_environment())
    if sockets:
        argv[:0] = _WITH_SOCKETS
        base |= {name: value for name, value in os.environ.items() if name.startswith("LISTEN_")}
    try:
        return proc.run(argv, base=base, check=check, timeout=timeout, pass_fds=sockets)
    except proc.ProgramNotFound:
        raise proc.ProgramNotFound(
            "podman is not installed", "install podman 4.4 or later"
        ) from None


def reason(done: proc.Completed) -> str:
    """Return the error of a failed command as one line, without podman's progress and warnings."""
    output = "\n" + done.stderr.decode(errors="replace").strip()
    _, marker, error = output.rpartition("\nError: ")
    last_line = output.rpartition("\n")[2]
    text = error if marker else last_line
    return " ".join(text.split()) or "podman gave no reason"

"""Runs the checks that need root, on behalf of any user.

Everybody must get the same list of problems. So `ask` connects to strake-user-units.socket, which
runs this module as root for each request, and `collect` produces the response. Every user can read
that response, so it must not quote the contents of any file.

Each check also has a cheap test that needs no rights, `is_needed`. For example, the check of users'
units is needed only if `loginctl enable-linger` is set for a user. If no check is needed, no
request is made.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from services.health import (
    arrays,
    containers,
    docker,
    essential_units,
    firewall,
    network,
    public_keys,
    sshd,
    sysctls,
    system,
    system_units,
    user_units,
)
from services.health.service_manager import ServiceManager
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine.problems import Problem

SOCKET = "run/strake/user-units.sock"
_HINT = "see: systemctl status strake-user-units.socket"
_CHECKS = {
    "users' units": user_units,
    "the containers": containers,
    "Docker's containers": docker,
    "the firewall": firewall,
    "the network": network,
    "the settings of sshd": sshd,
    "the sysctl settings": sysctls,
    "the mapped devices": arrays,
    "the trusted keys": public_keys,
}


def ask(root: Path, manager: ServiceManager) -> list[Problem]:
    """Ask the socket for the problems.

    If the response is missing or incomplete, return a "cannot be checked" problem for each check
    that was needed.
    """
    if not system_units.is_booted(root) or not (needed := _needed(root, manager)):
        return []
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(3 * system.TIMEOUT_S)
            connection.connect(str(root / SOCKET))
            with connection.makefile("rb") as response:
                return [Problem(*fields) for fields in json.load(response)]
    except (OSError, ValueError) as error:
        failure = proc.ProgramError(f"/{SOCKET} does not answer: {error}", _HINT)
        return [system.check_failed(name, failure) for name in needed]


def collect(root: Path) -> Iterator[Problem]:
    """Run the needed checks. One that fails is reported as a problem, and the others still run."""
    for name, check in _needed(root, ServiceManager()).items():
        try:
            yield from check()
        except (StrakeError, OSError, ValueError) as error:
            yield system.check_failed(name, error)


def _needed(root: Path, manager: ServiceManager) -> dict[str, Callable[[], Iterable[Problem]]]:
    """Return the checks that have something to look at, by the name that messages use."""
    needed: dict[str, Callable[[], Iterable[Problem]]] = {
        name: partial(check.collect, root)
        for name, check in _CHECKS.items()
        if check.is_needed(root)
    }
    if essential_units.is_needed(root, manager.active_units()):
        needed["the essential units"] = partial(essential_units.collect, root)
    with suppress(StrakeError):  # The other checks of units report that systemd does not answer.
        if containers.with_failed_check(manager):
            needed["the health of containers"] = partial(containers.unhealthy, manager)
        if system_units.has_down_units(root, manager):
            needed["the enabled units"] = partial(system_units.collect, root, manager)
    return needed


if __name__ == "__main__":
    print(json.dumps(list(collect(Path("/")))))

"""The units of users who linger, such as rootless containers that start at boot.

Only root and the user can reach a user's service manager, but everybody must get the same list of
problems. So strake-user-units.socket runs this module as root for each request. On a machine where
nobody lingers, no request is made.
"""

from __future__ import annotations

import json
import os
import pwd
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem
from services.lib.systemd import systemctl

SOCKET = "run/strake/user-units.sock"
_HINT = "see: systemctl status strake-user-units.socket"


def failing(root: Path) -> list[Problem]:
    """Ask the socket for the problems. Raises ProgramError if there is no whole answer."""
    if not _lingering(root) or not (root / "run/systemd/system").exists():
        return []
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(2 * system.TIMEOUT_S)
            connection.connect(str(root / SOCKET))
            with connection.makefile("rb") as answer:
                return [Problem(*fields) for fields in json.load(answer)]
    except (OSError, ValueError) as error:
        raise proc.ProgramError(f"/{SOCKET} does not answer: {error}", _HINT) from error


def collect(root: Path) -> Iterator[Problem]:
    """Ask each user's manager. One that does not answer hides no other."""
    for name in _lingering(root):
        try:
            user = pwd.getpwnam(name)
        except KeyError:
            continue  # `userdel` leaves the file behind.
        try:
            # If the manager itself has failed, that is a problem of the system's units.
            if systemctl.is_active(f"user@{user.pw_uid}.service"):
                yield from _of_user(user)
        except (proc.ProgramError, KeyError, ValueError) as error:
            message = f"the units of the user {name} cannot be checked: {error}"
            hint = f"see: systemctl status user@{user.pw_uid}.service"
            yield Problem("check-failed", message, hint, subject=f"the units of {name}")


def _of_user(user: pwd.struct_passwd) -> Iterator[Problem]:
    def ask(*words: str) -> str:
        ids = (f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups")
        env = {"XDG_RUNTIME_DIR": f"/run/user/{user.pw_uid}"}
        argv = ["setpriv", *ids, *systemctl.command("--user", *words)]
        return proc.run(argv, env=env, timeout=system.TIMEOUT_S).text

    def show(names: Sequence[str]) -> dict[str, dict[str, str]]:
        properties = f"--property={','.join(system.LOOP_PROPERTIES)}"
        return systemctl.parse_show(names, ask("show", properties, "--", *names) if names else "")

    return system.failing(ask(*system.LIST_UNITS), show, user=user.pw_name)


def _lingering(root: Path) -> list[str]:
    try:
        return sorted(os.listdir(root / "var/lib/systemd/linger"))
    except FileNotFoundError:
        return []


if __name__ == "__main__":
    print(json.dumps(list(collect(Path("/")))))

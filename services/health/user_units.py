"""The units of users who linger, such as rootless containers that start at boot."""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterator, Sequence
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem
from services.lib.systemd import systemctl


def is_needed(root: Path) -> bool:
    """Return whether any user lingers."""
    return bool(_lingering(root))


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

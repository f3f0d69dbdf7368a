"""Finds the problems of users' own units, such as rootless containers that start at boot.

Only users who *linger* are checked: `loginctl enable-linger` keeps their systemd running without a
login. The check needs root.

Their units are judged as the system's are. A unit is a problem if it has failed, keeps restarting,
or is enabled but inactive. An inactive unit is no problem if the user has stopped it, or if it need
not run, such as a oneshot service that has finished.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterator
from pathlib import Path

from services.health import containers, enabled_units, quadlets, system, unit_history, unit_links
from services.health.service_manager import ServiceManager
from services.lib import proc
from services.lib.machine.problems import Problem
from services.lib.systemd import systemctl

_BOOT_TARGETS = ("default.target", "timers.target", "sockets.target", "paths.target")


def is_needed(root: Path) -> bool:
    """Return whether any user lingers."""
    return bool(lingering(root))


def collect(root: Path) -> Iterator[Problem]:
    """Check each user. If one user's systemd does not answer, the others are still checked."""
    for name in lingering(root):
        try:
            user = pwd.getpwnam(name)
        except KeyError:
            continue  # The user was deleted, but `userdel` leaves the linger file behind.
        try:
            # If the manager itself has failed, that is a problem of the system's units.
            if systemctl.is_active(f"user@{user.pw_uid}.service"):
                yield from _of_user(root, user)
        except (proc.ProgramError, KeyError, ValueError) as error:
            message = f"the units of the user {name} cannot be checked: {error}"
            hint = f"see: systemctl status user@{user.pw_uid}.service"
            yield Problem("check-failed", message, hint, subject=f"the units of {name}")


def _of_user(root: Path, user: pwd.struct_passwd) -> Iterator[Problem]:
    """Yield the problems of one user's units."""

    def systemctl_as_user(*words: str) -> str:
        argv = (*as_user(user), *systemctl.command("--user", *words))
        return proc.run(argv, timeout=system.TIMEOUT_S).text

    manager = ServiceManager(systemctl_as_user, user.pw_name)
    yield from system.failing(manager)
    yield from containers.unhealthy(manager, user.pw_uid)
    yield from enabled_units.failed_stops(manager, user.pw_uid)
    manager.load(_BOOT_TARGETS)
    enabled = {name for target in _BOOT_TARGETS for name in manager.related(target, "Wants")}
    inactive = {name for name in enabled if manager.state(name) == "inactive"}
    # An inactive unit may be queued behind a unit whose start hangs.
    yield from enabled_units.waiting(inactive, manager)
    # Or nothing is about to start it. Then the journal tells whether the user has stopped it.
    if down := enabled_units.down(inactive, manager):
        events = unit_history.read(enabled_units.history_units(down, manager), user.pw_uid)
        yield from enabled_units.judge(down, manager, events)
    # An active timer, socket or path unit may be unable to start its service.
    triggers = {name for name in enabled - inactive if name.endswith(unit_links.TRIGGERS)}
    yield from enabled_units.blocked_jobs(triggers, manager)
    yield from quadlets.of_user(root, user)


def as_user(user: pwd.struct_passwd) -> tuple[str, ...]:
    """Return the words that run a command as a user, with access to that user's systemd."""
    ids = (f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups")
    return ("setpriv", *ids, "env", f"XDG_RUNTIME_DIR=/run/user/{user.pw_uid}")


def lingering(root: Path) -> list[str]:
    """Return the users whose systemd runs without a login."""
    try:
        return sorted(os.listdir(root / "var/lib/systemd/linger"))
    except FileNotFoundError:
        return []

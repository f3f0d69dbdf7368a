"""Finds the units that are needed to reach the machine, but have stopped, such as ssh.socket.

The script `20-units` checks these units once, at boot. This module runs it again with `--list`,
which prints those that are inactive although the owner has not turned them off. The module also
reports /run/nologin, which keeps everybody but root from logging in.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Set
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem

_LIST = ("/usr/lib/strake/health.d/20-units", "--list")


def is_needed(root: Path, active_units: Set[str]) -> bool:
    """Return whether `collect` is worth running.

    It is once the boot is over, if networkd, logind or ssh.socket is not active, or if logins are
    blocked.
    """
    # systemd creates this link when it starts the unit that runs the checks at boot.
    has_booted = os.path.lexists(root / "run/systemd/units/invocation:strake-health.service")
    runs_all = active_units >= {"systemd-networkd.service", "systemd-logind.service", "ssh.socket"}
    return has_booted and not (runs_all and _allows_logins(root))


def collect(root: Path) -> Iterator[Problem]:
    """Yield the units that are inactive, although the owner has not turned them off."""
    for unit in proc.run(_LIST, timeout=system.TIMEOUT_S).text.split():
        hint = f"start it, or mask it if you do not want it: sudo systemctl start {unit}"
        yield Problem("unit-stopped", f"{unit} is enabled, but not active", hint, "critical", unit)
    if not _allows_logins(root):
        hint = "as root, run: systemctl restart systemd-user-sessions"
        yield Problem("unit-stopped", "/run/nologin lets only root log in", hint, "critical")


def _allows_logins(root: Path) -> bool:
    """Return False if /run/nologin exists, unless a scheduled shutdown explains that file."""
    return not (root / "run/nologin").exists() or (root / "run/systemd/shutdown/scheduled").exists()

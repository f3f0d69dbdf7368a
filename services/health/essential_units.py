"""The units that are needed to reach the machine, and have stopped since its boot checked them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem

_LIST = ("/usr/lib/strake/health.d/20-units", "--list")
_LISTENS_ON_22 = re.compile(r":0016 0+:0000 0A ")
_HEAD_CHARACTERS = 1 << 14
"""The kernel lists the listening sockets first, and then perhaps very many connections."""


def is_needed(root: Path) -> bool:
    """Return whether the boot is over, and the units do not look as they do by default."""

    def runs(name: str) -> bool:
        return os.path.lexists(root / f"run/systemd/units/invocation:{name}.service")

    return runs("strake-health") and not (
        runs("systemd-networkd")
        and runs("systemd-logind")
        and _listens_for_ssh(root)
        and _allows_logins(root)
    )


def collect(root: Path) -> Iterator[Problem]:
    """Yield the units that are inactive, although the owner has not turned them off."""
    for unit in proc.run(_LIST, timeout=system.TIMEOUT_S).text.split():
        hint = f"start it, or mask it if you do not want it: sudo systemctl start {unit}"
        yield Problem("unit-stopped", f"{unit} is enabled, but not active", hint, "critical", unit)
    if not _allows_logins(root):
        hint = "as root, run: systemctl restart systemd-user-sessions"
        yield Problem("unit-stopped", "/run/nologin lets only root log in", hint, "critical")


def _allows_logins(root: Path) -> bool:
    return not (root / "run/nologin").exists() or (root / "run/systemd/shutdown/scheduled").exists()


def _listens_for_ssh(root: Path) -> bool:
    for path in root.glob("proc/net/tcp*"):
        with path.open(encoding="ascii") as table:
            if _LISTENS_ON_22.search(table.read(_HEAD_CHARACTERS)):
                return True
    return False

"""Warn logged-in users of a reboot."""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Iterable
from pathlib import Path

from services.lib.proc import run

NOTICE = datetime.timedelta(minutes=5)
"""Time that logged-in users get to finish their work."""


def text(version: str) -> str:
    """Return the warning. `version` is empty if the reboot is not for an update."""
    minutes = int(NOTICE.total_seconds()) // 60
    purpose = f" to update to version {version}" if version else ""
    return (
        f"This machine will reboot in {minutes} minutes{purpose}.\n"
        "To postpone the reboot: sudo systemctl stop update-reboot"
    )


def logged_in() -> list[str]:
    """Return the terminals of logged-in users. Raises ProgramError."""
    return terminals(run(["loginctl", "list-sessions", "--json=short"]).text)


def terminals(sessions: str) -> list[str]:
    """Return the terminals of logged-in users, from the output of `loginctl --json=short`."""
    return sorted({entry["tty"] for entry in json.loads(sessions) if entry.get("tty")})


def broadcast(text: str, names: Iterable[str], devices: Path = Path("/dev")) -> None:
    """Write a message to terminals, like wall(1). Missing or blocked terminals are skipped."""
    data = "".join(f"\r\n{line}" for line in ["\a", *text.splitlines(), ""]).encode()
    for name in names:
        try:
            handle = os.open(devices / name, os.O_WRONLY | os.O_NOCTTY | os.O_NONBLOCK)
        except OSError:
            continue
        try:
            os.write(handle, data)
        except OSError:
            pass
        finally:
            os.close(handle)

"""Warn logged-in users of a reboot.

logind knows the terminal of a console login, but not that of an SSH session: sshd opens the session
before it allocates a terminal. The terminals are therefore taken from the sessions' processes.
"""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from services.lib.proc import run

NOTICE = datetime.timedelta(minutes=5)
"""Time that logged-in users get to finish their work."""

_PTS_MAJOR = 136
_TTY_FIELD = 4
_SSHD = ("system.slice/ssh.service", "system.slice/system-sshd.slice/*")
"""The cgroups in which logins stay if sshd does not use PAM."""


def text(version: str, left: datetime.timedelta = NOTICE) -> str:
    """Return the warning. `version` is empty if the reboot is not for an update."""
    minutes = int(left.total_seconds()) // 60
    when = {0: "less than a minute", 1: "1 minute"}.get(minutes, f"{minutes} minutes")
    purpose = f" to update to version {version}" if version else ""
    return (
        f"This machine will reboot in {when}{purpose}.\n"
        "To postpone the reboot: sudo systemctl stop update-reboot"
    )


def logged_in() -> list[str]:
    """Return the terminals of logged-in users. Raises ProgramError."""
    return terminals(run(["loginctl", "list-sessions", "--json=short"]).text)


def terminals(sessions: str, root: Path = Path("/")) -> list[str]:
    """Return the terminals of logged-in users, given the output of `loginctl --json=short`.

    A session without a terminal, such as that of scp, has nobody to warn. Neither has one whose
    leader has ended, and which only a detached program keeps open.
    """
    cgroups = root / "sys/fs/cgroup"
    names = set()
    pids = [
        pid for pattern in _SSHD for cgroup in cgroups.glob(pattern) for pid in _members(cgroup)
    ]
    for session in json.loads(sessions):
        if session.get("tty"):
            names.add(session["tty"])
        scope = f"user.slice/user-{session['uid']}.slice/session-{session['session']}.scope"
        members = _members(cgroups / scope)
        if session.get("leader") in members:
            pids += members
    return sorted(names.union(_pseudo_terminals(pids, root / "proc")))


def _members(cgroup: Path) -> list[int]:
    with suppress(OSError):
        return [int(pid) for pid in (cgroup / "cgroup.procs").read_text().split()]
    return []


def _pseudo_terminals(pids: Iterable[int], proc: Path) -> Iterator[str]:
    """Yield the controlling terminals of processes; see `tty_nr` in proc_pid_stat(5)."""
    for pid in pids:
        with suppress(OSError, IndexError):  # The process has ended.
            # The line is `PID (NAME) STATE PPID PGRP SESSION TTY_NR ...`. NAME may have spaces.
            after_name = (proc / f"{pid}/stat").read_bytes().rpartition(b")")[2]
            device = int(after_name.split()[_TTY_FIELD])
            if device > 0 and os.major(device) == _PTS_MAJOR:
                yield f"pts/{os.minor(device)}"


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

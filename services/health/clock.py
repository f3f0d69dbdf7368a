"""A clock that is evidently wrong, or that has lost its time servers."""

from __future__ import annotations

import datetime
import os
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import system
from services.lib import proc
from services.lib.machine.problems import Problem

_DAY_S = 86_400
_MAX_AGE_S = 5 * 365 * _DAY_S
_SYNCHRONIZED = "run/systemd/timesync/synchronized"
"""systemd-timesyncd touches this file whenever it has synchronized the clock."""
_STARTED = "run/systemd/units/invocation:systemd-timesyncd.service"
"""systemd creates such a link when it starts a unit, and keeps it while the unit is active."""
_HOST_CLOCK = "run/systemd/units/invocation:strake-host-clock.timer"
"""On Azure, this timer takes the time from the host while no time server responds."""
_SERVERS = ("System", "Link", "Runtime", "Fallback")


def implausible(root: Path, now: datetime.datetime) -> Iterator[Problem]:
    """Yield a problem if the clock is before the release's build, or suspiciously late.

    A date is late if the release's support has ended by then, or, if the release names no such end,
    if it is more than five years after the build. A late date is accepted from a time server.
    """
    try:
        age = now.timestamp() - system.build_time(root)
        release = (root / "usr/lib/os-release").read_text()
    except FileNotFoundError:
        return
    today = now.date().isoformat()
    support_end = re.search(r'(?m)^SUPPORT_END="?([\d-]+)', release)
    is_late = today >= support_end[1] if support_end else age > _MAX_AGE_S
    if age < -_DAY_S:
        reason = "which is before this release was built"
    elif is_late and not (root / _SYNCHRONIZED).exists():
        reason = "and no time server has confirmed that"
    else:
        return
    message = f"the clock says {today}, {reason}: certificates and the release may seem invalid"
    yield Problem("clock", message, "if the date is wrong, see: timedatectl timesync-status")


def unsynchronized(root: Path, now: datetime.datetime) -> Iterator[Problem]:
    """Report a day in which systemd-timesyncd has reached none of its servers."""
    if not os.path.lexists(root / _STARTED) or os.path.lexists(root / _HOST_CLOCK):
        return
    last = root / _SYNCHRONIZED if (root / _SYNCHRONIZED).exists() else root / _STARTED
    if now.timestamp() - last.lstat().st_mtime < _DAY_S:
        return
    properties = (f"--property={kind}NTPServers" for kind in _SERVERS)
    argv = ("timedatectl", "show-timesync", "--value", *properties)
    if servers := proc.run(argv, timeout=system.TIMEOUT_S).text.split():
        message = (
            f"the clock has not been synchronized for over a day: {servers[0]} does not answer"
        )
        hint = "name a reachable time server, or turn NTP off: sudo timedatectl set-ntp false"
        yield Problem("clock", message, hint, subject="synchronization")

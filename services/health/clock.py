"""A clock that is evidently wrong. One that is merely not synchronized is no problem."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterator
from pathlib import Path

from services.health import system
from services.lib.machine.problems import Problem

_DAY_S = 86_400
_MAX_AGE_S = 5 * 365 * _DAY_S


def implausible(root: Path, now: datetime.datetime) -> Iterator[Problem]:
    """Compare the clock with the dates of the release."""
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
    elif is_late and not (root / "run/systemd/timesync/synchronized").exists():
        reason = "and no time server has confirmed that"
    else:
        return
    message = f"the clock says {today}, {reason}: certificates and the release may seem invalid"
    yield Problem("clock", message, "if the date is wrong, see: timedatectl timesync-status")

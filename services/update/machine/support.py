"""The end of the running release's support period: SUPPORT_END of os-release(5)."""

from __future__ import annotations

import datetime
from pathlib import Path

NOTICE = datetime.timedelta(days=90)
_OS_RELEASE = Path("/usr/lib/os-release")


def end(path: Path = _OS_RELEASE) -> datetime.date | None:
    """Return the first day without support, or None if the release does not state one."""
    try:
        value = path.read_text("utf-8", "replace").partition("\nSUPPORT_END=")[2]
        return datetime.date.fromisoformat(value.partition("\n")[0].strip('"'))
    except (OSError, ValueError):
        return None


def warning(first_day_without: datetime.date | None, today: datetime.date) -> str:
    """Return a message if support has ended or ends within `NOTICE`, or else ""."""
    if first_day_without is None or first_day_without - today > NOTICE:
        return ""
    if first_day_without <= today:
        return f"support has ended: this release gets no security updates since {first_day_without}"
    return f"support ends soon: this release gets no security updates from {first_day_without} on"

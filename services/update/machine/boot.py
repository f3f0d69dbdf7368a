"""Facts about the current boot: its ID, its release, and the time."""

from __future__ import annotations

import datetime
from pathlib import Path

from services.lib.release.running_version import running

__all__ = ["boot_id", "running", "utc_now"]


def boot_id() -> str:
    """Return the kernel's random ID of the current boot."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def utc_now() -> datetime.datetime:
    """Return the current time in UTC."""
    return datetime.datetime.now(datetime.UTC)

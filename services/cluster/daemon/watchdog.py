"""Keep-alive pings for systemd's service watchdog; see sd_watchdog_enabled(3)."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping

from services.lib.systemd.notify import sd_notify

_PINGS_PER_TIMEOUT = 2


async def ping(variables: Mapping[str, str]) -> None:
    """Send `WATCHDOG=1` while the event loop is responsive. Return if the watchdog is disabled."""
    if variables.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
        return
    while timeout_us := int(variables.get("WATCHDOG_USEC", "0")):
        sd_notify("WATCHDOG=1")
        await asyncio.sleep(timeout_us / 1e6 / _PINGS_PER_TIMEOUT)

"""When a reboot may begin within a reboot window. This module does no I/O."""

from __future__ import annotations

import datetime
import hashlib
from dataclasses import dataclass

from services.lib.machine.reboot_windows import Period, Window, Windows
from services.update.agent.reboot_notice import NOTICE

_SPREAD = 0.75
"""The part of a window over which reboots are spread. The rest is left for retries."""

_RESERVE = NOTICE + datetime.timedelta(seconds=30)
"""What the last machine needs of a window if users are logged in."""


@dataclass(frozen=True, slots=True)
class Timing:
    """What decides a machine's time within a window.

    Attributes:
        hooks: the sum of the drain hooks' timeouts.
        waiting_since: when the reboot became necessary.
        position: the machine's place in the window, from 0 to 1. It is 0 if a lock orders reboots.
    """

    hooks: datetime.timedelta = datetime.timedelta()
    waiting_since: datetime.datetime | None = None
    position: float = 0.0

    def start(self, window: Window | Windows | None, now: datetime.datetime) -> datetime.datetime:
        """Return `now` if the reboot may begin, or else the time at which it may."""
        if window is None:
            return now
        period = window.period(now)
        if now > self.latest_start(period):
            period = window.period(period.end)
        start = period.start
        # Updates that arrive in an open window are already spread by the update check's timer.
        if self.waiting_since is not None and self.waiting_since <= start:
            span = _spread(self.latest_start(period) - start).total_seconds()
            start += datetime.timedelta(seconds=int(span * self.position))
        return max(start, now)

    def latest_start(self, period: Period) -> datetime.datetime:
        """Return the last time at which the hooks may begin.

        Timeouts are upper bounds, so they reserve at most half of the window. The window is checked
        again after the hooks.
        """
        return period.end - min(self.hooks, (period.end - period.start) / 2)


def _spread(usable: datetime.timedelta) -> datetime.timedelta:
    """Return the part of a window in which machines begin their reboots.

    The end of the window is reserved for the notice to users. A machine's place is fixed, so one
    that began too late for the notice would do so in every window. A very short window has no such
    reserve, because too little would be left to spread the reboots over.
    """
    if usable < 1.5 * NOTICE:
        return usable * _SPREAD
    return min(usable * _SPREAD, usable - _RESERVE)


def position(*identity: str) -> float:
    """Return a machine's fixed place in a window, evenly distributed from 0 to 1."""
    digest = hashlib.sha256("\0".join(("reboot", *identity)).encode()).digest()
    return int.from_bytes(digest[:4]) / 2**32

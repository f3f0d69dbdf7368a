"""When the periodic update check is due. This module does no I/O."""

from __future__ import annotations

import datetime

from services.lib.runtime.retry import Backoff
from services.update.machine.status import State

INTERVAL = datetime.timedelta(minutes=45)
_BACKOFF = Backoff(INTERVAL.total_seconds(), 4 * 3600)
_FUZZ = datetime.timedelta(minutes=10)
"""Tolerance for a timer that fires early."""
_MAX_SECONDS = 1 << 31
"""A cap on the owner's interval, so that date arithmetic cannot overflow."""


def is_due(state: State, now: datetime.datetime, interval_s: int = 0) -> bool:
    """Return whether a periodic check should run now. Failures cause exponential backoff.

    `interval_s` is the least time between two checks that the owner allows. A last check that lies
    in the future, as after a change of the clock, delays nothing.
    """
    if state.last_error is None:
        last = state.last_check
        pause = datetime.timedelta(seconds=min(interval_s, _MAX_SECONDS))
        return last is None or not last <= now < last + pause
    backoff = datetime.timedelta(seconds=_BACKOFF.delay(state.errors))
    last = state.last_error.time
    pause_end = max(last + backoff - _FUZZ, state.retry_after or last)
    return not last <= now < pause_end


def may_ask(state: State, now: datetime.datetime, interval_s: int = 0) -> bool:
    """Return whether a periodic check may ask the update server. Its link paces the retries."""
    if state.last_error is None:
        return is_due(state, now, interval_s)
    if state.retry_after is None:
        return True
    return not state.last_error.time <= now < state.retry_after

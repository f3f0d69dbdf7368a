"""Timeouts for a state machine that looks at its whole state in every step."""

from __future__ import annotations

import math
from collections.abc import Hashable


class Timers:
    """Measures for how long conditions have been true.

    In each step, the caller calls `begin_step`, and then `expired` for every condition that is true
    now. For example, `expired(30, "silent", "a")` first returns True 30 seconds after the first
    such call. If one step does not make that call, the condition has ended, and the next call
    starts a new 30 seconds.
    """

    def __init__(self) -> None:
        self.deadline = math.inf
        """The time at which the next of this step's timeouts expires."""
        self._now = 0.0
        self._since: dict[Hashable, float] = {}
        """When each condition of this step became true. `_before` is that of the previous step."""
        self._before: dict[Hashable, float] = {}

    def begin_step(self, now: float) -> None:
        self._now = now
        self.deadline = math.inf
        self._before = self._since
        self._since = {}

    def expired(self, seconds: float, *condition: Hashable) -> bool:
        """Note that a condition holds, and return whether it has held for `seconds`."""
        since = self._since.setdefault(condition, self._before.get(condition, self._now))
        end = since + seconds
        if end > self._now:
            self.deadline = min(self.deadline, end)
        return end <= self._now

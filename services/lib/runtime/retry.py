"""Exponential backoff: how long to wait before the next attempt.

The caller keeps its own loop, because only it knows which failures are worth another attempt and
how to wait: with `time.sleep`, `asyncio.sleep`, an event, or a stored deadline.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator
from typing import NamedTuple


class Backoff(NamedTuple):
    """A delay that starts at `first`, and grows by `factor` with each failure up to `longest`."""

    first: float
    longest: float = math.inf
    factor: float = 2.0

    def delay(self, failures: int) -> float:
        """Return the delay after so many failures in a row. Fewer than one count as one."""
        try:
            return min(self.first * float(self.factor) ** max(failures - 1, 0), self.longest)
        except OverflowError:
            return self.longest

    def delays(self, count: int | None = None) -> Iterator[float]:
        """Yield the delays in order: `count` of them, or without end. Call it again to reset."""
        return map(self.delay, itertools.islice(itertools.count(1), count))

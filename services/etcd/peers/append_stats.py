"""The number and recent rate of Raft append messages, for `/v2/stats/self`."""

from __future__ import annotations

import time
from collections import deque

_SAMPLES = 200
_IDLE_SECONDS = 1.0


class AppendStats:
    """The append messages that a member has sent, or those that it has received."""

    def __init__(self) -> None:
        self.count = 0
        self._bytes = 0
        self._recent: deque[tuple[float, int, int]] = deque(maxlen=_SAMPLES)
        """For each recent call of `record`: its time, and the totals of messages and bytes."""

    def record(self, count: int, size: int) -> None:
        """Count messages that have `size` bytes in total."""
        now = time.monotonic()
        if self._idle(now):
            self._recent.clear()
        self.count += count
        self._bytes += size
        self._recent.append((now, self.count, self._bytes))

    def rates(self) -> tuple[float, float]:
        """Return the messages and bytes per second. Both are 0 after a second without messages."""
        if self._idle(time.monotonic()):
            return 0.0, 0.0
        start, count_at_start, bytes_at_start = self._recent[0]
        seconds = self._recent[-1][0] - start
        if not seconds:
            return 0.0, 0.0
        return (self.count - count_at_start) / seconds, (self._bytes - bytes_at_start) / seconds

    def _idle(self, now: float) -> bool:
        return not self._recent or now - self._recent[-1][0] > _IDLE_SECONDS

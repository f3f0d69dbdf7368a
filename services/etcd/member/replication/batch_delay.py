"""Briefly holds proposals back, so that a few concurrent clients share one disk sync.

Clients that write in a loop send their next request right after a response. Without a delay, the
first request to arrive starts a sync of its own, and the others wait for it to end. So after a
batch is answered, the next one waits until it is as large, but no longer than two syncs take. A
single client never waits. Large batches do not either, because they gain more by overlapping.
"""

from __future__ import annotations

from typing import Final

_MAX_SECONDS: Final = 0.001
_MAX_BATCH: Final = 24
"""After a larger batch than this, the next one does not wait."""
_MAX_SKIPS: Final = 1024


class BatchDelay:
    """Decides when queued proposals go to raft. It backs off while waiting does not pay."""

    def __init__(self) -> None:
        self._expected = 0
        """The size of the batch that was answered last, which the next one waits to reach."""
        self._deadline = 0.0
        self._waiting = False
        self._skips = 0
        """The number of batches that will not wait."""
        self._backoff = 0

    def answered(self, count: int, now: float, sync_seconds: float) -> None:
        """Note that `count` proposals of this member's clients have been answered."""
        if self._skips:
            self._skips -= 1
        elif count <= _MAX_BATCH:
            self._expected = count
            self._deadline = now + min(2 * sync_seconds, _MAX_SECONDS)

    def should_wait(self, queued: int, now: float) -> bool:
        """Return whether to hold `queued` proposals back. If so, ask again soon."""
        incomplete = queued < self._expected
        if incomplete and now < self._deadline:
            self._waiting = True
            return True
        if self._waiting:
            # After each wait in vain, the next 1, 3, 7, … batches do not wait.
            self._backoff = min(2 * self._backoff + 1, _MAX_SKIPS) if incomplete else 0
            self._skips = self._backoff
        self._expected = 0
        self._waiting = False
        return False

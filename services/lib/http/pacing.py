"""The lowest and the highest rate of a download.

Only body bytes count towards the lowest rate, because a server could also send headers, redirects
or chunk framing forever. Every byte that is read counts towards the highest rate.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from dataclasses import dataclass

from services.lib.http.errors import TooSlowError

_READS_PER_SECOND = 8
"""With a rate limit, reads are this frequent, so that the traffic is even."""


@dataclass(frozen=True, slots=True)
class MinimumRate:
    """The minimum download rate: `rate` bytes per second after a grace period of `grace` seconds.

    At the default rate, a full release takes eight hours. A slower server effectively blocks
    updates, since the client cannot try another mirror while it waits.
    """

    grace: float = 30.0
    rate: float = 4096.0

    def allows(self, elapsed: float, received: int) -> bool:
        """Return whether `received` bytes are enough after `elapsed` seconds."""
        return elapsed <= self.grace + received / self.rate


@dataclass(slots=True)
class Progress:
    """The pace of one download. `limit` is in bytes per second, and 0 means no limit."""

    url: str
    minimum: MinimumRate
    limit: int
    clock: Callable[[], float]
    sleep: Callable[[float], None]
    started: float
    received: int = 0

    def check(self) -> None:
        """Raise `TooSlowError` if the download is below the minimum rate."""
        if not self.minimum.allows(self.clock() - self.started, self.received):
            reason = f"below the minimum rate after {self.received} bytes"
            raise TooSlowError(self.url, reason, "try again, or use another mirror")

    def wait(self, seconds: float) -> None:
        """Pause, without holding the pause against the server."""
        self.sleep(seconds)
        self.started += seconds


class PacedReader(io.RawIOBase):
    """A raw socket reader that keeps a download between its lowest and its highest rate."""

    def __init__(self, raw: io.RawIOBase, progress: Progress) -> None:
        self._raw = raw
        self._progress = progress

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: memoryview) -> int | None:  # type: ignore[override]
        """Read once, and pause for the rest of the time that the rate limit allots to the bytes."""
        progress = self._progress
        progress.check()
        if not progress.limit:
            return self._raw.readinto(buffer)
        before = progress.clock()
        count = self._raw.readinto(buffer[: max(progress.limit // _READS_PER_SECOND, 1)]) or 0
        allotted_s = count / progress.limit
        pause_s = allotted_s - (progress.clock() - before)
        if pause_s > 0:
            progress.wait(pause_s)
        return count

    def close(self) -> None:
        """Close the socket's reader."""
        self._raw.close()
        super().close()

"""The wall-clock time for v2 TTLs, which one member's wrong clock must not shorten."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from statistics import median_low

TOLERANCE_NS = 1_000_000_000
"""Clocks that differ by no more than this count as agreeing."""


class ClusterClock:
    """The local clock, unless a majority of the members is ahead of it, or behind it.

    The peers' clocks are kept relative to the monotonic clock, so that a jump of the local clock is
    outvoted at once. All times are in nanoseconds.
    """

    def __init__(
        self,
        wall: Callable[[], int] = time.time_ns,
        monotonic: Callable[[], int] = time.monotonic_ns,
    ) -> None:
        self.wall = wall
        self._monotonic = monotonic
        self._offsets: dict[int, int] = {}
        """Each peer's wall clock minus the local monotonic clock."""
        self._majority = 1

    def set_peers(self, peers: Collection[int]) -> None:
        """Set the IDs of the other members."""
        self._offsets = {peer: offset for peer, offset in self._offsets.items() if peer in peers}
        self._majority = (len(peers) + 1) // 2 + 1

    def record(self, peer: int, peer_time: int) -> int:
        """Record what a peer's clock shows now, and return how far it is ahead of the local one."""
        self._offsets[peer] = peer_time - self._monotonic()
        return peer_time - self.wall()

    def time_ns(self) -> int:
        """Return the time since 1970."""
        local = self.wall()
        if len(self._offsets) < self._majority:
            return local
        now = self._monotonic()
        agreed = median_low([local, *(now + offset for offset in self._offsets.values())])
        return agreed if abs(agreed - local) > TOLERANCE_NS else local

    def is_disputed(self) -> bool:
        """Return whether a peer's clock is behind, and too few are known to tell who is right."""
        if len(self._offsets) >= self._majority:
            return False
        own = self.wall() - self._monotonic()
        return any(own - offset > TOLERANCE_NS for offset in self._offsets.values())

"""gRPC call deadlines, kept in 20 ms buckets because a timer per call would cost more."""

from __future__ import annotations

from services.lib.transport.streams import Stream

RESOLUTION = 0.02
"""The width of a bucket in seconds. A deadline can fire this much too late."""


class Deadlines:
    """The calls that have a deadline, grouped into time buckets."""

    __slots__ = ("_buckets",)

    def __init__(self) -> None:
        self._buckets: dict[int, dict[Stream, None]] = {}

    def __bool__(self) -> bool:
        return bool(self._buckets)

    def add(self, call: Stream, at: float) -> None:
        """Add a call whose deadline is `at`."""
        bucket = int(at / RESOLUTION) + 1
        calls = self._buckets.get(bucket)
        if calls is None:
            calls = self._buckets[bucket] = {}
        calls[call] = None

    def discard(self, call: Stream, at: float) -> None:
        """Remove a call that was added with the deadline `at`, if it is present."""
        bucket = int(at / RESOLUTION) + 1
        calls = self._buckets.get(bucket)
        if calls is not None:
            calls.pop(call, None)
            if not calls:
                del self._buckets[bucket]

    def expired(self, now: float) -> list[Stream]:
        """Remove and return the calls whose deadline has passed at `now`."""
        last = int(now / RESOLUTION)
        due = sorted(bucket for bucket in self._buckets if bucket <= last)
        return [call for bucket in due for call in self._buckets.pop(bucket)]

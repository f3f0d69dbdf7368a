"""Flow control: a sliding window of append messages that are not yet acknowledged."""

from __future__ import annotations

from collections import deque

from services.etcd.raft.errors import InvariantError


class Inflights:
    """The in-flight append messages to a follower, limited by count and by payload bytes.

    A `max_bytes` of 0 means no byte limit. The byte limit is soft: the message that exceeds it is
    still accepted, and the window is full afterwards.
    """

    __slots__ = ("_bytes", "_max_bytes", "_size", "_window")

    def __init__(self, size: int, max_bytes: int = 0) -> None:
        self._size = size
        self._max_bytes = max_bytes
        self._bytes = 0
        self._window: deque[tuple[int, int]] = deque()
        """The index of the last entry and the payload bytes of each message, oldest first."""

    def add(self, index: int, size: int) -> None:
        """Record a message whose last entry is `index`. Indexes must not decrease.

        Raises InvariantError if the window is full.
        """
        if self.full():
            raise InvariantError("cannot add into a Full inflights")
        self._window.append((index, size))
        self._bytes += size

    def free_to(self, index: int) -> None:
        """Free every message whose last entry is at or below `index`."""
        window = self._window
        while window and window[0][0] <= index:
            self._bytes -= window.popleft()[1]

    def full(self) -> bool:
        """Return whether the window is full, so that no more entries may be sent."""
        if len(self._window) >= self._size:
            return True
        return self._max_bytes > 0 and self._bytes >= self._max_bytes

    def reset(self) -> None:
        """Free all messages."""
        self._window.clear()
        self._bytes = 0

    def copy(self) -> Inflights:
        """Return an independent copy."""
        clone = Inflights(self._size, self._max_bytes)
        clone._bytes = self._bytes
        clone._window = self._window.copy()
        return clone

    def __len__(self) -> int:
        return len(self._window)

    @property
    def bytes(self) -> int:
        """The total payload size of the in-flight messages."""
        return self._bytes

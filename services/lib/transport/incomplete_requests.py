"""The limit on the memory that incomplete HTTP/1.1 requests take in the whole server.

HTTP/1.1 has no flow control, and pausing the senders would let stalled requests block all others.
So connections are dropped, beginning with the one that has been silent for longest.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Generic, TypeVar

_Link = TypeVar("_Link")


class IncompleteRequests(Generic[_Link]):
    """The sizes of the incomplete requests, by connection.

    Above `limit` bytes in total, stalled requests are dropped. A request has stalled if the server
    has read `limit` bytes since it last grew. Requests that keep growing may take twice as much.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._total = 0
        self._requests: OrderedDict[_Link, tuple[int, int]] = OrderedDict()
        """The size and the `bytes_in` of the last change, with the oldest change first."""

    def resize(self, link: _Link, size: int, bytes_in: int) -> list[_Link]:
        """Record a request's new size, or 0 if it is gone. Return the connections to drop.

        `bytes_in` is the number of bytes that the server has read from all connections.
        """
        self._total += size - self._requests.pop(link, (0, 0))[0]
        if size:
            self._requests[link] = size, bytes_in
        dropped: list[_Link] = []
        while self._total > self._limit:
            oldest, (held, changed_at) = next(iter(self._requests.items()))
            if bytes_in - changed_at < self._limit and self._total <= 2 * self._limit:
                break
            del self._requests[oldest]
            self._total -= held
            dropped.append(oldest)
        return dropped

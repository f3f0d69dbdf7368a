"""Generation of member IDs, cluster IDs and request IDs.

Member and cluster IDs are computed as in upstream etcd, so the same flags produce the same IDs. A
member ID is a SHA-1 over the peer URLs and the cluster token. A cluster ID is a SHA-1 over the
member IDs.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable


def member_id(peer_urls: Iterable[str], token: str, added: int | None = None) -> int:
    """Compute a member ID. For a member added at runtime, `added` is the Unix time in seconds."""
    text = "".join(sorted(peer_urls)) + token + ("" if added is None else str(added))
    return int.from_bytes(hashlib.sha1(text.encode()).digest()[:8], "big")


def cluster_id(members: Iterable[int], origin: bytes = b"") -> int:
    """Compute the cluster ID from the IDs of the initial members.

    `origin` identifies the snapshot of a restored cluster. Unlike in upstream etcd, the cluster
    from which the snapshot was taken therefore has another ID, even with the same flags.
    """
    joined = b"".join(member.to_bytes(8, "big") for member in sorted(members))
    return int.from_bytes(hashlib.sha1(joined + origin).digest()[:8], "big")


class RequestIds:
    """A generator of request IDs that are unique across members and restarts.

    An ID consists of two bytes of the member ID, five bytes of the start time in milliseconds, and
    a one-byte counter that overflows into the time.
    """

    def __init__(self, member: int, now: float | None = None) -> None:
        millis = int((time.time() if now is None else now) * 1000)
        self._prefix = (member & 0xFFFF) << 48
        self._suffix = (millis & ((1 << 40) - 1)) << 8

    def next(self) -> int:
        """Return the next ID."""
        self._suffix += 1
        return self._prefix | (self._suffix & ((1 << 48) - 1))

"""The limit on new machine IDs per address, which keeps one client from filling the database."""

from __future__ import annotations

import ipaddress

DEFAULT_PER_MINUTE = 6000
DEFAULT_MAX_MACHINES = 2_000_000
_MAX_ADDRESSES = 50_000


class Admission:
    """A token bucket for each address. Machines that are known already never use it."""

    def __init__(self, per_minute: int | None = None, most: int = 0) -> None:
        """Set the limits.

        `per_minute` is the limit for each address, and 0 turns it off. None is the default limit,
        from which loopback is exempt.

        `most` limits the machines of all addresses together, unless it is 0.
        """
        self.machines = 0
        """The machines in the database. The owner keeps it up to date."""
        self._most = most
        self._exempt_loopback = per_minute is None
        self._size = DEFAULT_PER_MINUTE if per_minute is None else per_minute
        self._buckets: dict[str, tuple[float, float]] = {}
        """Each network's tokens and the time of their count, the least recently used first."""

    def admit(self, address: str, now: float) -> bool:
        """Return whether `address` may register one more machine, and count it if so."""
        if 0 < self._most <= self.machines:
            return False
        admitted = self._take_token(address, now)
        if admitted:
            self.machines += 1
        return admitted

    def _take_token(self, address: str, now: float) -> bool:
        network, loopback = _network(address)
        if not self._size or (loopback and self._exempt_loopback):
            return True
        tokens, counted_at = self._buckets.pop(network, (self._size, now))
        refill = max(now - counted_at, 0) * self._size / 60
        tokens = min(tokens + refill, self._size)
        if len(self._buckets) >= _MAX_ADDRESSES:
            del self._buckets[next(iter(self._buckets))]
        has_token = tokens >= 1
        if has_token:
            tokens -= 1
        self._buckets[network] = tokens, now
        return has_token


def _network(address: str) -> tuple[str, bool]:
    """Return what counts as one address, and whether it is loopback. An IPv6 host has a /64."""
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return address, False
    if isinstance(parsed, ipaddress.IPv6Address):
        if parsed.ipv4_mapped is None:
            return parsed.packed[:8].hex(), parsed.is_loopback
        parsed = parsed.ipv4_mapped
    return str(parsed), parsed.is_loopback

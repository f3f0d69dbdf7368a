"""Leases: which exist, which keys they hold, and, on the leader, when they expire.

What all replicas agree on (leases, their TTLs and checkpointed remaining TTLs, the keys bound
to them) changes only by applied entries. Expiry is the leader's private view: `promote` starts
it from the remaining TTLs, `demote` forgets it. It leads to entries (revocations, checkpoints)
which the caller proposes. Times are seconds of any monotonic clock, passed in as `now`.

A lease's remaining TTL is checkpointed every `checkpoint_interval` seconds when it is longer
than that, so that a new leader lets it expire about when the old one would have.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple

from services.etcd.mvcc.errors import (
    LeaseExistsError,
    LeaseNotFoundError,
    LeaseTtlTooLargeError,
    NotPrimaryError,
)

MAX_TTL = 9_000_000_000
REVOKE_RATE = 1000
"""Revocations per second that a cluster is expected to carry."""

RETRY = 3.0
"""Seconds after which an expired lease that still exists is reported again."""


class LeaseState(NamedTuple):
    """What replicas agree on, for dumps and hashes."""

    id: int
    ttl: int
    remaining: int
    """Checkpointed remaining TTL in seconds; 0 when the whole TTL counts."""


class LeaseView(NamedTuple):
    """The answer to a question about one lease."""

    id: int
    ttl: int
    remaining: float
    """Seconds until it expires; infinite where this is not known."""
    keys: tuple[bytes, ...]
    """The keys attached to the lease, sorted."""


class Renewal(NamedTuple):
    """The answer to a keepalive."""

    ttl: int
    reset: bool
    """A checkpoint of this lease with remaining TTL 0 must be proposed first."""


class Checkpoint(NamedTuple):
    """A remaining TTL that should be made known to all."""

    id: int
    remaining: int


class _Lease:
    __slots__ = ("expiry", "id", "keys", "planned", "remaining", "ttl")

    def __init__(self, lease_id: int, ttl: int, remaining: int) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.remaining = remaining
        self.expiry = math.inf
        self.keys: set[bytes] = set()
        self.planned = False

    def span(self) -> int:
        """Seconds it lives from a promotion on."""
        return self.remaining or self.ttl


_Timer = tuple[float, int, _Lease]


class Lessor:
    """`min_ttl` in seconds: shorter TTLs are raised to it."""

    def __init__(self, min_ttl: int = 1, checkpoint_interval: float = 300.0) -> None:
        self._min_ttl = min_ttl
        self._interval = checkpoint_interval
        self._leases: dict[int, _Lease] = {}
        self.bound: dict[bytes, int] = {}
        """The lease of each key that has one; for reading only."""
        self._primary = False
        # Heaps of (time, serial number, lease). Each lease has one entry in `_due`, the
        # earliest time at which it can have expired, and at most one in `_checkpoints`.
        self._due: list[_Timer] = []
        self._checkpoints: list[_Timer] = []
        self._serial = count()

    # What all replicas agree on

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._leases

    def __len__(self) -> int:
        return len(self._leases)

    def grant(self, lease_id: int, ttl: int, now: float) -> int:
        """Create a lease; returns its TTL.

        Raises LeaseNotFoundError for lease_id 0, LeaseTtlTooLargeError, LeaseExistsError.
        """
        if lease_id == 0:
            raise LeaseNotFoundError
        if ttl > MAX_TTL:
            raise LeaseTtlTooLargeError
        if lease_id in self._leases:
            raise LeaseExistsError
        lease = self._leases[lease_id] = _Lease(lease_id, max(ttl, self._min_ttl), 0)
        if self._primary:
            lease.expiry = now + lease.ttl
            self._arm(self._due, lease.expiry, lease)
            self._plan_checkpoint(lease, now)
        return lease.ttl

    def remove(self, lease_id: int) -> None:
        """Forget a lease and its bindings; `WriteTxn.revoke` deletes the keys too.

        Raises LeaseNotFoundError.
        """
        for key in self._get(lease_id).keys:
            del self.bound[key]
        del self._leases[lease_id]

    def checkpoint(self, lease_id: int, remaining: int, now: float) -> None:
        """Note a remaining TTL, 0 for none; of unknown leases too, which does nothing."""
        lease = self._leases.get(lease_id)
        if lease is not None:
            lease.remaining = remaining
            if self._primary:
                self._plan_checkpoint(lease, now)

    def bind(self, key: bytes, lease_id: int) -> None:
        """Make a key belong to a lease that exists, or with 0 to none."""
        old = self.bound.get(key, 0)
        if old == lease_id:
            return
        if old:
            self._leases[old].keys.discard(key)
        if lease_id:
            self._leases[lease_id].keys.add(key)
            self.bound[key] = lease_id
        else:
            del self.bound[key]

    def keys(self, lease_id: int) -> list[bytes]:
        """The keys of a lease in order. Raises LeaseNotFoundError."""
        return sorted(self._get(lease_id).keys)

    def state(self) -> list[LeaseState]:
        """All leases in order of their ids."""
        leases = sorted(self._leases.items())
        return [LeaseState(lease_id, lease.ttl, lease.remaining) for lease_id, lease in leases]

    def restore(self, leases: Iterable[LeaseState]) -> None:
        """Replace everything by these leases, without keys and not primary."""
        self.demote()
        self.bound = {}
        self._leases = {
            lease.id: _Lease(lease.id, max(lease.ttl, self._min_ttl), lease.remaining)
            for lease in leases
        }

    # What the leader knows

    @property
    def primary(self) -> bool:
        """Whether expiry is tracked here."""
        return self._primary

    def promote(self, now: float, extend: float = 0.0) -> None:
        """Start to track expiry: each lease has its remaining TTL left, and `extend` seconds.

        `extend` makes up for the election, in which nobody could renew. Where too many leases
        would expire at once they are spread, so that their revocations do not pile up.
        """
        self._primary = True
        for lease in self._leases.values():
            lease.expiry = now + extend + lease.span()
        ordered = sorted(self._leases.values(), key=lambda lease: (lease.expiry, lease.id))
        rate = REVOKE_RATE * 3 // 4
        for early, late in zip(ordered, ordered[rate:], strict=False):
            late.expiry = max(late.expiry, early.expiry + 1.0)
        self._due, self._checkpoints = [], []
        for lease in ordered:
            self._arm(self._due, lease.expiry, lease)
            lease.planned = False
            self._plan_checkpoint(lease, now)

    def demote(self) -> None:
        """Stop to track expiry."""
        self._primary = False
        self._due, self._checkpoints = [], []
        for lease in self._leases.values():
            lease.expiry = math.inf

    def renew(self, lease_id: int, now: float) -> Renewal:
        """Start a lease's TTL anew.

        Raises NotPrimaryError; LeaseNotFoundError, also for a lease that has expired.
        """
        if not self._primary:
            raise NotPrimaryError
        lease = self._get(lease_id)
        if lease.expiry <= now:
            raise LeaseNotFoundError
        lease.expiry = now + lease.ttl
        return Renewal(lease.ttl, lease.remaining > 0)

    def expired(self, now: float, limit: int = REVOKE_RATE // 2) -> list[int]:
        """Leases to revoke, at most `limit`; each again after `RETRY` while it exists."""
        found: list[int] = []
        while len(found) < limit and (lease := self._next(self._due, now)):
            if lease.expiry > now:
                self._arm(self._due, lease.expiry, lease)
            else:
                found.append(lease.id)
                self._arm(self._due, now + RETRY, lease)
        return found

    def due_checkpoints(self, now: float, limit: int = REVOKE_RATE) -> list[Checkpoint]:
        """Remaining TTLs to propose, at most `limit`."""
        found: list[Checkpoint] = []
        while len(found) < limit and (lease := self._next(self._checkpoints, now)):
            lease.planned = False
            remaining = math.ceil(lease.expiry - now)
            if 0 < remaining < lease.ttl:
                found.append(Checkpoint(lease.id, remaining))
            self._plan_checkpoint(lease, now)
        return found

    def time_to_live(self, lease_id: int, now: float) -> LeaseView:
        """One lease. Raises LeaseNotFoundError."""
        lease = self._get(lease_id)
        return LeaseView(lease_id, lease.ttl, lease.expiry - now, tuple(sorted(lease.keys)))

    def ids(self) -> list[int]:
        """All leases, those that expire first in front."""
        return sorted(self._leases, key=lambda lease_id: (self._leases[lease_id].expiry, lease_id))

    def _get(self, lease_id: int) -> _Lease:
        lease = self._leases.get(lease_id)
        if lease is None:
            raise LeaseNotFoundError
        return lease

    def _plan_checkpoint(self, lease: _Lease, now: float) -> None:
        if lease.span() > self._interval and not lease.planned:
            lease.planned = True
            self._arm(self._checkpoints, now + self._interval, lease)

    def _arm(self, timers: list[_Timer], when: float, lease: _Lease) -> None:
        heappush(timers, (when, next(self._serial), lease))

    def _next(self, timers: list[_Timer], now: float) -> _Lease | None:
        """Take the next lease whose time has come, passing over those that are gone."""
        while timers and timers[0][0] <= now:
            lease = heappop(timers)[2]
            if self._leases.get(lease.id) is lease:
                return lease
        return None

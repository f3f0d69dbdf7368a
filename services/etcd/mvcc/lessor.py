"""The lessor: leases, their attached keys and, on the leader, their expiry.

The replicated state consists of the leases, their TTLs, their checkpointed remaining TTLs and their
attached keys. It changes only when Raft entries are applied. Expiry times are local to the leader:
`promote` computes them from the remaining TTLs, and `demote` discards them. The lessor reports the
revocations and checkpoints that are due, and the caller proposes them. Times are seconds on any
monotonic clock, passed in as `now`.

If a lease's remaining TTL is longer than `checkpoint_interval`, it is checkpointed once per
interval. A new leader then expires the lease at about the same time as the old leader would have.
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
"""The number of revocations per second that a cluster is expected to sustain."""

REVOKE_RETRY_SECONDS = 3.0
"""Seconds after which an expired lease is reported again if it has not been revoked."""


class LeaseState(NamedTuple):
    """The replicated state of a lease, as included in dumps and hashes."""

    id: int
    ttl: int
    remaining: int
    """The checkpointed remaining TTL in seconds, or 0 if the full TTL applies."""


class LeaseTimeToLive(NamedTuple):
    """The result of a LeaseTimeToLive request."""

    id: int
    ttl: int
    remaining: float
    """Seconds until the lease expires, or infinity if this lessor is not the primary."""
    keys: tuple[bytes, ...]
    """The keys attached to the lease, sorted."""


class Renewal(NamedTuple):
    """The result of a lease keepalive."""

    ttl: int
    reset_checkpoint: bool
    """Whether the caller must first commit a checkpoint that resets the remaining TTL to 0."""


class Checkpoint(NamedTuple):
    """A lease's remaining TTL, to be replicated through Raft."""

    id: int
    remaining: int


class _Lease:
    __slots__ = ("checkpoint_scheduled", "expiry", "id", "keys", "proposed", "remaining", "ttl")

    def __init__(self, lease_id: int, ttl: int, remaining: int) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.remaining = remaining
        self.expiry = math.inf
        self.keys: set[bytes] = set()
        self.checkpoint_scheduled = False
        self.proposed = 0
        """The remaining TTL in a checkpoint that was proposed and is not yet applied, or 0."""

    def effective_ttl(self) -> int:
        """Return the lease's lifetime in seconds, counted from the lessor's promotion."""
        return self.remaining or self.ttl


_Timer = tuple[float, int, _Lease]


class Lessor:
    """The owner of all leases. A TTL shorter than `min_ttl` seconds is raised to `min_ttl`."""

    def __init__(self, min_ttl: int = 1, checkpoint_interval: float = 300.0) -> None:
        self._min_ttl = min_ttl
        self._interval = checkpoint_interval
        self._leases: dict[int, _Lease] = {}
        self.key_leases: dict[bytes, int] = {}
        """The lease ID of each key that is attached to a lease. Read-only for callers."""
        self._primary = False
        # Heaps of (time, serial number, lease). Each lease has one entry in `_expiries`, at the
        # earliest time that it could expire, and at most one entry in `_checkpoints`.
        self._expiries: list[_Timer] = []
        self._checkpoints: list[_Timer] = []
        self._serial = count()

    # Replicated state

    def __contains__(self, lease_id: int) -> bool:
        return lease_id in self._leases

    def __len__(self) -> int:
        return len(self._leases)

    def grant(self, lease_id: int, ttl: int, now: float) -> int:
        """Create a lease and return its granted TTL.

        Raises:
            LeaseNotFoundError: `lease_id` is 0.
            LeaseTtlTooLargeError: `ttl` exceeds `MAX_TTL`.
            LeaseExistsError: the ID is already in use.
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
            self._add_timer(self._expiries, lease.expiry, lease)
            self._schedule_checkpoint(lease, now)
        return lease.ttl

    def remove(self, lease_id: int) -> None:
        """Remove a lease and detach its keys. Use `WriteTxn.revoke` to delete the keys as well.

        Raises LeaseNotFoundError.
        """
        for key in self._get(lease_id).keys:
            del self.key_leases[key]
        del self._leases[lease_id]

    def checkpoint(self, lease_id: int, remaining: int, now: float) -> None:
        """Apply a checkpoint. A `remaining` of 0 clears it. Unknown leases are ignored."""
        lease = self._leases.get(lease_id)
        if lease is not None:
            lease.remaining = remaining
            if lease.proposed == remaining:
                lease.proposed = 0
            if self._primary:
                self._schedule_checkpoint(lease, now)

    def attach(self, key: bytes, lease_id: int) -> None:
        """Attach a key to an existing lease, or detach the key if `lease_id` is 0."""
        old = self.key_leases.get(key, 0)
        if old == lease_id:
            return
        if old:
            self._leases[old].keys.discard(key)
        if lease_id:
            self._leases[lease_id].keys.add(key)
            self.key_leases[key] = lease_id
        else:
            del self.key_leases[key]

    def keys(self, lease_id: int) -> list[bytes]:
        """Return the keys attached to a lease, sorted. Raises LeaseNotFoundError."""
        return sorted(self._get(lease_id).keys)

    def state(self) -> list[LeaseState]:
        """Return the replicated state of all leases, sorted by ID."""
        leases = sorted(self._leases.items())
        return [LeaseState(lease_id, lease.ttl, lease.remaining) for lease_id, lease in leases]

    def restore(self, leases: Iterable[LeaseState]) -> None:
        """Demote the lessor and replace all leases with `leases`, with no keys attached."""
        self.demote()
        self.key_leases = {}
        self._leases = {
            lease.id: _Lease(lease.id, max(lease.ttl, self._min_ttl), lease.remaining)
            for lease in leases
        }

    # Expiry, tracked only on the leader

    @property
    def primary(self) -> bool:
        """Whether this lessor is the primary, which tracks expiry."""
        return self._primary

    def promote(self, now: float, extend: float = 0.0) -> None:
        """Become the primary. Each lease expires after its remaining TTL plus `extend` seconds.

        `extend` compensates for the election, during which clients could not renew. If too many
        leases would expire at once, their expiry times are spread out so that revocations do not
        pile up.
        """
        self._primary = True
        for lease in self._leases.values():
            lease.expiry = now + extend + lease.effective_ttl()
        ordered = sorted(self._leases.values(), key=lambda lease: (lease.expiry, lease.id))
        # Keeping leases that are `rate` places apart at least one second apart lets at most `rate`
        # of them expire per second.
        rate = REVOKE_RATE * 3 // 4
        for early, late in zip(ordered, ordered[rate:], strict=False):
            late.expiry = max(late.expiry, early.expiry + 1.0)
        self._expiries = []
        self._checkpoints = []
        for lease in ordered:
            self._add_timer(self._expiries, lease.expiry, lease)
            lease.checkpoint_scheduled = False
            self._schedule_checkpoint(lease, now)

    def demote(self) -> None:
        """Stop being the primary and discard all expiry times."""
        self._primary = False
        self._expiries = []
        self._checkpoints = []
        for lease in self._leases.values():
            lease.expiry = math.inf

    def renew(self, lease_id: int, now: float) -> Renewal:
        """Restart a lease's TTL.

        Raises:
            NotPrimaryError: this lessor is not the primary.
            LeaseNotFoundError: the lease does not exist or has already expired.
        """
        if not self._primary:
            raise NotPrimaryError
        lease = self._get(lease_id)
        if lease.expiry <= now:
            raise LeaseNotFoundError
        lease.expiry = now + lease.ttl
        return Renewal(lease.ttl, lease.remaining > 0 or lease.proposed > 0)

    def expired(self, now: float, limit: int = REVOKE_RATE // 2) -> list[int]:
        """Return the IDs of up to `limit` expired leases, for the caller to revoke.

        A lease is returned again every `REVOKE_RETRY_SECONDS` until it is removed.
        """
        found: list[int] = []
        while len(found) < limit and (lease := self._pop_due(self._expiries, now)):
            if lease.expiry > now:  # It was renewed, which does not move its timer.
                self._add_timer(self._expiries, lease.expiry, lease)
            else:
                found.append(lease.id)
                self._add_timer(self._expiries, now + REVOKE_RETRY_SECONDS, lease)
        return found

    def due_checkpoints(self, now: float, limit: int = REVOKE_RATE) -> list[Checkpoint]:
        """Return up to `limit` checkpoints that are due, for the caller to propose."""
        found: list[Checkpoint] = []
        while len(found) < limit and (lease := self._pop_due(self._checkpoints, now)):
            lease.checkpoint_scheduled = False
            remaining = math.ceil(lease.expiry - now)
            if 0 < remaining < lease.ttl:
                lease.proposed = remaining
                found.append(Checkpoint(lease.id, remaining))
            self._schedule_checkpoint(lease, now)
        return found

    def time_to_live(self, lease_id: int, now: float, with_keys: bool = True) -> LeaseTimeToLive:
        """Return a lease's TTL, remaining time and keys. Raises LeaseNotFoundError."""
        lease = self._get(lease_id)
        keys = tuple(sorted(lease.keys)) if with_keys else ()
        return LeaseTimeToLive(lease_id, lease.ttl, lease.expiry - now, keys)

    def ids(self) -> list[int]:
        """Return all lease IDs, ordered by expiry time."""
        return sorted(self._leases, key=lambda lease_id: (self._leases[lease_id].expiry, lease_id))

    def _get(self, lease_id: int) -> _Lease:
        lease = self._leases.get(lease_id)
        if lease is None:
            raise LeaseNotFoundError
        return lease

    def _schedule_checkpoint(self, lease: _Lease, now: float) -> None:
        if lease.effective_ttl() > self._interval and not lease.checkpoint_scheduled:
            lease.checkpoint_scheduled = True
            self._add_timer(self._checkpoints, now + self._interval, lease)

    def _add_timer(self, timers: list[_Timer], when: float, lease: _Lease) -> None:
        heappush(timers, (when, next(self._serial), lease))

    def _pop_due(self, timers: list[_Timer], now: float) -> _Lease | None:
        """Pop the next lease whose timer is due, skipping leases that have been removed."""
        while timers and timers[0][0] <= now:
            lease = heappop(timers)[2]
            if self._leases.get(lease.id) is lease:
                return lease
        return None

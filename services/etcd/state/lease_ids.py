"""Lease IDs that tell who granted the lease.

The replicated state has no owner for a lease, so its keys decide who may use it. A lease without
keys would be anybody's. With `--strict-cert-auth`, the server therefore chooses IDs of this form:

    31 random bits | 16 bits of hash(user, random bits) | 16 bits of hash(the bits before)

The last part tells such an ID from one that a client or a member without the flag has chosen.
"""

from __future__ import annotations

import hashlib
import secrets


def new_lease_id(user: str) -> int:
    """Return a random positive ID for a lease that `user` grants."""
    return _lease_id(user, 1 + secrets.randbelow((1 << 31) - 1))


def granted_by_other(lease_id: int, user: str) -> bool:
    """Return whether `lease_id` comes from `new_lease_id` for another user."""
    random_bits = lease_id >> 32
    head = lease_id >> 16
    last_part = lease_id & 0xFFFF
    is_marked = last_part == _digest("", head)
    return is_marked and lease_id != _lease_id(user, random_bits)


def _lease_id(user: str, random_bits: int) -> int:
    head = random_bits << 16 | _digest(user, random_bits)
    return head << 16 | _digest("", head)


def _digest(text: str, number: int) -> int:
    return int.from_bytes(hashlib.blake2s(f"{number} {text}".encode(), digest_size=2).digest())

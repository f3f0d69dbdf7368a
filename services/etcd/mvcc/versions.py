"""The version history of a single key.

Most keys have one version, and their `Entry` is just that record. A key with several versions, or
with a tombstone, has a non-empty sequence of records, oldest first. A short sequence is a tuple,
because the garbage collector untracks tuples of bytes but would traverse a million lists on every
full collection. A long sequence is a list, so that appending to a hot key is cheap.
"""

from __future__ import annotations

from bisect import bisect_right

from services.etcd.mvcc.record import mod_revision
from services.etcd.mvcc.tombstone import Tombstone

Entry = bytes | tuple[bytes, ...] | list[bytes]

MAX_TUPLE_VERSIONS = 8
"""The most versions that are stored in a tuple rather than a list."""


def newest(entry: Entry) -> bytes | None:
    """Return the key's current record, or None if the key is deleted."""
    if isinstance(entry, bytes):
        return entry
    last = entry[-1]
    return None if isinstance(last, Tombstone) else last


def at_revision(entry: Entry, revision: int) -> bytes | None:
    """Return the key's record at `revision`, or None if the key did not exist then."""
    if isinstance(entry, bytes):
        return entry if mod_revision(entry) <= revision else None
    count = _count_until(entry, revision)
    if not count:
        return None
    found = entry[count - 1]
    return None if isinstance(found, Tombstone) else found


def _count_until(versions: tuple[bytes, ...] | list[bytes], revision: int) -> int:
    """Return the number of versions at or before `revision`, which is usually a recent one."""
    behind = mod_revision(versions[-1]) - revision
    if behind <= 0:
        return len(versions)
    # If the key was written once in each later revision, this guess is right.
    guess = max(len(versions) - behind, 0)
    if guess and mod_revision(versions[guess - 1]) > revision:
        return bisect_right(versions, revision, 0, guess, key=mod_revision)
    if mod_revision(versions[guess]) > revision:
        return guess
    return bisect_right(versions, revision, guess + 1, len(versions) - 1, key=mod_revision)


def extended(entry: Entry | None, record: bytes) -> Entry:
    """Return `entry` with `record` appended. `entry` may be modified, so do not reuse it."""
    if entry is None:
        return (record,) if isinstance(record, Tombstone) else record
    if isinstance(entry, bytes):
        return entry, record
    if isinstance(entry, list):
        entry.append(record)
        return entry
    return (*entry, record) if len(entry) < MAX_TUPLE_VERSIONS else [*entry, record]


def trimmed(entry: tuple[bytes, ...] | list[bytes], count: int) -> Entry | None:
    """Return `entry` without its oldest `count` versions, or None if no versions remain.

    `entry` may be modified, so do not reuse it.
    """
    remaining = len(entry) - count
    if remaining > MAX_TUPLE_VERSIONS and isinstance(entry, list):
        del entry[:count]
        return entry
    if remaining == 1 and not isinstance(entry[-1], Tombstone):
        return entry[-1]
    return tuple(entry[count:]) or None

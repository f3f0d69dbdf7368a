"""Entry sizes and size limits.

An entry's payload size is the length of its data. Its encoded size is the length of its protobuf
encoding (raft.proto), so limits have the same meaning as in other implementations.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from services.etcd.raft.model import NO_LIMIT, Entry

_FIRST_BATCH: Final = 64
"""The number of entries in the first batch that is measured. Each later batch is twice as big."""


def payload_size(entries: Sequence[Entry]) -> int:
    """Return the total length of the entries' data in bytes."""
    return sum(len(entry.data) for entry in entries)


def all_normal(entries: Sequence[Entry]) -> bool:
    """Return whether `entries` contains no configuration change."""
    return not any(entry.type for entry in entries)


def varint_size(value: int) -> int:
    """Return the length in bytes of an unsigned integer's varint encoding."""
    size = 1
    while value > 127:
        value >>= 7
        size += 1
    return size


def entry_size(entry: Entry) -> int:
    """Return the encoded size of an entry in bytes."""
    # Each field has a one-byte tag. The type and the data are omitted if they are 0 or empty.
    size = 2 + varint_size(entry.term) + varint_size(entry.index)
    if entry.type:
        size += 2
    if entry.data:
        length = len(entry.data)
        size += 1 + varint_size(length) + length
    return size


def entries_size(entries: Sequence[Entry]) -> int:
    """Return the total encoded size of `entries` in bytes."""
    return sum(entry_size(entry) for entry in entries)


def limit_size(entries: Sequence[Entry], limit: int) -> Sequence[Entry]:
    """Return the longest prefix that fits in `limit` encoded bytes, but at least one entry."""
    return limit_range(entries, 0, len(entries), limit)


def limit_range(entries: Sequence[Entry], start: int, stop: int, limit: int) -> Sequence[Entry]:
    """Apply `limit_size` to `entries[start:stop]`.

    The cost is proportional to the result, not to the range. This matters because a caller that
    reads a long log in batches requests the entire remainder each time.
    """
    if limit >= NO_LIMIT or stop - start < 2:
        return entries[start:stop]
    at = start
    step = _FIRST_BATCH
    while at < stop:
        part = entries[at : min(at + step, stop)]
        size = entries_size(part)
        if size > limit:
            at += _count_within(part, limit)
            return entries[start : max(at, start + 1)]
        limit -= size
        at += len(part)
        step *= 2
    return entries[start:stop]


def _count_within(entries: Sequence[Entry], limit: int) -> int:
    for count, entry in enumerate(entries):
        limit -= entry_size(entry)
        if limit < 0:
            return count
    return len(entries)

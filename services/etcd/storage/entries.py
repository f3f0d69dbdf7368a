"""The binary encoding of a block of raft entries, used in the WAL and between peers.

    first index u64 | term u64 | count u32 | mixed u8      term of the first entry
    if mixed: count times (term u64 | type u8)
    count times length u32
    the data of all entries

Integers are little-endian. A typical block is not mixed: it has only normal entries of one term.
Such a block has an overhead of four bytes per entry.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct, error, pack, unpack_from
from typing import Final

from services.etcd.raft.model import Entry, EntryType, normal_entries
from services.etcd.raft.sizes import all_normal

_HEADER: Final = Struct("<QQIB")
_KIND: Final = Struct("<QB")


def encode_entries(entries: Sequence[Entry]) -> bytes:
    """Encode one or more consecutive entries as a block."""
    first = entries[0]
    count = len(entries)
    mixed = entries[-1].term != first.term or not all_normal(entries)
    data = [entry.data for entry in entries]
    parts = [_HEADER.pack(first.index, first.term, count, mixed)]
    if mixed:
        parts += [_KIND.pack(entry.term, entry.type) for entry in entries]
    parts.append(pack(f"<{count}I", *[len(payload) for payload in data]))
    return b"".join(parts + data)


def decode_entries(block: bytes) -> list[Entry]:
    """Decode a block of entries. Raises ValueError if the block is malformed."""
    try:
        index, term, count, mixed = _HEADER.unpack_from(block)
        at = _HEADER.size
        kinds: list[tuple[int, int]] = []
        if mixed:
            end = at + count * _KIND.size
            kinds = list(_KIND.iter_unpack(block[at:end]))
            at = end
        lengths: tuple[int, ...] = unpack_from(f"<{count}I", block, at)
    except error as cause:
        raise ValueError(f"block of entries is truncated: {cause}") from None
    at += 4 * count
    size = at + sum(lengths)
    if size != len(block):
        raise ValueError(f"block of entries has {len(block)} bytes, not {size}")
    data: list[bytes] = []
    for length in lengths:
        data.append(block[at : at + length])
        at += length
    if not mixed:
        return normal_entries(term, index, data)
    if len(kinds) != count:
        raise ValueError("block of entries is truncated")
    return [
        Entry(kind[0], index + offset, EntryType(kind[1]), payload)
        for offset, (kind, payload) in enumerate(zip(kinds, data, strict=True))
    ]

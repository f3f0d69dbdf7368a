"""One version of one key as bytes: the protobuf encoding of mvccpb.KeyValue.

Fields: key 1, create_revision 2, mod_revision 3, version 4, value 5, lease 6; fields that are
0 or empty are left out, as protobuf's canonical encoding does, so that a record can be spliced
into an answer as it is and hashes like upstream etcd's. A deletion is a `Tombstone`, which has
the key and its own mod_revision only: what a watcher is told.

Keys are never empty. Revisions and versions are at least 1. Records are trusted: they were
made here, or came out of a dump whose checksum was right.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from services.etcd.mvcc.tombstone import Tombstone

LENGTHS: Final = tuple(
    bytes((n,)) if n < 128 else bytes((n & 127 | 128, n >> 7)) for n in range(1 << 11)
)
"""Varints of small numbers, ready made."""

_UINT64 = (1 << 64) - 1


class KeyValue(NamedTuple):
    """A record taken apart."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int


def varint(number: int) -> bytes:
    """Protobuf's varint of a signed or unsigned 64-bit number."""
    # Lengths and the revisions of a store's first years are worth a way of their own.
    if 0 <= number < 1 << 28:
        if number < 2048:
            return LENGTHS[number]
        if number >= 1 << 21:
            low = number & 127 | 128, number >> 7 & 127 | 128, number >> 14 & 127 | 128
            return bytes((*low, number >> 21))
        if number >= 1 << 14:
            return bytes((number & 127 | 128, number >> 7 & 127 | 128, number >> 14))
        return bytes((number & 127 | 128, number >> 7))
    number &= _UINT64
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    out.append(number)
    return bytes(out)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """The unsigned number at an offset, and the offset behind it."""
    byte = data[at]
    number = byte & 127
    shift = 7
    while byte > 127:
        at += 1
        byte = data[at]
        number |= (byte & 127) << shift
        shift += 7
    return number, at + 1


def first_version(key: bytes, revision: bytes, value: bytes, lease: int) -> bytes:
    """The record of a key that did not exist; `revision` is the varint of the transaction's."""
    size = len(key)
    return b"".join(
        (
            b"\n",
            LENGTHS[size] if size < 2048 else varint(size),
            key,
            b"\x10",
            revision,
            b"\x18",
            revision,
            b" \x01",
            _tail(value, lease),
        )
    )


def next_version(old: bytes, revision: bytes, value: bytes, lease: int) -> bytes:
    """The record that follows `old`: same key and creation, next version."""
    at = after_key(old) + 1
    while old[at] > 127:
        at += 1
    created = at + 1
    at += 2
    while old[at] > 127:
        at += 1
    at += 2
    count = old[at]
    counted = LENGTHS[count + 1] if count < 127 else varint(read_varint(old, at)[0] + 1)
    return b"".join((old[:created], b"\x18", revision, b" ", counted, _tail(value, lease)))


def tombstone(key: bytes, revision: bytes) -> Tombstone:
    """The record of the deletion of `key`; `revision` as a varint."""
    return Tombstone(b"".join((b"\n", varint(len(key)), key, b"\x18", revision)))


def _tail(value: bytes, lease: int) -> bytes:
    """The fields behind the version."""
    size = len(value)
    if lease:
        held = b"0" + varint(lease)
        return b"".join((b"*", varint(size), value, held)) if size else held
    if size:
        return b"".join((b"*", LENGTHS[size] if size < 2048 else varint(size), value))
    return b""


def after_key(record: bytes) -> int:
    """Offset of the field behind the key."""
    size = record[1]
    if size < 128:
        return size + 2
    size, at = read_varint(record, 1)
    return at + size


def key_of(record: bytes) -> bytes:
    """The record's key."""
    size = record[1]
    if size < 128:
        return record[2 : size + 2]
    size, at = read_varint(record, 1)
    return record[at : at + size]


def create_revision(record: bytes) -> int:
    """Main revision that created the key; not for tombstones."""
    return read_varint(record, after_key(record) + 1)[0]


def mod_revision(record: bytes) -> int:
    """Main revision of this version; for tombstones too."""
    at = after_key(record)
    if record[at] == 0x10:
        at += 1
        while record[at] > 127:
            at += 1
        at += 1
    return read_varint(record, at + 1)[0]


def _after_revisions(record: bytes) -> int:
    """Offset of the version's number in a live record."""
    at = after_key(record) + 1
    while record[at] > 127:
        at += 1
    at += 2
    while record[at] > 127:
        at += 1
    return at + 2


def version(record: bytes) -> int:
    """How many times the key was put since its creation; not for tombstones."""
    return read_varint(record, _after_revisions(record))[0]


def _value_bounds(record: bytes) -> tuple[int, int, int]:
    """Offsets of the value's field, of the value, and of what follows it."""
    _, field = read_varint(record, _after_revisions(record))
    if field == len(record) or record[field] != 0x2A:
        return field, field, field
    size, at = read_varint(record, field + 1)
    return field, at, at + size


def value(record: bytes) -> bytes:
    """The value; not for tombstones."""
    _, start, stop = _value_bounds(record)
    return record[start:stop]


def lease(record: bytes) -> int:
    """Id of the lease the key was put with, 0 for none; not for tombstones."""
    _, _, at = _value_bounds(record)
    if at == len(record):
        return 0
    number, _ = read_varint(record, at + 1)
    return number - (1 << 64) if number >> 63 else number


def without_value(record: bytes) -> bytes:
    """The record as an answer with keys only has it."""
    field, _, stop = _value_bounds(record)
    return record[:field] + record[stop:] if stop != field else record


def decode(record: bytes) -> KeyValue:
    """All fields, 0 or empty where absent."""
    if record[after_key(record)] != 0x10:
        return KeyValue(key_of(record), 0, mod_revision(record), 0, b"", 0)
    return KeyValue(
        key_of(record),
        create_revision(record),
        mod_revision(record),
        version(record),
        value(record),
        lease(record),
    )

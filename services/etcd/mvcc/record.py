"""Records: one version of one key, stored as the protobuf encoding of mvccpb.KeyValue.

The field numbers are key 1, create_revision 2, mod_revision 3, version 4, value 5 and lease 6. Zero
and empty fields are omitted, as in protobuf's canonical encoding. A record can therefore be copied
into a response unchanged, and has the same hash as in upstream etcd. A deletion is stored as a
`Tombstone`, which has only the key and mod_revision, exactly as in a DELETE watch event.

Each field starts with a one-byte tag, which the format strings below contain literally:

    key      0x0A (newline)    create_revision  0x10          mod_revision  0x18
    version  0x20 (space)      value            0x2A ("*")    lease         0x30 ("0")

The key and the value then have a varint length. The other fields are varints. Every byte of a
varint but the last is above 127.

Keys are never empty, and revisions and versions are at least 1. Records are not validated, because
they are either created by this module or loaded from a dump with a valid checksum.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from services.etcd.mvcc.tombstone import Tombstone

SMALL_VARINTS: Final = tuple(
    bytes((n,)) if n < 128 else bytes((n & 127 | 128, n >> 7)) for n in range(1 << 11)
)
"""Precomputed varint encodings of the integers below 2048."""

CONTINUED: Final = tuple(bytes((n | 128,)) for n in range(128))
"""The encodings of seven bits that more bits follow."""

_UINT64: Final = (1 << 64) - 1
_CREATE_REVISION_TAG: Final = 0x10
_VALUE_TAG: Final = 0x2A


class KeyValue(NamedTuple):
    """The decoded fields of a record."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int


def varint(number: int) -> bytes:
    """Encode a signed or unsigned 64-bit integer as a protobuf varint."""
    # Fast paths for up to four bytes, which covers lengths and years' worth of revisions.
    if 0 <= number < 2048:
        return SMALL_VARINTS[number]
    if 0 <= number < 1 << 28:
        return CONTINUED[number & 127] + varint(number >> 7)
    number &= _UINT64
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    out.append(number)
    return bytes(out)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Decode the unsigned varint at offset `at`. Return its value and the offset after it."""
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
    """Encode the first version of a key. `revision` is the varint-encoded main revision."""
    rest = _value_and_lease(value, lease)
    return b"\n%b%b\x10%b\x18%b \x01%b" % (varint(len(key)), key, revision, revision, rest)


def next_version(old: bytes, revision: bytes, value: bytes, lease: int) -> bytes:
    """Encode the version after `old`, with the same key and create_revision."""
    at = after_key(old) + 1
    while old[at] > 127:  # to the last byte of create_revision
        at += 1
    create_revision_end = at + 1
    at += 2  # past that byte and the next tag
    while old[at] > 127:  # to the last byte of mod_revision
        at += 1
    at += 2
    first_byte = old[at]  # of the version, which it equals if that is below 128
    version_varint = (
        SMALL_VARINTS[first_byte + 1] if first_byte < 127 else varint(read_varint(old, at)[0] + 1)
    )
    rest = _value_and_lease(value, lease)
    return b"%b\x18%b %b%b" % (old[:create_revision_end], revision, version_varint, rest)


def tombstone(key: bytes, revision: bytes) -> Tombstone:
    """Encode the deletion of `key`. `revision` is the varint-encoded main revision."""
    return Tombstone(b"\n%b%b\x18%b" % (varint(len(key)), key, revision))


def _value_and_lease(value: bytes, lease: int) -> bytes:
    """Encode the value and lease fields, which follow the version field."""
    size = len(value)
    if lease:
        lease_field = b"0" + varint(lease)
        return b"*%b%b%b" % (varint(size), value, lease_field) if size else lease_field
    if size:
        return b"*%b%b" % (varint(size), value)
    return b""


def after_key(record: bytes) -> int:
    """Return the offset of the field that follows the key."""
    size = record[1]
    if size < 128:
        return size + 2
    size, at = read_varint(record, 1)
    return at + size


def key_of(record: bytes) -> bytes:
    """Return the record's key."""
    size = record[1]
    if size < 128:
        return record[2 : size + 2]
    size, at = read_varint(record, 1)
    return record[at : at + size]


def create_revision(record: bytes) -> int:
    """Return the revision at which the key was created. Not valid for tombstones."""
    return read_varint(record, after_key(record) + 1)[0]


def mod_revision(record: bytes) -> int:
    """Return the revision at which this version or tombstone was written."""
    at = after_key(record)
    if record[at] == _CREATE_REVISION_TAG:  # skip that field, which a tombstone lacks
        at += 1
        while record[at] > 127:
            at += 1
        at += 1
    return read_varint(record, at + 1)[0]


def _after_revisions(record: bytes) -> int:
    """Return the offset of the version field's value. Not valid for tombstones."""
    at = after_key(record) + 1
    while record[at] > 127:  # to the last byte of create_revision
        at += 1
    at += 2  # past that byte and the next tag
    while record[at] > 127:  # to the last byte of mod_revision
        at += 1
    return at + 2


def version(record: bytes) -> int:
    """Return the number of puts since the key was created. Not valid for tombstones."""
    return read_varint(record, _after_revisions(record))[0]


def _value_bounds(record: bytes) -> tuple[int, int, int]:
    """Return the offsets of the value field's tag, of the value's start, and of its end."""
    _, tag_at = read_varint(record, _after_revisions(record))
    if tag_at == len(record) or record[tag_at] != _VALUE_TAG:
        return tag_at, tag_at, tag_at
    size, at = read_varint(record, tag_at + 1)
    return tag_at, at, at + size


def value(record: bytes) -> bytes:
    """Return the record's value. Not valid for tombstones."""
    _, start, stop = _value_bounds(record)
    return record[start:stop]


def lease(record: bytes) -> int:
    """Return the ID of the key's lease, or 0 if it has none. Not valid for tombstones."""
    _, _, at = _value_bounds(record)
    if at == len(record):
        return 0
    number, _ = read_varint(record, at + 1)
    return number - (1 << 64) if number >> 63 else number  # as a signed 64-bit integer


def without_value(record: bytes) -> bytes:
    """Return the record without its value, for a `keys_only` response."""
    tag_at, _, stop = _value_bounds(record)
    return record[:tag_at] + record[stop:] if stop != tag_at else record


def decode(record: bytes) -> KeyValue:
    """Decode all fields of a record. Absent fields are 0 or empty."""
    if record[after_key(record)] != _CREATE_REVISION_TAG:  # a tombstone
        return KeyValue(key_of(record), 0, mod_revision(record), 0, b"", 0)
    return KeyValue(
        key_of(record),
        create_revision(record),
        mod_revision(record),
        version(record),
        value(record),
        lease(record),
    )

"""Signature lists, the format of PK, KEK, db, dbx and the shim's MokList (UEFI 2.10, 32.4.1)."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import NamedTuple

_X509 = bytes.fromhex("a159c0a5e494a74a87b5ab155c2bf072")
_SHA256 = bytes.fromhex("2616c4c14c509240aca941f936934328")
_HEADER = struct.Struct("<16sIII")
"""The GUID of a list's kind, and the sizes of the list, of an extra header and of each entry."""
_OWNER_BYTES = 16
"""Each entry starts with the GUID of its owner."""
_TIME_BYTES = 16


class Database(NamedTuple):
    """The entries of a key database: DER certificates, and Authenticode digests of programs."""

    certificates: tuple[bytes, ...] = ()
    digests: tuple[bytes, ...] = ()


def encode(certificates: Iterable[bytes], owner: bytes) -> bytes:
    """Return a list for each DER certificate. `owner` is a GUID, in the firmware's byte order."""
    entries = (owner + certificate for certificate in certificates)
    return b"".join(
        _HEADER.pack(_X509, _HEADER.size + len(entry), 0, len(entry)) + entry for entry in entries
    )


def parse(data: bytes) -> Database:
    """Return the entries of consecutive lists, up to the first list that is damaged."""
    entries: dict[bytes, list[bytes]] = {_X509: [], _SHA256: []}
    offset = 0
    while offset + _HEADER.size <= len(data):
        kind, list_bytes, extra_header_bytes, entry_bytes = _HEADER.unpack_from(data, offset)
        if (
            list_bytes < _HEADER.size
            or offset + list_bytes > len(data)
            or entry_bytes <= _OWNER_BYTES
        ):
            break
        first_entry = offset + _HEADER.size + extra_header_bytes
        last_entry = offset + list_bytes - entry_bytes
        for start in range(first_entry, last_entry + 1, entry_bytes):
            entries.setdefault(kind, []).append(data[start + _OWNER_BYTES : start + entry_bytes])
        offset += list_bytes
    return Database(tuple(entries[_X509]), tuple(entries[_SHA256]))


def parse_signed(update: bytes) -> Database:
    """Return the entries of a signed update, such as the file `db.auth`."""
    # A timestamp and a signature precede the lists. The signature starts with its own length.
    signature_bytes = int.from_bytes(update[_TIME_BYTES : _TIME_BYTES + 4], "little")
    return parse(update[_TIME_BYTES + signature_bytes :])

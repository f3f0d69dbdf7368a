"""Reads the Authenticode signatures of a UEFI program, to foresee whether it will be started.

This prevents mistakes, and is no security check: only the firmware and the shim verify signatures.
"""

from __future__ import annotations

import hashlib
import struct
import warnings
from collections.abc import Iterator
from typing import BinaryIO, NamedTuple

from services.lib.certificates import der
from services.lib.secureboot.signature_lists import Database

_PE32 = 0x10B
_PE32_PLUS = 0x20B
_CERTIFICATE_ENTRY = 4
_ENTRY_HEADER_BYTES = 8
_MAX_TABLE_BYTES = 1 << 20
_CHUNK = 1 << 20


class Offsets(NamedTuple):
    """Where a PE file has the fields that its digest leaves out."""

    checksum: int
    directory: int
    table: int
    """The certificate table, which holds the signatures. It is 0 in an unsigned file."""
    table_size: int


def offsets(image: BinaryIO) -> Offsets:
    """Read the headers of a PE file. Raises ValueError."""
    try:
        (pe,) = struct.unpack("<I", _read(image, 0x3C, 4))
        (magic,) = struct.unpack("<H", _read(image, pe + 24, 2))
        marks = (_read(image, 0, 2), _read(image, pe, 4))
        if marks != (b"MZ", b"PE\0\0") or magic not in (_PE32, _PE32_PLUS):
            raise ValueError("not a PE file")
        directory = pe + 24 + (112 if magic == _PE32_PLUS else 96) + 8 * _CERTIFICATE_ENTRY
        return Offsets(pe + 24 + 64, directory, *struct.unpack("<II", _read(image, directory, 8)))
    except struct.error as error:
        raise ValueError("not a PE file: the headers are truncated") from error


def digest(image: BinaryIO) -> bytes:
    """Return the Authenticode SHA-256 digest, which no signature changes. Raises ValueError."""
    at = offsets(image)
    end = at.table or image.seek(0, 2)
    total = hashlib.sha256()
    for start, stop in ((0, at.checksum), (at.checksum + 4, at.directory), (at.directory + 8, end)):
        for position in range(start, stop, _CHUNK):
            total.update(_read(image, position, min(_CHUNK, stop - position)))
    total.update(bytes(-end % 8))
    return total.digest()


def signatures(image: BinaryIO) -> Iterator[bytes]:
    """Yield the PKCS#7 signatures of a program. A file that is no program has none."""
    try:
        at = offsets(image)
    except ValueError:
        return
    table = _read(image, at.table, min(at.table_size, _MAX_TABLE_BYTES)) if at.table else b""
    while (size := int.from_bytes(table[:4], "little")) > _ENTRY_HEADER_BYTES:
        yield table[_ENTRY_HEADER_BYTES:size]
        table = table[size + -size % 8 :]


def certificates(image: BinaryIO) -> tuple[bytes, ...]:
    """Return the DER certificates in a program's signatures: the signers and their issuers."""
    found = []
    for signature in signatures(image):
        _, content = der.split(der.split(signature)[0])  # after the type of the content
        fields = der.elements(der.split(der.split(content)[0])[0])
        bag = next((value for tag, value in fields if tag == 0xA0), b"")
        found += [der.encode(tag, value) for tag, value in der.elements(bag)]
    return tuple(found)


def is_listed(image: BinaryIO, database: Database) -> bool:
    """Return whether a database has the program's digest, its signer, or a CA of that signer."""
    own = certificates(image)
    if any(vouches(entry, each) for each in own for entry in database.certificates):
        return True
    try:
        return bool(database.digests) and digest(image) in database.digests
    except ValueError:
        return False


def vouches(entry: bytes, certificate: bytes) -> bool:
    """Return whether a database's `entry` is this certificate, or has issued it."""
    if entry == certificate:
        return True
    if der.certificate_fields(entry)[4:5] != der.certificate_fields(certificate)[2:3]:
        return False  # The subject of the one is not the issuer of the other.
    # Imported lazily: it takes longer to load than a status command takes to run.
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    try:
        with warnings.catch_warnings(action="ignore"):  # firmware has irregular certificates
            issuer, issued = map(x509.load_der_x509_certificate, (entry, certificate))
            issued.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _read(image: BinaryIO, at: int, size: int) -> bytes:
    image.seek(at)
    return image.read(size)

"""Reads the Authenticode signatures of a UEFI program, to foresee whether it will be started.

This prevents mistakes, and is no security check: only the firmware and the shim verify signatures.
"""

from __future__ import annotations

import hashlib
import os
import struct
import warnings
from collections.abc import Iterator
from typing import BinaryIO, NamedTuple

from services.lib.certificates import der
from services.lib.secureboot.signature_lists import Database

_PE32 = 0x10B
_PE32_PLUS = 0x20B
_PE_POINTER_AT = 0x3C
_COFF_HEADER_BYTES = 24
_CHECKSUM_AT = 64
_DIRECTORIES_AT = {_PE32: 96, _PE32_PLUS: 112}
"""Like `_CHECKSUM_AT`, these offsets count from the start of the optional header."""
_CHECKSUM_BYTES = 4
_DIRECTORY_BYTES = 8
_CERTIFICATE_ENTRY = 4
"""The index of the data directory that gives the offset and size of the certificate table."""
_ENTRY_HEADER_BYTES = 8
"""The header of a signature in that table. It starts with the size of both together."""
_MAX_TABLE_BYTES = 1 << 20
_CHUNK = 1 << 20
_CERTIFICATES_TAG = 0xA0
"""The DER tag of the field `certificates` in the SignedData of PKCS#7."""
_ISSUER = slice(2, 3)
_SUBJECT = slice(4, 5)
"""Fields of `der.certificate_fields`. They are slices, because a damaged certificate has fewer."""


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
        (pe,) = struct.unpack("<I", _read(image, _PE_POINTER_AT, 4))
        optional_header = pe + _COFF_HEADER_BYTES
        (magic,) = struct.unpack("<H", _read(image, optional_header, 2))
        marks = (_read(image, 0, 2), _read(image, pe, 4))
        if marks != (b"MZ", b"PE\0\0") or magic not in (_PE32, _PE32_PLUS):
            raise ValueError("not a PE file")
        directory = optional_header + _DIRECTORIES_AT[magic] + _DIRECTORY_BYTES * _CERTIFICATE_ENTRY
        table, table_size = struct.unpack("<II", _read(image, directory, _DIRECTORY_BYTES))
        return Offsets(optional_header + _CHECKSUM_AT, directory, table, table_size)
    except struct.error as error:
        raise ValueError("not a PE file: the headers are truncated") from error


def digest(image: BinaryIO) -> bytes:
    """Return the Authenticode SHA-256 digest, which no signature changes. Raises ValueError."""
    fields = offsets(image)
    end = fields.table or image.seek(0, os.SEEK_END)
    hashed = hashlib.sha256()
    covered = (
        (0, fields.checksum),
        (fields.checksum + _CHECKSUM_BYTES, fields.directory),
        (fields.directory + _DIRECTORY_BYTES, end),
    )
    for start, stop in covered:
        for position in range(start, stop, _CHUNK):
            hashed.update(_read(image, position, min(_CHUNK, stop - position)))
    hashed.update(bytes(-end % 8))  # A signer pads the file to a multiple of 8 bytes.
    return hashed.digest()


def signatures(image: BinaryIO) -> Iterator[bytes]:
    """Yield the PKCS#7 signatures of a program. A file that is no program has none."""
    try:
        fields = offsets(image)
    except ValueError:
        return
    table = (
        _read(image, fields.table, min(fields.table_size, _MAX_TABLE_BYTES))
        if fields.table
        else b""
    )
    while (size := int.from_bytes(table[:4], "little")) > _ENTRY_HEADER_BYTES:
        yield table[_ENTRY_HEADER_BYTES:size]
        padding = -size % 8
        table = table[size + padding :]


def certificates(image: BinaryIO) -> tuple[bytes, ...]:
    """Return the DER certificates in a program's signatures: the signers and their issuers."""
    found = []
    for signature in signatures(image):
        content_info, _ = der.split(signature)
        _, after_content_type = der.split(content_info)
        content, _ = der.split(after_content_type)
        signed_data, _ = der.split(content)
        fields = der.elements(signed_data)
        bag = next((value for tag, value in fields if tag == _CERTIFICATES_TAG), b"")
        found += [der.encode(tag, value) for tag, value in der.elements(bag)]
    return tuple(found)


def is_listed(image: BinaryIO, database: Database) -> bool:
    """Return whether a database has the program's digest, its signer, or a CA of that signer."""
    carried = certificates(image)
    if any(
        vouches(entry, certificate) for certificate in carried for entry in database.certificates
    ):
        return True
    try:
        return bool(database.digests) and digest(image) in database.digests
    except ValueError:
        return False


def vouches(entry: bytes, certificate: bytes) -> bool:
    """Return whether a database's `entry` is this certificate, or has issued it."""
    if entry == certificate:
        return True
    if der.certificate_fields(entry)[_SUBJECT] != der.certificate_fields(certificate)[_ISSUER]:
        return False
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

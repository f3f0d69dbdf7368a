"""Writer of the brand's Secure Boot certificate, in the forms that firmware and clouds take."""

from __future__ import annotations

import base64
import json
import struct
import textwrap
import zlib
from uuid import UUID

from services.lib.secureboot import boot_files
from tools.formats.errors import FormatError
from tools.formats.job import Job
from tools.image.boot import key_lists

_EC2_DICTIONARY = 0x6BB7D9F7
"""The Adler-32 of the zlib dictionary that version 0 of EC2's format names.

It only goes into the zlib header. The data is compressed without references to the dictionary.
"""
_EC2_VERSION = 0
_ZLIB_HEADER = 0x78F9
"""Deflate with the best compression. The checksum of a preset dictionary follows."""
_CASTAGNOLI = 0x82F63B78
"""The polynomial of CRC-32C, with its bits reversed."""


def write(job: Job) -> None:
    """Take the certificate and the key lists from the UKI, and write a file for each form."""
    with (job.image / "strake.efi").open("rb") as uki:
        files = boot_files.of(uki)
    if files is None:
        raise FormatError(f"the UKI has no section {boot_files.SECTION}")
    certificate = files.certificate
    forms = {
        "certificate.cer": certificate,
        "certificate.pem": pem(certificate).encode(),
        "certificate.esl": key_lists.own_list(certificate),
        "ec2.txt": ec2_variables(certificate),
        "azure.json": azure_profile(certificate).encode(),
    }
    for variable in key_lists.VENDORS:
        path = boot_files.key_list(boot_files.WITH_MICROSOFT, variable)
        forms[f"{variable}.auth"] = files.key_lists[path]
    for name, data in forms.items():
        job.target(name).write_bytes(data)


def pem(certificate: bytes) -> str:
    """Return a DER certificate in PEM."""
    body = textwrap.fill(base64.b64encode(certificate).decode(), 64)
    return f"-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n"


def azure_profile(certificate: bytes) -> str:
    """Return the `securityProfile` of a gallery image version that adds a certificate to `db`."""
    entry = {"type": "x509", "value": [base64.b64encode(certificate).decode()]}
    settings = {
        "signatureTemplateNames": ["MicrosoftUefiCertificateAuthorityTemplate"],
        "additionalSignatures": {"db": [entry]},
    }
    return json.dumps({"uefiSettings": settings}, indent=1) + "\n"


def ec2_variables(certificate: bytes) -> bytes:
    """Return the `--uefi-data` of an AMI that trusts only this certificate.

    It is the base64 of a magic string, a checksum, a version and a zlib stream. The stream holds
    the number of UEFI variables (PK, KEK and db), and then each variable: its name, value, vendor
    GUID, attributes, timestamp and digest. The name, value and digest each follow their length.
    """
    value = key_lists.own_list(certificate)
    empty_digest = bytes(32)
    store = struct.pack("<Q", len(key_lists.VENDORS))
    for name, vendor in key_lists.VENDORS.items():
        store += _sized(name.encode()) + _sized(value) + UUID(vendor).bytes_le
        store += struct.pack("<I", key_lists.ATTRIBUTES) + key_lists.TIME + _sized(empty_digest)
    zlib_header = struct.pack(">HI", _ZLIB_HEADER, _EC2_DICTIONARY)
    raw_deflate = zlib.compress(store, level=9, wbits=-zlib.MAX_WBITS)
    zlib_trailer = struct.pack(">I", zlib.adler32(store))
    body = struct.pack("<I", _EC2_VERSION) + zlib_header + raw_deflate + zlib_trailer
    return base64.b64encode(b"AMZNUEFI" + struct.pack("<I", _crc32c(body)) + body)


def _sized(data: bytes) -> bytes:
    return struct.pack("<Q", len(data)) + data


def _crc32c(data: bytes) -> int:
    value = 0xFFFFFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = (value >> 1) ^ (_CASTAGNOLI if value & 1 else 0)
    return value ^ 0xFFFFFFFF

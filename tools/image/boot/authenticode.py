"""Reproducible Authenticode signing of PE files for Secure Boot.

The signature has no signing time, and RSA with PKCS#1 v1.5 padding is deterministic. The signed
file therefore depends only on the input file, the key and the certificate.

Only the `Signer` callback that the caller passes in uses the private key. `openssl_signer` signs
with a key file; other signers can keep the key elsewhere.
"""

from __future__ import annotations

import hashlib
import io
import struct
from collections.abc import Callable
from pathlib import Path

from services.lib.certificates.der import certificate_fields
from services.lib.certificates.der import encode as _der
from services.lib.proc import run
from services.lib.secureboot import signed
from tools.image.errors import ImageError

Signer = Callable[[bytes], bytes]
"""A function that returns the RSA PKCS#1 v1.5 SHA-256 signature of its argument."""

_DATA = "1.2.840.113549.1.7.1"
_SIGNED_DATA = "1.2.840.113549.1.7.2"
_CONTENT_TYPE = "1.2.840.113549.1.9.3"
_MESSAGE_DIGEST = "1.2.840.113549.1.9.4"
_RSA = "1.2.840.113549.1.1.1"
_SHA256 = "2.16.840.1.101.3.4.2.1"
_INDIRECT_DATA = "1.3.6.1.4.1.311.2.1.4"
_PE_IMAGE_DATA = "1.3.6.1.4.1.311.2.1.15"

# DER tags. The last three are ASN.1's context tags [0] and [2].
_INTEGER = 0x02
_BITS = 0x03
_OCTETS = 0x04
_NULL = 0x05
_OID = 0x06
_SEQUENCE = 0x30
_SET = 0x31
_CONTEXT_0_PRIMITIVE = 0x80
_CONTEXT_0 = 0xA0
_CONTEXT_2 = 0xA2


def sign_pe(image: bytes, certificate: bytes, sign: Signer) -> bytes:
    """Return a signed copy of `image`. An existing signature is replaced.

    Args:
        image: an EFI executable in PE format.
        certificate: the signer's certificate, DER-encoded.

    Raises:
        ImageError: `image` is not a PE file, or the certificate cannot be parsed.
    """
    return countersign_pe(_without_signature(image), certificate, sign)


def countersign_pe(image: bytes, certificate: bytes, sign: Signer) -> bytes:
    """Like `sign_pe`, but the new signature follows the existing ones, which stay valid."""
    _without_signature(image)  # Only a check: it raises if the signatures are not at the end.
    image += bytes(-len(image) % 8)
    signature = _signed_data(pe_digest(image), certificate, sign)
    signature += bytes(-len(signature) % 8)
    # The header of a WIN_CERTIFICATE: its length, revision 2.0, and the type PKCS#7 SignedData.
    header = struct.pack("<IHH", 8 + len(signature), 0x0200, 0x0002)
    result = bytearray(image + header + signature)
    offsets = _offsets(image)
    # Point the PE header's directory entry at the table of signatures. An unsigned file has no
    # table yet (the offset is 0), so its table begins with the new signature.
    table = offsets.table or len(image)
    struct.pack_into("<II", result, offsets.directory, table, len(result) - table)
    struct.pack_into("<I", result, offsets.checksum, _checksum(result, offsets.checksum))
    return bytes(result)


def sign_detached(data: bytes, certificate: bytes, sign: Signer) -> bytes:
    """Return a PKCS#7 SignedData without content and attributes, as UEFI variables need it."""
    return _envelope(_der(_SEQUENCE, _oid(_DATA)), certificate, b"", sign(data))


def pe_digest(image: bytes) -> bytes:
    """Return the Authenticode SHA-256 digest, which excludes the checksum and the signature."""
    _offsets(image)  # Raises ImageError if this is not a PE file.
    return signed.digest(io.BytesIO(image))


def signature_of(image: bytes) -> bytes:
    """Return a PE file's first PKCS#7 signature, or b"" if it has none. Raises ImageError."""
    _offsets(image)  # Raises ImageError if this is not a PE file.
    return next(signed.signatures(io.BytesIO(image)), b"")


def openssl_signer(key: Path) -> Signer:
    """Return a signer that uses the private key in a PEM file."""
    return lambda data: run(["openssl", "dgst", "-sha256", "-sign", key], stdin=data).stdout


def read_certificate(path: Path) -> bytes:
    """Read a PEM certificate and return it DER-encoded."""
    return run(["openssl", "x509", "-in", path, "-outform", "DER"]).stdout


def public_key(certificate: bytes) -> bytes:
    """Return the public key of a DER certificate, PEM-encoded."""
    argv = ["openssl", "x509", "-inform", "DER", "-noout", "-pubkey"]
    return run(argv, stdin=certificate).stdout


def _offsets(image: bytes) -> signed.Offsets:
    try:
        return signed.offsets(io.BytesIO(image))
    except ValueError as error:
        raise ImageError(str(error)) from error


def _without_signature(image: bytes) -> bytes:
    offsets = _offsets(image)
    if not offsets.table:
        return image
    if offsets.table + offsets.table_size != len(image):
        raise ImageError("the PE file has data after its signature")
    unsigned = bytearray(image[: offsets.table])
    struct.pack_into("<II", unsigned, offsets.directory, 0, 0)
    return bytes(unsigned)


def _checksum(image: bytearray, at: int) -> int:
    """Return the PE checksum: the 16-bit one's complement sum plus the file length."""
    # The checksum field, at the offset `at`, counts as zero. The one's complement sum is the sum of
    # all 16-bit words modulo 0xFFFF, with 0xFFFF in place of 0. No loop over the words is needed:
    # 0x10000 is 1 modulo 0xFFFF, so the file read as one integer has the same remainder.
    number = int.from_bytes(image[:at] + bytes(4) + image[at + 4 :], "little")
    return (number % 0xFFFF or 0xFFFF) + len(image)


def _signed_data(digest: bytes, certificate: bytes, sign: Signer) -> bytes:
    """Return the Authenticode signature, a PKCS#7 ContentInfo, for a PE file with this digest."""
    algorithm = _der(_SEQUENCE, _oid(_SHA256), _der(_NULL))
    image_data = _der(
        _SEQUENCE,
        _oid(_PE_IMAGE_DATA),
        # SpcPeImageData with no flags and an empty file name, as other signers write it.
        _der(
            _SEQUENCE,
            _der(_BITS, b"\0"),
            _der(_CONTEXT_0, _der(_CONTEXT_2, _der(_CONTEXT_0_PRIMITIVE))),
        ),
    )
    content = image_data + _der(_SEQUENCE, algorithm, _der(_OCTETS, digest))
    attributes = b"".join(
        sorted(
            (
                _attribute(_CONTENT_TYPE, _oid(_INDIRECT_DATA)),
                _attribute(_MESSAGE_DIGEST, _der(_OCTETS, hashlib.sha256(content).digest())),
            )
        )
    )
    info = _der(_SEQUENCE, _oid(_INDIRECT_DATA), _der(_CONTEXT_0, _der(_SEQUENCE, content)))
    # PKCS#7 signs the attributes as a SET, but stores them under the tag [0].
    signature = sign(_der(_SET, attributes))
    envelope = _envelope(info, certificate, _der(_CONTEXT_0, attributes), signature)
    return _der(_SEQUENCE, _oid(_SIGNED_DATA), _der(_CONTEXT_0, envelope))


def _envelope(content_info: bytes, certificate: bytes, attributes: bytes, value: bytes) -> bytes:
    """Return the SignedData of one signer, whose RSA signature is `value`."""
    algorithm = _der(_SEQUENCE, _oid(_SHA256), _der(_NULL))
    try:
        serial, _, issuer, *_ = certificate_fields(certificate)
    except ValueError as error:
        raise ImageError("cannot parse the certificate") from error
    version = _der(_INTEGER, b"\1")
    signer = _der(
        _SEQUENCE,
        version,
        _der(_SEQUENCE, _der(_SEQUENCE, issuer), _der(_INTEGER, serial)),
        algorithm,
        attributes,
        _der(_SEQUENCE, _oid(_RSA), _der(_NULL)),
        _der(_OCTETS, value),
    )
    return _der(
        _SEQUENCE,
        version,
        _der(_SET, algorithm),
        content_info,
        _der(_CONTEXT_0, certificate),
        _der(_SET, signer),
    )


def _attribute(oid: str, value: bytes) -> bytes:
    return _der(_SEQUENCE, _oid(oid), _der(_SET, value))


def _oid(dotted: str) -> bytes:
    """Return the DER encoding of an object identifier, whose arcs are written in base 128."""
    first, second, *rest = (int(part) for part in dotted.split("."))
    out = bytearray([40 * first + second])
    for arc in rest:
        digits = [arc & 0x7F]
        while arc := arc >> 7:
            digits.append(0x80 | (arc & 0x7F))
        out += bytes(reversed(digits))
    return _der(_OID, bytes(out))

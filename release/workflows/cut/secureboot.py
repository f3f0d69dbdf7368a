"""Secure Boot signing for brands whose private key is not committed.

The build reports the data that needs a signature. The detached signatures are then committed to the
brand's directory. Anyone who builds that commit gets the published files, and only the cut needs
the key.
"""

import hashlib
import json
from collections.abc import Iterable
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import (
    Certificate,
    load_der_x509_certificate,
    load_pem_x509_certificate,
)

from release.errors import ReleaseError
from release.signing.keys import RsaSigner
from release.signing.keys.service.key import verifies
from tools.brand import Brand
from tools.image.boot import signatures


class WrongCertificateError(ReleaseError):
    """The brand's Secure Boot certificate is invalid or does not match the signing key."""


def unsigned_payloads(facts: Path) -> tuple[bytes, ...]:
    """Return the data that still needs a signature, according to the uki.json of a UKI build."""
    unsigned = json.loads(facts.read_text()).get("unsigned", {})
    return tuple(bytes.fromhex(payload) for payload in unsigned.values())


def load_certificate(path: Path) -> Certificate:
    """Load a certificate in PEM or DER, as the build does. Raises WrongCertificateError."""
    data = path.read_bytes()
    load = load_pem_x509_certificate if b"-----BEGIN " in data else load_der_x509_certificate
    try:
        return load(data)
    except ValueError as error:
        raise WrongCertificateError(
            f"{path} does not contain a certificate",
            "expected PEM or DER, as from openssl req -x509",
        ) from error


def sign(brand: Brand, payloads: tuple[bytes, ...], signer: RsaSigner) -> Path:
    """Sign each payload and add it to the brand's signature file. Return the path of that file.

    Raises:
        WrongCertificateError: the key does not match the certificate, so firmware would reject the
            signatures.
        WrongKeyError: the key cannot be used.
    """
    return _store(brand, ((data, hashlib.sha256(data).digest(), signer(data)) for data in payloads))


def sign_digests(brand: Brand, digests: Iterable[bytes], signer: RsaSigner) -> Path:
    """Like `sign`, for the SHA-256 digests of large files. A digest identifies its signature."""
    return _store(brand, ((digest, digest, signer.sign_sha256(digest)) for digest in digests))


def _store(brand: Brand, signed: Iterable[tuple[bytes, bytes, bytes]]) -> Path:
    """Verify and save signatures.

    Each item of `signed` is (the data that identifies the signature, the digest, the signature).
    """
    certificate = brand.keys.secure_boot_certificate
    loaded = load_certificate(certificate)
    public = loaded.public_key()
    der = loaded.public_bytes(Encoding.DER)
    stored = signatures.load(brand.directory)
    for data, digest, signature in signed:
        if not (isinstance(public, RSAPublicKey) and verifies(public, signature, digest)):
            raise WrongCertificateError(
                f"{brand.keys.key_uri} does not match the certificate {certificate}",
                "set a matching key and certificate in [keys] of brand.toml",
            )
        name = signatures.signature_id(data, der)
        others = {other: kept for other, kept in stored.items() if other != name}
        # The new entry goes first, so that its line in the JSON file ends in a comma. git can then
        # merge two such changes by keeping the lines of both.
        stored = {name: signature} | others
    path = brand.directory / signatures.SIGNATURES_FILE
    path.write_text(signatures.dump(stored))
    return path

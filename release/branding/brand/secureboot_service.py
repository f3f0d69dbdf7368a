"""Move a brand's Secure Boot key to a key service, which also signs the new certificate."""

import datetime
import hashlib
import itertools
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding

from release.branding.brand.secureboot import (
    CERTIFICATE,
    SecureBootKeyError,
    issue_certificate,
    with_own_key,
)
from release.signing.keys.service import KeyType, ServiceKey, ServiceUri, provide_key
from release.signing.keys.service.key import NoSuchKeyError
from release.source_tree import settings
from services.lib import files
from services.lib.certificates import der
from tools.brand import Brand

KEY_NAME = "secure-boot"
_BITS = 2048
_SEQUENCE = 0x30
_BIT_STRING = 0x03


@dataclass(frozen=True, slots=True)
class Move:
    """The outcome of `use_service_key`.

    `replaced` is the previous certificate, which machines may still have enrolled. It is None if
    the certificate has stayed, or belonged to a test key.
    """

    uri: str
    is_new_key: bool
    is_new_certificate: bool
    replaced: Path | None = None


def use_service_key(
    brand: Brand, uri: ServiceUri, now: datetime.datetime, *, create: bool, replace: bool
) -> Move:
    """Make a brand sign with the key at `uri`. This takes effect when brand.toml is rewritten.

    If the vendor has imported the brand's current key into the service, the certificate stays. Any
    other key gets a new certificate, which machines in the field have not enrolled. That needs
    `replace`, unless the brand has only a test key so far. With `create`, a missing key is created,
    but only if the certificate may change.

    Raises:
        SecureBootKeyError: the certificate would change without `replace`, or the key is too large.
        KeysError: the service does not provide an RSA key.
    """
    path = brand.directory / "brand.toml"
    old = brand.keys.secure_boot_certificate
    may_change = replace or brand.keys.test
    # This returns the edited text of brand.toml, which is not needed yet. If the file cannot be
    # edited automatically, the error then comes before a key is created.
    with_own_key(path, str(uri), CERTIFICATE)
    try:
        key, is_new = provide_key(uri, brand.directory, KeyType.RSA, create=create and may_change)
    except NoSuchKeyError as error:
        if not create:
            raise
        # The user has asked for a new key, but without `replace`. `provide_key` was therefore not
        # allowed to create one.
        raise _changes_certificate(brand) from error
    if key.public == certified_key(old.read_bytes(), old):
        if brand.keys.test:
            raise SecureBootKeyError(f"{key.uri} is the public test key", "choose another key")
        settings.rewrite(path, with_own_key(path, str(key.uri), old.relative_to(brand.directory)))
        return Move(str(key.uri), is_new_key=is_new, is_new_certificate=False)
    if not may_change:
        raise _changes_certificate(brand)
    certificate = _certificate(brand, key, now)
    new = _save_certificate(brand, certificate)
    settings.rewrite(path, with_own_key(path, str(key.uri), new))
    if brand.keys.test:
        for test_file in filter(None, (brand.keys.secure_boot_key, old)):
            test_file.unlink()
    replaced = None if brand.keys.test else old
    return Move(str(key.uri), is_new_key=is_new, is_new_certificate=True, replaced=replaced)


def _save_certificate(brand: Brand, certificate: bytes) -> Path:
    """Write a certificate under the first free name. Return its path within the brand."""
    numbered = (CERTIFICATE.with_stem(f"{CERTIFICATE.stem}-{n}") for n in itertools.count(2))
    names = itertools.chain([CERTIFICATE], numbered)
    new = next(name for name in names if not (brand.directory / name).exists())
    (brand.directory / new).parent.mkdir(exist_ok=True)
    files.write(brand.directory / new, certificate)
    return new


def _changes_certificate(brand: Brand) -> SecureBootKeyError:
    return SecureBootKeyError(
        f"{brand.name} has its own Secure Boot key; with another one, machines that enrolled only "
        "the old certificate cannot boot new releases, or unlock their disks",
        "import the current key into the service and pass its --uri; or pass --replace",
    )


def certified_key(data: bytes, certificate: Path) -> object:
    """Return the public key in the content of a certificate file. Raises SecureBootKeyError."""
    is_pem = b"-----BEGIN " in data
    try:
        load = x509.load_pem_x509_certificate if is_pem else x509.load_der_x509_certificate
        return load(data).public_key()
    except ValueError as error:
        raise SecureBootKeyError(f"{certificate} contains no certificate", "restore it") from error


def _certificate(brand: Brand, key: ServiceKey, now: datetime.datetime) -> bytes:
    """Return a self-signed certificate in PEM.

    pyca/cryptography signs only with keys in memory. So a throwaway key signs the certificate
    first, and the service's signature then replaces the throwaway signature.
    """
    assert isinstance(key.public, rsa.RSAPublicKey)
    if key.public.key_size != _BITS:
        raise SecureBootKeyError(
            f"{key.uri} has {key.public.key_size} bits",
            f"use RSA-{_BITS}, because much firmware and many TPMs accept no larger key",
        )
    draft = issue_certificate(brand.name, now, key.public, rsa.generate_private_key(65537, _BITS))
    content = draft.tbs_certificate_bytes
    # A certificate is a DER sequence of three elements: content, algorithm and signature.
    _, algorithm, _ = der.elements(der.split(draft.public_bytes(Encoding.DER))[0])
    no_unused_bits = b"\0"  # The first byte of a bit string.
    digest = hashlib.sha256(content).digest()
    signature = der.encode(_BIT_STRING, no_unused_bits, key.sign_sha256(digest))
    signed = der.encode(_SEQUENCE, content, der.encode(*algorithm), signature)
    return x509.load_der_x509_certificate(signed).public_bytes(Encoding.PEM)

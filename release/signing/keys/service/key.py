"""A key in a key service. Nothing that the service returns is used before it is verified."""

import enum
import hashlib
from typing import Protocol

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed, encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_der_public_key, load_pem_public_key

from release.signing.keys import pem_text
from release.signing.keys.errors import WrongKeyError
from release.signing.keys.service.uri import ServiceUri
from services.lib.text.controls import replace_unprintable

PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey

_P256_BYTES = 32
_MIN_RSA_BITS = 2048
_ACCESS_CHECK = hashlib.sha256(b"This signature only checks access to the key.").digest()


class KeyType(enum.Enum):
    """The types of keys, by Vault's names. Secure Boot needs RSA, and artifacts need P-256."""

    P256 = "ecdsa-p256"
    RSA = "rsa-2048"


class ServiceError(WrongKeyError):
    """A key service cannot be reached, refuses a request, or returns something unusable."""


class NoSuchKeyError(ServiceError):
    """The key service does not have the key."""


class Backend(Protocol):
    """One key in one service. Every method raises ServiceError."""

    def public_key(self) -> bytes:
        """Return the public key, in PEM or DER. Raises NoSuchKeyError if there is none."""

    def sign(self, digest: bytes, key_type: KeyType) -> bytes:
        """Sign a SHA-256 digest, with ECDSA or with RSA PKCS#1 v1.5, using that public key."""

    def create(self, key_type: KeyType) -> None:
        """Create the key."""

    def pinned(self) -> ServiceUri:
        """Return a URI that will always mean the key that `public_key` returned."""


class ServiceKey:
    """An ECDSA P-256 or RSA key in a key service.

    Raises:
        ServiceError: the public key cannot be fetched, or is of another type.
    """

    def __init__(self, backend: Backend, uri: ServiceUri) -> None:
        self._backend = backend
        self.public = _load(backend.public_key(), uri)
        self.type = KeyType.RSA if isinstance(self.public, rsa.RSAPublicKey) else KeyType.P256
        self.uri = backend.pinned()
        self._has_signed = False

    def sign_sha256(self, digest: bytes) -> bytes:
        """Sign a SHA-256 digest. Return a verified signature, which for ECDSA is in DER.

        Raises:
            ServiceError: the service did not sign, or its signature is not valid.
        """
        for signature in self._encodings(self._backend.sign(digest, self.type)):
            if verifies(self.public, signature, digest):
                self._has_signed = True
                return signature
        raise ServiceError(
            f"{self.uri} returned a signature that does not match its public key",
            "the service must sign the SHA-256 digest as it is, without hashing it again, "
            "and with PKCS#1 v1.5 if the key is RSA",
        )

    def check_access(self) -> None:
        """Sign a fixed text, since a caller that can read a key may not be allowed to use it.

        Raises:
            ServiceError: the key cannot sign here.
        """
        if not self._has_signed:
            self.sign_sha256(_ACCESS_CHECK)

    def require(self, key_type: KeyType) -> None:
        """Raise ServiceError unless the key is of this type."""
        if self.type is not key_type:
            names = {KeyType.RSA: "RSA", KeyType.P256: "ECDSA P-256"}
            raise ServiceError(
                f"{self.uri} is an {names[self.type]} key, but must be {names[key_type]}",
                "Secure Boot and kernel modules need RSA, and all other roles ECDSA P-256",
            )

    def _encodings(self, signature: bytes) -> list[bytes]:
        """Return the standard forms that a service's signature may stand for."""
        if isinstance(self.public, rsa.RSAPublicKey):
            # Some services drop leading zeros, which one signature in 256 has (RFC 8017, 8.2.1).
            return [signature.rjust((self.public.key_size + 7) // 8, b"\0")]
        if len(signature) != 2 * _P256_BYTES:
            return [signature]
        # Azure and PKCS#11 return the two numbers side by side. DER can have this length too.
        r, s = (int.from_bytes(half) for half in (signature[:_P256_BYTES], signature[_P256_BYTES:]))
        return [encode_dss_signature(r, s), signature]


def verifies(public: PublicKey, signature: bytes, digest: bytes) -> bool:
    """Return whether a signature of a SHA-256 digest is valid."""
    try:
        if isinstance(public, rsa.RSAPublicKey):
            public.verify(signature, digest, PKCS1v15(), Prehashed(SHA256()))
        else:
            public.verify(signature, digest, ec.ECDSA(Prehashed(SHA256())))
    except InvalidSignature:
        return False
    return True


def _load(data: bytes, uri: ServiceUri) -> PublicKey:
    hint = f"use ECDSA P-256, or RSA with at least {_MIN_RSA_BITS} bits"
    try:
        if b"-----BEGIN" in data:
            public = load_pem_public_key(pem_text.restore_lines(data))
        else:
            public = load_der_public_key(data)
    except (ValueError, UnsupportedAlgorithm) as error:
        raise ServiceError(f"{uri} has no readable public key", hint) from error
    if isinstance(public, ec.EllipticCurvePublicKey) and isinstance(public.curve, ec.SECP256R1):
        return public
    if isinstance(public, rsa.RSAPublicKey) and public.key_size >= _MIN_RSA_BITS:
        return public
    raise ServiceError(f"{uri} is an unsupported type of key", hint)


def one_line(text: object) -> str:
    """Return a service's message as one short line without control characters."""
    return " ".join(replace_unprintable(str(text)).split())[:300]

"""Signers that can also sign a precomputed SHA-256 digest.

The signers of securesystemslib take the whole payload and hash it themselves. A release artifact
has already been hashed by the time it is signed. Reading it again would be slow, and the file might
have changed since it was checked.
"""

import hashlib

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.hashes import SHA256
from pkcs11 import Mechanism, Token
from pkcs11.util.ec import encode_ecdsa_signature
from securesystemslib.signer import (
    CryptoSigner,
    HSMSigner,
    Key,
    SecretsHandler,
    Signature,
    Signer,
    SSlibKey,
)

from release.signing.keys.errors import WrongKeyError
from release.signing.keys.service import KeyType, ServiceKey

SCHEME = "ecdsa-sha2-nistp256"
"""The only signature scheme that supports signing a digest."""


class PemSigner(CryptoSigner):
    """A signer for a private key in memory."""

    def __init__(
        self,
        private: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey,
        public: SSlibKey | None = None,
    ) -> None:
        super().__init__(private, public)
        self._private = private

    def sign_sha256(self, digest: bytes) -> bytes:
        """Sign a SHA-256 digest and return the DER-encoded signature."""
        if not isinstance(self._private, ec.EllipticCurvePrivateKey):
            raise WrongKeyError(f"keys of scheme {self.public_key.scheme} cannot sign a digest")
        return self._private.sign(digest, ec.ECDSA(Prehashed(SHA256())))


class ServiceSigner(Signer):
    """A signer for a key in a key service, which is sent only digests."""

    def __init__(self, key: ServiceKey) -> None:
        self.key = key
        scheme = SCHEME if key.type is KeyType.P256 else "rsa-pkcs1v15-sha256"
        self._public = SSlibKey.from_crypto(key.public, scheme=scheme)

    @classmethod
    def from_priv_key_uri(
        cls, priv_key_uri: str, public_key: Key, secrets_handler: SecretsHandler | None = None
    ) -> Signer:
        """Refuse, because securesystemslib does not know these URIs."""
        raise ValueError("open this key with release.signing.keys.open_signer")

    @property
    def public_key(self) -> SSlibKey:
        """The public key."""
        return self._public

    def sign(self, payload: bytes) -> Signature:
        """Sign the SHA-256 digest of a payload."""
        signature = self.sign_sha256(hashlib.sha256(payload).digest())
        return Signature(self._public.keyid, signature.hex())

    def sign_sha256(self, digest: bytes) -> bytes:
        """Sign a SHA-256 digest and return the signature."""
        return self.key.sign_sha256(digest)


class TokenSigner(HSMSigner):
    """A signer for a private key on a PKCS#11 token."""

    @classmethod
    def find_token(cls, label: str | None) -> Token:
        """Return the token with the label, or the only token if `label` is None.

        Raises:
            ValueError: no token matches, or several do.
        """
        return cls._find_token(label)

    def sign_sha256(self, digest: bytes) -> bytes:
        """Sign a SHA-256 digest and return the DER-encoded signature."""
        pin = self.pin_handler(self.SECRETS_HANDLER_MSG)
        with self._find_token(self.token_label).open(user_pin=pin) as session:
            key = self._find_signing_key(session, self.hsm_keyid)
            return encode_ecdsa_signature(key.sign(digest, mechanism=Mechanism.ECDSA))

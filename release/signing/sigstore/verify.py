"""Verify bundles against the keys and the keyless identity that the TUF metadata lists."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from release.signing.sigstore.bundle import (
    STATEMENT_TYPE,
    Bundle,
    Envelope,
    MessageSignature,
    key_hint,
)
from release.signing.sigstore.errors import BadSignatureError, BundleError, UnknownSignerError
from release.signing.sigstore.keyless import Identity
from release.signing.sigstore.statement import Statement, parse_statement


@dataclass(frozen=True, slots=True)
class Verifier:
    """A verifier that trusts `keys`, indexed by hint, and optionally one keyless identity."""

    keys: Mapping[str, ec.EllipticCurvePublicKey]
    identity: Identity | None = None

    def check_file(self, bundle: Bundle, sha256: str, where: str) -> None:
        """Verify a message signature over the file that has this SHA-256.

        `where` is the file name to use in error messages.

        Raises:
            UnknownSignerError: the signer is not trusted.
            BadSignatureError: the signature is invalid or covers different content.
        """
        if not isinstance(bundle.content, MessageSignature):
            raise BadSignatureError(f"{where}: signs a statement, not a file")
        digest = bytes.fromhex(sha256)
        if bundle.content.sha256 != digest:
            raise BadSignatureError(f"{where}: is the signature of another file")
        if bundle.hint is None:
            self._identity(where).check(bundle, digest, where)
            return
        try:
            # ECDSA signs the file's digest, so the file itself is not needed.
            algorithm = ec.ECDSA(Prehashed(SHA256()))
            self._key(bundle.hint, where).verify(bundle.content.signature, digest, algorithm)
        except InvalidSignature as error:
            raise BadSignatureError(f"{where}: invalid signature") from error

    def check_statement(self, bundle: Bundle, where: str) -> Statement:
        """Verify a DSSE envelope and return the statement in it.

        Raises:
            UnknownSignerError: the signer is not trusted.
            BadSignatureError: the signature is invalid.
            BundleError: the payload is not an in-toto statement.
        """
        if not isinstance(bundle.content, Envelope):
            raise BadSignatureError(f"{where}: signs a file, not a statement")
        if bundle.hint is None:
            self._identity(where).check(bundle, None, where)
        else:
            try:
                key = self._key(bundle.hint, where)
                key.verify(bundle.content.signature, bundle.content.pae(), ec.ECDSA(SHA256()))
            except InvalidSignature as error:
                raise BadSignatureError(f"{where}: invalid signature") from error
        if bundle.content.payload_type != STATEMENT_TYPE:
            raise BundleError(f"{where}: holds {bundle.content.payload_type}, not a statement")
        return parse_statement(bundle.content.payload, where)

    def _key(self, hint: str, where: str) -> ec.EllipticCurvePublicKey:
        if hint not in self.keys:
            raise UnknownSignerError(
                f"{where}: signed with key {hint[:12]}…, which the metadata does not name",
                "check whether the key was rotated, or whether someone else signed the file",
            )
        return self.keys[hint]

    def _identity(self, where: str) -> Identity:
        if self.identity is None:
            raise UnknownSignerError(
                f"{where}: has a keyless signature, but the metadata lists no identity",
                "add [keyless] to the keyring",
            )
        return self.identity


def keys_by_hint(pems: Iterable[bytes]) -> dict[str, ec.EllipticCurvePublicKey]:
    """Parse PEM public keys and return them by their bundle hints.

    Raises:
        BundleError: one of the inputs is not an ECDSA public key.
    """
    keys = {}
    for pem in pems:
        try:
            key = load_pem_public_key(pem)
        except (ValueError, UnsupportedAlgorithm) as error:
            raise BundleError(f"not a public key in PEM: {error}") from error
        if not isinstance(key, ec.EllipticCurvePublicKey):
            raise BundleError("an artifact signing key must be ECDSA P-256")
        keys[key_hint(key)] = key
    return keys

"""Sign the files and statements of a release. `keyless` provides a signer that needs no key."""

from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_public_key
from securesystemslib.signer import Key, Signer

from release.manifest import Manifest
from release.signing.keys import sign_bytes, sign_sha256
from release.signing.sigstore.bundle import (
    STATEMENT_TYPE,
    SUFFIX,
    Envelope,
    MessageSignature,
    encode_bundle,
    key_hint,
    pae,
)
from release.signing.sigstore.errors import SigningError
from services.lib.trust.file_names import MANIFEST, is_file_name


class ArtifactSigner(Protocol):
    """A producer of Sigstore bundles."""

    def sign_digest(self, sha256: str) -> bytes:
        """Return a bundle with a message signature over the file that has this SHA-256."""

    def sign_statement(self, statement: bytes) -> bytes:
        """Return a bundle with a DSSE envelope around an in-toto statement."""


class KeySigner:
    """A signer that uses a key. Verifiers get the public key from the TUF metadata.

    Raises:
        SigningError: the key is not ECDSA P-256, the only type that all Sigstore clients support.
    """

    def __init__(self, signer: Signer) -> None:
        self._signer = signer
        self._hint = key_hint(p256_key(signer.public_key))

    def sign_digest(self, sha256: str) -> bytes:
        """Return a bundle with a message signature over the file that has this SHA-256."""
        digest = bytes.fromhex(sha256)
        signature = sign_sha256(self._signer, digest)
        return encode_bundle(MessageSignature(digest, signature), self._hint)

    def sign_statement(self, statement: bytes) -> bytes:
        """Return a bundle with a DSSE envelope around an in-toto statement."""
        signature = sign_bytes(self._signer, pae(STATEMENT_TYPE, statement))
        return encode_bundle(Envelope(statement, STATEMENT_TYPE, signature), self._hint)


def p256_key(key: Key) -> ec.EllipticCurvePublicKey:
    """Convert a securesystemslib key to a pyca/cryptography public key.

    Raises:
        SigningError: the key is not ECDSA P-256.
    """
    public = None
    if key.scheme == "ecdsa-sha2-nistp256":
        public = load_pem_public_key(key.keyval["public"].encode())
    if not isinstance(public, ec.EllipticCurvePublicKey):
        raise SigningError(
            f"artifacts cannot be signed with a key of scheme {key.scheme}",
            "use an ECDSA P-256 key, which all Sigstore clients support",
        )
    return public


def sign_release(
    manifest: Manifest, statements: Mapping[str, bytes], signer: ArtifactSigner, out: Path
) -> None:
    """Sign a release and write its bundles to the directory `out` as `<name>.sigstore.json`.

    Each artifact and the manifest get a message signature. Each in-toto statement in `statements`
    gets a DSSE envelope. The already verified digests in the manifest are signed, and no file is
    read again, so a file that was modified in the meantime gets no valid signature.

    Raises:
        SigningError: a statement's name is not a valid file name, or is the name of an artifact.
    """
    out.mkdir(parents=True, exist_ok=True)
    digests = {artifact.name: artifact.sha256 for artifact in manifest.artifacts}
    digests[MANIFEST] = manifest.digest
    for name, sha256 in digests.items():
        (out / f"{name}{SUFFIX}").write_bytes(signer.sign_digest(sha256))
    for name, statement in statements.items():
        if name in digests or not is_file_name(f"{name}{SUFFIX}"):
            raise SigningError(f"{name} is not a valid statement name")
        (out / f"{name}{SUFFIX}").write_bytes(signer.sign_statement(statement))

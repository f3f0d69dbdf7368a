"""Verify a cut's signatures as `verify` will: a sample before the build, and all after it."""

import hashlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from release.manifest import Manifest
from release.signing.keys import KeyDirectory
from release.signing.sigstore import (
    SUFFIX,
    ArtifactSigner,
    BadSignatureError,
    SigningError,
    UnknownSignerError,
    parse_bundle,
)
from release.signing.sigstore.trusted import release_signers
from services.lib.trust.file_names import MANIFEST

SAMPLE_DIGEST = hashlib.sha256(b"A test of the signer before a cut.").hexdigest()


def require_trusted_signer(keys: KeyDirectory, signer: ArtifactSigner) -> None:
    """Raise SigningError unless the signed metadata accepts a signature of `signer`.

    Only the CA knows which identity a token gives, so this makes a real signature.
    """
    signed = signer.sign_digest(SAMPLE_DIGEST)
    where = "a test signature"
    with _explained(keys):
        release_signers(keys).check_file(parse_bundle(signed, where), SAMPLE_DIGEST, where)


def verify_release(
    keys: KeyDirectory, manifest: Manifest, statements: Iterable[str], directory: Path
) -> None:
    """Raise SigningError unless `directory` has a valid bundle for each file and statement."""
    signers = release_signers(keys)
    digests = {artifact.name: artifact.sha256 for artifact in manifest.artifacts}
    digests[MANIFEST] = manifest.digest
    with _explained(keys):
        for name in (*digests, *statements):
            bundle = parse_bundle((directory / f"{name}{SUFFIX}").read_bytes(), name)
            if name in digests:
                signers.check_file(bundle, digests[name], name)
                continue
            subjects = signers.check_statement(bundle, name).subjects
            if not subjects.items() <= digests.items():
                raise SigningError(f"{name}: is about other files")


@contextmanager
def _explained(keys: KeyDirectory) -> Iterator[None]:
    try:
        yield
    except (BadSignatureError, UnknownSignerError) as error:
        remedy = "if you have changed the artifacts key"
        if keys.keyring.keyless:
            remedy = (
                "[keyless] in the keyring needs this job's issuer, its identity among "
                "`identities`, and a current trusted root; after a change"
            )
        raise SigningError(
            f"nobody would accept this release's signatures: {error.message}",
            f"nothing was published; {remedy}, have the targets metadata signed again",
            command="./strake keys rotate",
        ) from error

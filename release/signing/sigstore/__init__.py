"""Sign and verify release artifacts and in-toto attestations as Sigstore bundles.

The parts, from top to bottom:

    trusted    reads from the TUF metadata who may sign a release
    verify     verifies both kinds of bundle offline
    signers    signs with a key whose public key is listed in the TUF metadata
    keyless    signs with an OIDC identity that is listed in the TUF metadata
    bundle     the bundle format and DSSE envelopes
    statement  in-toto statements
    nodejs     interoperability tests with sigstore-js
    errors     the error types

`tests.harness.mocks.sigstore` is a local Sigstore instance for tests.

Other tools can verify the bundles too: `cosign verify-blob --key … --bundle …`, or `sigstore
verify` for keyless bundles.
"""

from release.signing.sigstore.bundle import SUFFIX, parse_bundle
from release.signing.sigstore.errors import (
    BadSignatureError,
    BundleError,
    SigningError,
    UnknownSignerError,
)
from release.signing.sigstore.keyless import Identity, find_token, keyless_signer
from release.signing.sigstore.signers import ArtifactSigner, KeySigner, sign_release
from release.signing.sigstore.statement import Statement, parse_statement
from release.signing.sigstore.verify import Verifier, keys_by_hint

__all__ = [
    "SUFFIX",
    "ArtifactSigner",
    "BadSignatureError",
    "BundleError",
    "Identity",
    "KeySigner",
    "SigningError",
    "Statement",
    "UnknownSignerError",
    "Verifier",
    "find_token",
    "keyless_signer",
    "keys_by_hint",
    "parse_bundle",
    "parse_statement",
    "sign_release",
]

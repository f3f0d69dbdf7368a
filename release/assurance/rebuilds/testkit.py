"""A fake rebuilder for tests."""

from collections.abc import Mapping
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from release.assurance.rebuilds import report, statement
from release.manifest import Manifest
from release.signing.keys.source import generate
from release.signing.sigstore import KeySigner
from release.signing.sigstore.signers import p256_key
from release.testkit import NOW


class Rebuilder:
    """A rebuilder with a newly generated key, which is stored at `path`."""

    def __init__(self, path: Path) -> None:
        self.signer = KeySigner(generate(path))
        key = p256_key(self.signer._signer.public_key)
        self.pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)

    def sign_report(self, manifest: Manifest, digests: Mapping[str, str] | None = None) -> bytes:
        """Sign a rebuild report with the given digests. The default is the published digests."""
        found = published_digests(manifest) if digests is None else dict(digests)
        return self.signer.sign_statement(
            statement(report(manifest, "c" * 40, "https://me", found, NOW))
        )


def published_digests(manifest: Manifest) -> dict[str, str]:
    """Return the digest of each artifact in the manifest, by name."""
    return {each.name: each.sha256 for each in manifest.artifacts}

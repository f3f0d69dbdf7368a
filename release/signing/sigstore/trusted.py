"""Who may sign a release, according to the signed targets metadata."""

from collections.abc import Callable
from pathlib import Path

from tuf.api.metadata import Targets

from release.signing.keys import KeyDirectory
from release.signing.keys.keyring import ARTIFACTS
from release.signing.sigstore.keyless import Identity
from release.signing.sigstore.verify import Verifier, keys_by_hint
from services.lib.trust import Session
from services.lib.trust.layout import key_usage


def release_signers(keys: KeyDirectory) -> Verifier:
    """Return a verifier for the signers of a key directory. Raises BundleError, KeysError."""
    keys.key_files()  # It compares each file with its signed digest.
    return _signers(keys.complete_targets().signed, lambda path: keys.path / path)


def published_signers(session: Session, scratch: Path) -> Verifier:
    """Return a verifier for a repository's signers. Raises StrakeError.

    The key files are downloaded into `scratch`, which must exist while the verifier is in use.
    """

    def download(path: str) -> Path:
        target = session.find(path)
        assert target is not None
        session.fetch(target, scratch / target.sha256)
        return scratch / target.sha256

    return _signers(session.targets, download)


def _signers(targets: Targets, locate: Callable[[str], Path]) -> Verifier:
    pems = []
    identity = None
    for path, file in targets.targets.items():
        fields = key_usage(file)
        if fields.get("usage") == ARTIFACTS:
            pems.append(locate(path).read_bytes())
        elif fields.get("usage") == "keyless":
            more = tuple(fields.get("more_identities", "").split())
            identity = Identity(fields["issuer"], fields["identity"], locate(path), more)
    return Verifier(keys_by_hint(pems), identity)

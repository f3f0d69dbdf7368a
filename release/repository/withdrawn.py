"""Read what a withdrawn release consists of, since machines may still run it.

No role delegates to the release's role any more, but the snapshot still has its version. That role
lists the signature of the manifest, and the manifest has the digests of the SBOMs. The snapshot's
entry does not prove who wrote the role. So either the role must be signed with the channel's
current keys, or the manifest's signature must be that of a trusted signer.
"""

import hashlib
import re
import tempfile
from dataclasses import dataclass
from pathlib import Path

from tuf.api.exceptions import RepositoryError as TufError
from tuf.api.metadata import Metadata, Targets

from release.manifest import Artifact, Manifest, parse_manifest
from release.repository.errors import DamagedError, RepositoryError
from release.repository.state import State
from release.signing.sigstore import SUFFIX, parse_bundle
from release.signing.sigstore.bundle import MessageSignature
from release.signing.sigstore.trusted import published_signers
from services.lib.release.version import Version
from services.lib.trust import LIMITS, Session
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import release_role, target_path

_DESCRIPTION = re.compile(
    r".+(\.manifest\.json(\.sigstore\.json)?|\.cdx\.json|-packages\.json|-kernel-inputs.*\.xz"
    r"|\.provenance\.sigstore\.json|-kernel\.(config|json))"
)
"""The names of the files that describe a release, and are kept after its withdrawal."""


@dataclass(frozen=True, slots=True)
class WithdrawnRelease:
    """The verified manifest of a release, and the channel whose folder has its files."""

    session: Session
    channel: str
    manifest: Manifest

    def read(self, artifact: Artifact) -> bytes:
        """Return a verified file. Raises RepositoryError, TrustError."""
        path = target_path(self.channel, self.manifest.version, artifact.name)
        return _read(self.session, path, artifact.sha256, artifact.size)

    def read_bundle(self, name: str) -> bytes:
        """Return a Sigstore bundle, whose signature the caller must check. Raises like `read`."""
        role = _role(self.session, release_role(self.channel, self.manifest.version))
        path = target_path(self.channel, self.manifest.version, name)
        if (file := role.signed.targets.get(path)) is None:
            raise _removed(path)
        return _read(self.session, path, file.hashes["sha256"], file.length)


def channels_of(state: State | None, version: Version) -> list[str]:
    """Return the channels that have withdrawn a version."""
    channels = filter(None, map(state.channel, state.channel_names())) if state else ()
    return [
        channel.name
        for channel in channels
        if any(gone.version == version for gone in channel.withdrawn)
    ]


def folders(state: State) -> frozenset[str]:
    """Return the folders of all withdrawn releases, relative to the repository."""
    channels = filter(None, map(state.channel, state.channel_names()))
    return frozenset(
        f"targets/{channel.name}/{gone.version}"
        for channel in channels
        for gone in channel.withdrawn
    )


def is_kept(path: str, withdrawn: frozenset[str]) -> bool:
    """Return whether a file is in one of the `folders`, and `audit` or `sources` needs it."""
    folder, _, name = path.rpartition("/")
    return folder in withdrawn and _DESCRIPTION.fullmatch(name) is not None


def find(session: Session, version: Version) -> WithdrawnRelease:
    """Return a withdrawn release from any channel that still has its files. Raises StrakeError."""
    failure = _removed(str(version))
    for channel in session.channel_names():
        if any(gone.version == version for gone in session.channel(channel).withdrawn):
            try:
                return WithdrawnRelease(session, channel, _manifest(session, channel, version))
            except RepositoryError as error:
                failure = error
    raise failure


def _manifest(session: Session, channel: str, version: Version) -> Manifest:
    role = _role(session, release_role(channel, version))
    path = target_path(channel, version, MANIFEST)
    if (signature := role.signed.targets.get(path + SUFFIX)) is None:
        raise _removed(path + SUFFIX)
    data = _read(session, signature.path, signature.hashes["sha256"], signature.length)
    bundle = parse_bundle(data, signature.path)
    if not isinstance(bundle.content, MessageSignature):
        raise DamagedError(f"{signature.path} is not the signature of a file")
    digest = bundle.content.sha256.hex()
    is_signed_by_channel = session.targets.get_verification_result(
        channel, role.signed_bytes, role.signatures
    )
    if not is_signed_by_channel:
        with tempfile.TemporaryDirectory() as scratch:
            published_signers(session, Path(scratch)).check_file(bundle, digest, signature.path)
    manifest = parse_manifest(_read(session, path, digest, LIMITS.targets_max_length), path)
    if manifest.version != version:
        raise DamagedError(f"{path} is the manifest of {manifest.version}")
    return manifest


def _role(session: Session, name: str) -> Metadata[Targets]:
    if (meta := session.snapshot.meta.get(f"{name}.json")) is None:
        raise _removed(f"the role {name}")
    path = f"metadata/{meta.version}.{name}.json"
    if (data := session.unsigned(path, LIMITS.targets_max_length)) is None:
        raise _removed(path)
    try:
        meta.verify_length_and_hashes(data)
        return Metadata[Targets].from_bytes(data)
    except TufError as error:
        raise DamagedError(f"{path}: {error}", "restore it") from error


def _read(session: Session, path: str, sha256: str, limit: int) -> bytes:
    folder, _, name = path.rpartition("/")
    if (data := session.unsigned(f"targets/{folder}/{sha256}.{name}", limit)) is None:
        raise _removed(path)
    if hashlib.sha256(data).hexdigest() != sha256:
        raise DamagedError(f"{path} is not the file that was signed", "restore it")
    return data


def _removed(what: str) -> RepositoryError:
    return RepositoryError(
        f"the release was withdrawn, and this repository no longer has {what}",
        "use a backup that has it; for an audit, you can also check out the release's tag",
    )

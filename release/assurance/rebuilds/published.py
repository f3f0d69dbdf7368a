"""Find the manifest and the source commit of a published release, in order to rebuild it.

The commit comes from the release's *provenance*, the signed statement of how it was built.
"""

from dataclasses import dataclass

from release.assurance.rebuilds.statement import commit_of
from release.contents.provenance import PREDICATE
from release.errors import ReleaseError
from release.manifest import Manifest, parse_manifest
from release.repository import Repository, withdrawn
from release.repository.documents import file_target, location
from release.signing.sigstore import SUFFIX, BundleError, Statement, Verifier, parse_bundle
from release.signing.sigstore.errors import BadSignatureError, UnknownSignerError
from services.lib.release.version import Version
from services.lib.trust import Session
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import Blob, release_role, target_path

PROVENANCE = f"provenance{SUFFIX}"


class NotPublishedError(ReleaseError):
    """No channel of the repository contains the version."""


@dataclass(frozen=True, slots=True)
class PublishedRelease:
    """The manifest and source commit of a release. `brand` is the name of its brand directory."""

    manifest: Manifest
    commit: str
    brand: str


def find(repository: Repository, version: Version, signers: Verifier) -> PublishedRelease:
    """Look up a published release and verify its provenance.

    Raises:
        NotPublishedError: no channel contains the version.
        SigningError: the provenance is not signed by `signers`, or has no source commit.
        RepositoryError: the repository is damaged.
    """
    state = repository.state()
    for name in state.channel_names() if state else ():
        channel = state.channel(name) if state else None
        offer = channel.offer(version) if channel else None
        if state is None or offer is None:
            continue
        where = location(file_target(name, version, offer.manifest))
        data = (repository.store.targets / where).read_bytes()
        manifest = parse_manifest(data, where)
        targets = state.roles[release_role(name, version)].signed.targets
        statement = _provenance(repository, name, version, targets, signers)
        return PublishedRelease(manifest, commit_of(statement), _brand(statement))
    if withdrawn.channels_of(state, version):
        raise _withdrawn(version)
    raise NotPublishedError(
        f"no channel contains {version}", "list the releases", command="./strake channels"
    )


def find_in_session(session: Session, version: Version, signers: Verifier) -> PublishedRelease:
    """Like `find`, for a repository that is read as a machine reads it. Also raises TrustError."""
    for name in session.channel_names():
        if session.channel(name).offer(version) is not None:
            return _read_release(session, name, version, signers)
    channels = map(session.channel, session.channel_names())
    if any(gone.version == version for channel in channels for gone in channel.withdrawn):
        raise _withdrawn(version)
    raise NotPublishedError(
        f"no channel contains {version}", "list the releases", command="./strake log"
    )


def _read_release(
    session: Session, channel: str, version: Version, signers: Verifier
) -> PublishedRelease:
    manifest_file = session.find(target_path(channel, version, MANIFEST))
    provenance_file = session.find(target_path(channel, version, PROVENANCE))
    if manifest_file and provenance_file:
        bundle = parse_bundle(session.read(provenance_file), provenance_file.path)
        statement = signers.check_statement(bundle, provenance_file.path)
        if statement.predicate_type == PREDICATE:
            manifest = parse_manifest(session.read(manifest_file), manifest_file.path)
            return PublishedRelease(manifest, commit_of(statement), _brand(statement))
    raise BundleError(f"{version} was published without provenance")


def find_withdrawn(session: Session, version: Version, signers: Verifier) -> PublishedRelease:
    """Like `find_in_session`, for a release that no channel offers any more."""
    release = withdrawn.find(session, version)
    bundle = parse_bundle(release.read_bundle(PROVENANCE), PROVENANCE)
    try:
        statement = signers.check_statement(bundle, PROVENANCE)
    except (BadSignatureError, UnknownSignerError) as error:
        error.hint = (
            "a withdrawn release is not signed again; if you have replaced its signer, "
            "pass --keys with the key directory of the release's tag"
        )
        raise
    if statement.subjects != {file.name: file.sha256 for file in release.manifest.artifacts}:
        raise BundleError(f"the provenance of {version} is about other files")
    return PublishedRelease(release.manifest, commit_of(statement), _brand(statement))


def _withdrawn(version: Version) -> NotPublishedError:
    return NotPublishedError(
        f"{version} was withdrawn, so machines no longer install it and rebuilds do not count",
        "choose a current release",
        command="./strake channels",
    )


def _provenance(
    repository: Repository, channel: str, version: Version, targets: object, signers: Verifier
) -> Statement:
    assert isinstance(targets, dict)
    for path, file in targets.items():
        if path.rpartition("/")[2] == PROVENANCE:
            blob = Blob(PROVENANCE, file.hashes["sha256"], file.length)
            place = repository.store.targets / location(file_target(channel, version, blob))
            statement = signers.check_statement(parse_bundle(place.read_bytes(), path), path)
            if statement.predicate_type == PREDICATE:
                return statement
    raise BundleError(f"{version} was published without provenance")


def _brand(statement: Statement) -> str:
    try:
        assert isinstance(statement.predicate, dict)
        return str(statement.predicate["buildDefinition"]["externalParameters"]["brand"])
    except (KeyError, TypeError) as error:
        raise BundleError(f"the provenance does not specify a brand: {error!r}") from error

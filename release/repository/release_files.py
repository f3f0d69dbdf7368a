"""The files of a release: those to publish, the published ones, and the deltas between them.

An `Offer` is a channel's signed entry for a release. It names the root slot and the UKI of each
flavor and architecture. A `Payload` has the paths of one such pair, and a delta is made from two.
"""

import datetime
import tempfile
from collections.abc import Collection, Mapping
from pathlib import Path

from tuf.api.metadata import TargetFile

from release.errors import ManifestError
from release.manifest import Kind, Manifest, Release
from release.repository.bucket.contents import Progress, is_intact, local_file, sha256_of
from release.repository.deltas import DeltaGenerator, Payload, delta_sources, generate_deltas
from release.repository.documents import (
    delta_target,
    file_target,
    location,
)
from release.repository.edit import Edit
from release.repository.errors import (
    DamagedError,
)
from release.repository.repository import Repository
from release.repository.state import State
from release.repository.store import Store
from release.repository.transaction import Copy, Transaction
from services.lib.release.flavors import LEAN
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST, is_file_name
from services.lib.trust.layout import (
    Blob,
    FlavorFiles,
    Offer,
    release_role,
    target_path,
)


def published_file(store: Store, channel: str, version: Version, blob: Blob) -> Path:
    """Return a local path of a published file, after comparing it with its signed digest.

    Raises:
        DamagedError: the file is missing or differs.
    """
    return local_file(verified_file(store, channel, version, blob, lambda _: None))


def verified_file(
    store: Store, channel: str, version: Version, blob: Blob, progress: Progress
) -> Path:
    """Return the path of a published file, which may be in a bucket, after checking its digest.

    Raises:
        DamagedError: the file is missing or differs.
    """
    path = store.targets / location(file_target(channel, version, blob))
    if not is_intact(path, blob.sha256, blob.size, progress):
        raise DamagedError(f"{path} does not match the signed metadata of {channel}", "restore it")
    return path


def release_sources(release: Release, manifest: Manifest) -> dict[str, tuple[Path, str, int]]:
    """Map the name of each release file except the manifest to its path, SHA-256 and size.

    The files are the manifest's artifacts, and the *statements*: signatures and attestations, which
    are in the folder `release.statements` and are not listed in the manifest.

    Raises:
        ManifestError: an artifact is missing, the release's directory has a file that is neither,
            or a statement has a name that cannot be published.
    """
    found = {}
    for artifact in manifest.artifacts:
        path = release.directory / artifact.name
        if not path.is_file():
            raise ManifestError(f"{path} is missing", "the manifest lists it")
        found[artifact.name] = (path, artifact.sha256, artifact.size)
    _refuse_unlisted_files(release, found)
    for path in sorted(release.statements.iterdir()) if release.statements else ():
        if path.name in found or path.name == MANIFEST or not is_file_name(path.name):
            raise ManifestError(f"{path}: a statement cannot have this name")
        found[path.name] = (path, sha256_of(path), path.stat().st_size)
    return found


def _refuse_unlisted_files(release: Release, listed: Collection[str]) -> None:
    extra = {path.name for path in release.directory.iterdir()} - {*listed, MANIFEST}
    if release.statements and release.statements.parent == release.directory:
        extra.discard(release.statements.name)
    if extra:
        raise ManifestError(f"{release.directory / min(extra)} is not in the manifest")


def offer_of(manifest: Manifest, now: datetime.datetime) -> Offer:
    """Return the offer of a release, before the rules have set its percentage and barrier.

    A *variant* is a flavor or an architecture. The offer's own `slot` and `uki` are those of the
    manifest's first variant. Every variant but the lean flavor is also listed: under `flavors`
    if it is for x86-64, and otherwise under `architectures`.
    """
    all_files = [
        FlavorFiles(
            variant.flavor,
            _blob(manifest, variant.kind(Kind.SLOT)),
            _blob(manifest, variant.kind(Kind.UKI)),
            variant.architecture,
        )
        for variant in manifest.variants
    ]
    others = [files for files in all_files if files.flavor != LEAN]
    return Offer(
        version=manifest.version,
        manifest=Blob(MANIFEST, manifest.digest, len(manifest.encode())),
        slot=all_files[0].slot,
        uki=all_files[0].uki,
        since=now.replace(microsecond=0),
        flavors=tuple(files for files in others if files.variant.is_x86),
        architectures=tuple(files for files in others if not files.variant.is_x86),
    )


def _blob(manifest: Manifest, kind: str) -> Blob:
    artifact = manifest.by_kind(kind)
    return Blob(artifact.name, artifact.sha256, artifact.size)


def published_payload(
    repository: Repository,
    state: State,
    channel: str,
    version: Version,
    like: Offer,
    files: FlavorFiles,
) -> Payload:
    """Return the paths of the published root slot and UKI of one variant of the release `version`.

    `version` may be withdrawn. It then has no offer that names its files, but its role still lists
    them. So the names are taken from another release: `like` is the offer of that release, and
    `files` the wanted variant in it. For example, strake_402.0.0.root becomes strake_401.0.0.root.

    If the role lists no such file, the returned path does not exist, and no delta is made from it.
    """
    listed = state.roles[release_role(channel, version)].signed.targets
    paths = []
    for blob in (files.slot, files.uki):
        name = blob.name.replace(str(like.version), str(version))
        file = listed.get(target_path(channel, version, name))
        paths.append(repository.store.targets / (location(file) if file else name))
    return Payload(version, paths[0], paths[1])


def add_deltas(
    repository: Repository,
    edit: Edit,
    transaction: Transaction,
    channel: str,
    offer: Offer,
    new: Mapping[str, Payload],
    delta_generator: DeltaGenerator | None,
    ready: Collection[tuple[Version, str]] = (),
) -> list[TargetFile]:
    """Generate the deltas that a channel's machines need, and copy them into `targets/`.

    `new` has the release's files by the name of their variant, which is a flavor or an
    architecture. `ready` has the source version and the variant of each delta that already exists,
    as in a promotion. Those are not generated again. Without a `delta_generator`, none is.

    Return the TUF target entries of the new deltas.
    """
    if delta_generator is None:
        return []
    versions = delta_sources(edit.state.channel(channel), offer.version, offer.barrier)
    targets = []
    for files in offer.all_files:
        variant = files.variant.name
        olds = [
            published_payload(repository, edit.state, channel, version, offer, files)
            for version in versions
            if (version, variant) not in ready
        ]
        with tempfile.TemporaryDirectory() as scratch:
            for made in generate_deltas(delta_generator, olds, new[variant], Path(scratch)):
                content = made.sha256, made.size
                file = delta_target(
                    channel, offer.version, made.old, made.root_hash, content, variant
                )
                transaction.copy([Copy(made.path, location(file), *content)])
                targets.append(file)
    return targets


def content_of(file: TargetFile) -> tuple[str, int]:
    """Return the SHA-256 and the size of a target."""
    return file.hashes["sha256"], file.length

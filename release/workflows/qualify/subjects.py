"""Find, download or build the *subject* of a qualification: the release files that its checks test.

`runs` uses this module to lay out the files, and to describe them in `subject.json`. Each check
reads that file through `tests.harness.under_test`. The *destination* is the channel for which the
subject is being qualified, such as stable.
"""

import hashlib
import json
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from release.assurance.rebuilds import commit_of
from release.assurance.rebuilds.published import PROVENANCE
from release.branding.product import settings as product_settings
from release.contents.artifacts import BRANDS, artifact_set
from release.manifest import Manifest, parse_manifest
from release.repository.channel_log import listed_target
from release.rules.checks import upgraded_from
from release.signing.sigstore import parse_bundle, parse_statement
from release.signing.sigstore.bundle import Envelope
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from release.workflows.cut.stage import Stage, collect
from release.workflows.qualify.errors import QualifyError
from services.lib import files
from services.lib.release.version import Version
from services.lib.trust import Session
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import previous_channel, target_path
from tools.brand import Brand


@dataclass(frozen=True, slots=True)
class Published:
    """A release in a channel, read through verified metadata. Methods raise TrustError."""

    session: Session
    channel: str
    manifest: Manifest

    def fetch(self, directory: Path, log: Callable[[str], None]) -> Path:
        """Copy the manifest and the artifacts, verified, unless the directory has them already.

        They are copies even of a local repository, so that no check can alter a published file.
        """
        size = sum(artifact.size for artifact in self.manifest.artifacts) / 1e6
        log(f"fetch and verify {self.manifest.version} from {self.channel}, {size:,.0f} MB")
        for artifact in self.manifest.artifacts:
            target = listed_target(self.session, self.channel, self.manifest.version, artifact.name)
            if target.sha256 != artifact.sha256:
                problem = f"{target.path} differs from its entry in the manifest"
                raise QualifyError(problem, "check the repository", command="./strake verify")
            self.session.fetch(target, directory / artifact.name)
        files.write(directory / MANIFEST, self.manifest.encode())
        return directory

    def commit(self) -> str:
        """Return the commit in the release's provenance. Raises GitError if there is none."""
        target = self.session.find(target_path(self.channel, self.manifest.version, PROVENANCE))
        content = parse_bundle(self.session.read(target), PROVENANCE).content if target else None
        if not isinstance(content, Envelope):
            raise GitError(f"{self.manifest.version} has no provenance that names its commit")
        return commit_of(parse_statement(content.payload, PROVENANCE))


def find(session: Session, version: Version) -> Published:
    """Return a release from the last channel that has it. Raises QualifyError, TrustError."""
    for name in reversed(session.channel_names()):
        if session.channel(name).offer(version):
            return _published(session, name, version)
    raise QualifyError(
        f"no channel contains {version}", "list the releases", command="./strake channels"
    )


def newest_before(session: Session, destination: str) -> Published | None:
    """Return the newest release of the channel that precedes `destination`, if it has one."""
    name = previous_channel(destination)
    current = session.channel(name).current if name in session.channel_names() else None
    return find(session, current.version) if current else None


def previous(session: Session, destination: str, version: Version) -> Published | None:
    """Return the release from which the destination's machines would update to `version`."""
    channel = session.channel(destination) if destination in session.channel_names() else None
    offer = upgraded_from(channel, version)
    return _published(session, destination, offer.version) if offer else None


def describe(
    directory: Path,
    release: Path,
    manifest: Manifest,
    channel: str,
    *,
    before: Path | None = None,
    repository: str = "",
    root: bytes = b"",
) -> dict[str, str]:
    """Write `subject.json` into `directory`. Return its fields, with "" for each null.

    `release` and `before` are the directories with the files of the subject and of the previous
    release. `root` is the TUF root metadata that verifies `repository`.
    """
    directory.mkdir(parents=True, exist_ok=True)
    if root:
        files.write(directory / "root.json", root)
    fields = {
        "release": str(release),
        "previous": str(before or ""),
        "repository": repository,
        "root": str(directory / "root.json") if root else "",
        "channel": channel,
        "brand": str(manifest.fields.get("brand", "")),
        "version": str(manifest.version),
    }
    text = json.dumps({key: value or None for key, value in fields.items()}, indent=2)
    files.write(directory / "subject.json", f"{text}\n".encode())
    return fields


def stage_work_tree(
    root: Path, brand: Brand, directory: Path, build: Callable[[tuple[str, ...]], object]
) -> Manifest:
    """Build a brand from the work tree, and lay it out like a release that nobody has signed."""
    version = versions.load(root).version
    built = artifact_set(root, brand, version)
    build(built.targets)
    directory.mkdir(parents=True, exist_ok=True)
    specs = tuple(spec for spec in built.specs if spec not in built.packages)
    artifacts = collect(specs, root, Stage(directory, directory))
    manifest = Manifest(version, artifacts, {"brand": brand.id, "name": brand.name})
    files.write(directory / MANIFEST, manifest.encode())
    return manifest


def work_tree_digest(tree: WorkTree) -> str:
    """Return a digest that changes with any file of the work tree. Raises GitError."""
    digest = hashlib.sha256(tree.tree_id().encode())
    for name in tree.uncommitted():
        path = tree.root / name
        content = f"{files.sha256(path)} {os.access(path, os.X_OK)}" if path.is_file() else ""
        link = os.readlink(path) if path.is_symlink() else ""
        digest.update(os.fsencode(f"\0{name}\0{content}\0{link}"))
    return digest.hexdigest()


@contextmanager
def checkout(
    tree: WorkTree, commit: Callable[[], str], brand: str, directory: Path
) -> Iterator[Callable[[], Path]]:
    """Yield a function that checks out a release's source on first use. It raises GitError.

    A product is a brand in a git repository of its own, which pins a commit of Strake as its base.
    For a product's release, that commit of Strake is checked out.
    """

    @cache
    def source() -> Path:
        shutil.rmtree(directory, ignore_errors=True)
        directory.parent.mkdir(parents=True, exist_ok=True)
        clone = tree.clone(commit(), directory)
        if (directory / BRANDS / brand / product_settings.FILE).exists():
            clone.check_out(product_settings.load(directory / BRANDS / brand).base.commit)
        return directory

    try:
        yield source
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _published(session: Session, channel: str, version: Version) -> Published:
    target = listed_target(session, channel, version, MANIFEST)
    return Published(session, channel, parse_manifest(session.read(target), target.path))

"""The checks that a release must pass before it is signed. `CHECKS` lists them.

Each check inspects the staged files, which are the files that users will download, and reports
every error that it finds. A check applies to every channel, including a new one, except for those
in its `exempt`. For example, a cut into alpha skips `boot`, which then runs when the release is
promoted to beta. By that time, the build's other outputs are gone, so a check with an exemption may
read only the files of the release.

Checks find a file by its *kind* in the manifest. `image-facts` and `uki-facts` are the JSON files
in which the build describes the disk image and the unified kernel image (UKI). The *root slot*
is the partition image with the root file system. A *TUF root* is unrelated to it: it is the
metadata that lists the keys which may sign releases.
"""

import hashlib
import json
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Generic, TypeVar
from uuid import UUID

from tuf.api.exceptions import RepositoryError
from tuf.api.metadata import Metadata, Root

from release.branding.brand.names import allow_internal_names
from release.branding.brand.traces import find_traces
from release.errors import ManifestError
from release.manifest import Artifact, Kind, Manifest
from release.workflows.cut import architectures, modules
from services.lib.disk import verity
from services.lib.files import link_or_copy
from services.lib.release import variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from tools.brand import DEFAULT_BRAND, Brand, removed_packages
from tools.brand.image_files import PINNED_ROOT

BootTest = Callable[[Path], tuple[str, ...]]
"""Boots the disk image in a directory and returns the problems found."""


@dataclass(frozen=True, kw_only=True)
class ReleaseFiles:
    """The files of a release, staged or published.

    Attributes:
        directory: contains the artifacts. Checks put temporary files beside it.
        variant: the flavor and architecture to check. `artifact("disk")` is this variant's disk.
    """

    directory: Path
    manifest: Manifest
    boot_test: BootTest
    variant: Variant = variants.LEAN
    _json_cache: dict[str, Any] = field(default_factory=dict, init=False, repr=False, compare=False)

    def artifact(self, kind: str) -> Artifact:
        """Return the variant's only artifact of the given kind."""
        return self.manifest.by_kind(self.variant.kind(kind))

    def path(self, kind: str) -> Path:
        """Return the path of the variant's only artifact of the given kind."""
        return self.directory / self.artifact(kind).name

    def read_json(self, kind: str) -> Any:
        """Parse a JSON artifact. The result is cached, because several checks read the SBOMs."""
        if kind not in self._json_cache:
            self._json_cache[kind] = json.loads(self.path(kind).read_text("utf-8"))
        return self._json_cache[kind]

    def has_test_key(self) -> bool:
        """Return whether a publicly known key has signed the UKI for Secure Boot."""
        return bool(self.read_json("uki-facts")["test_key"])


@dataclass(frozen=True, kw_only=True)
class Candidate(ReleaseFiles):
    """A staged release that is not signed yet.

    Attributes:
        source_tree: the top directory of the source that the release is built from.
        rootfs_tar: the tar archive of the variant's root file system.
        tuf_roots: the TUF root metadata from the key ceremony.
        log: prints a notice that is not an error.
        archives: the tar archives of system extensions that have one, by artifact name.
    """

    source_tree: Path
    brand: Brand
    version: Version
    channel: str
    rootfs_tar: Path
    tuf_roots: Sequence[Metadata[Root]]
    log: Callable[[str], None]
    archives: Mapping[str, Path] = field(default_factory=dict)

    def has_test_key(self) -> bool:
        """Return whether the brand or the build says that the Secure Boot key is a test key."""
        return self.brand.keys.test or super().has_test_key()


_Subject = TypeVar("_Subject", bound=ReleaseFiles, contravariant=True)


@dataclass(frozen=True)
class Check(Generic[_Subject]):
    """A release check. `run` yields one line for each error that it finds.

    `name` is a key in the JSON output of `strake cut`, so it must stay stable.
    """

    name: str
    description: str
    run: Callable[[_Subject], Iterator[str]]
    exempt: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The errors that a check found. `skipped` means that it does not apply to the channel."""

    check: Check[Candidate]
    errors: tuple[str, ...]
    skipped: bool = False


def _identity(candidate: Candidate) -> Iterator[str]:
    uki = candidate.read_json("uki-facts")
    image = candidate.read_json("image-facts")
    for name in uki.get("unsigned", ()):
        yield f"{name} is not signed for Secure Boot"
    version = str(candidate.version)
    name = f"{candidate.brand.id}_{candidate.version}"
    architecture = candidate.variant.architecture.name
    for what, actual, expected in (
        ("the UKI's version", uki["release"], version),
        ("the UKI's name", uki["name"], name),
        ("the disk image's architecture", image.get("architecture", "x86-64"), architecture),
        ("the disk image's version", image["release"], version),
        ("the disk image's kernel command line", image["cmdline"], uki["cmdline"]),
    ):
        if actual != expected:
            yield f"{what} is {actual!r}, expected {expected!r}"


def _digests(candidate: Candidate) -> Iterator[str]:
    recorded = candidate.read_json("image-facts")["files"]
    for kind, file in (("disk", "disk.raw.zst"), ("slot", "root.slot"), ("uki", "strake.efi")):
        if candidate.artifact(kind).sha256 != recorded[file]["sha256"]:
            yield f"the {kind} artifact does not match the digest in image.json"


def _verity(candidate: Candidate) -> Iterator[str]:
    facts = candidate.read_json("image-facts")
    slot = facts["slot"]
    with tempfile.TemporaryDirectory(dir=candidate.directory.parent) as scratch:
        data = Path(scratch) / "data"
        shutil.copyfile(candidate.path("slot"), data)
        # The slot is a file system followed by its hash tree. Cut the tree off, and compute it
        # again. The UUID does not affect the root hash, so any value will do.
        os.truncate(data, slot["erofs_bytes"])
        computed, _ = verity.tree(data, bytes.fromhex(slot["salt"]), UUID(int=0))
    if computed.root_hash != slot["root_hash"]:
        yield f"the slot's root hash is {computed.root_hash}, expected {slot['root_hash']}"
    if f" {computed.root_hash} " not in facts["cmdline"]:
        yield "the signed kernel command line has a different root hash"


def _elf(candidate: Candidate) -> Iterator[str]:
    # The build has examined the ELF files, and has listed the problems in this artifact.
    for error in candidate.read_json("elf")["violations"]:
        yield str(error)


def _sboms(candidate: Candidate) -> Iterator[str]:
    spdx = candidate.read_json("sbom-spdx")
    cyclonedx = candidate.read_json("sbom-cyclonedx")
    # A name is not unique: Debian and the Python package index both have a tzdata.
    licences = {
        (entry["name"], entry["versionInfo"]): entry["licenseDeclared"]
        for entry in spdx["packages"]
    }
    components = {component["name"] for component in cyclonedx["components"]}
    removed = removed_packages(candidate.brand)
    for package in architectures.image_packages(candidate.source_tree, candidate.variant):
        if package.name in removed:
            continue
        licence = licences.get((package.name, package.version))
        if licence is None or package.name not in components:
            yield f"{package.name} {package.version} is missing from at least one SBOM"
        elif licence in ("", "NOASSERTION"):
            yield f"{package.name} has no licence"
    if not any(name == "linux" for name, _ in licences) or "linux" not in components:
        yield "the kernel is missing from at least one SBOM"


def _files(candidate: Candidate) -> Iterator[str]:
    spdx = candidate.read_json("sbom-spdx")
    in_sbom = {
        file["fileName"].removeprefix("./"): next(
            checksum["checksumValue"]
            for checksum in file["checksums"]
            if checksum["algorithm"] == "SHA256"
        )
        for file in spdx["files"]
    }
    in_image = {
        file["path"]: file["sha256"] for file in candidate.read_json("files") if "sha256" in file
    }
    different = sorted(
        path for path in in_sbom.keys() | in_image.keys() if in_sbom.get(path) != in_image.get(path)
    )
    if different:
        yield f"{len(different)} files do not match the SBOM: /{different[0]} …"


def _pinned_tuf_root(candidate: Candidate) -> Iterator[str]:
    pinned_file = candidate.brand.root
    data = pinned_file.read_bytes()
    name = pinned_file.name
    try:
        pinned = Metadata[Root].from_bytes(data).signed
    except RepositoryError as error:
        yield f"{name} is not valid TUF root metadata: {error}"
        return
    if not any(pinned == metadata.signed for metadata in candidate.tuf_roots):
        yield f"the brand's pinned root {name} is not one of the roots of the signing keys"
    digests = {file["path"]: file.get("sha256") for file in candidate.read_json("files")}
    if digests.get(PINNED_ROOT) != hashlib.sha256(data).hexdigest():
        yield f"/{PINNED_ROOT} in the image differs from the brand's pinned root"


def _modules(candidate: Candidate) -> Iterator[str]:
    if candidate.brand.id != DEFAULT_BRAND:
        return  # A vendor may remove a program, but cannot edit the base's list of modules.
    for path in modules.unused(candidate.rootfs_tar, candidate.source_tree):
        yield f"no program in the image imports /{path}: remove it from the image"


def _traces(candidate: Candidate) -> Iterator[str]:
    # This check runs once for each variant, and searches that variant's root file system. The
    # artifacts of all variants are searched only once, in the run for the main variant. Root slots
    # and extensions that have a tar archive are left out, because their files are searched in those
    # archives.
    artifacts = [
        candidate.directory / artifact.name
        for artifact in candidate.manifest.artifacts
        if candidate.variant == candidate.manifest.main_variant()
        and not variants.plain_kind(artifact.kind).endswith(Kind.SLOT)
        and artifact.name not in candidate.archives
    ]
    clean = allow_internal_names(candidate.brand.clean, candidate.source_tree)
    search = find_traces(clean, candidate.rootfs_tar, artifacts, candidate.archives.values())
    for note in search.notes():
        candidate.log(note)
    yield from map(str, search.traces)


def _keys(files: ReleaseFiles) -> Iterator[str]:
    if files.has_test_key():
        yield "the UKI is signed for Secure Boot with a publicly known test key"


def _boot(files: ReleaseFiles) -> Iterator[str]:
    with tempfile.TemporaryDirectory(dir=files.directory.parent) as scratch:
        image = Path(scratch)
        link_or_copy(files.path("disk"), image / "disk.raw.zst")
        if not files.variant.is_x86:  # The facts say which machine to emulate.
            link_or_copy(files.path("image-facts"), image / "image.json")
        yield from files.boot_test(image)


KEYS = Check("keys", "no test keys in beta or stable", _keys, exempt=("alpha",))
BOOT = Check("boot", "the disk image boots and is healthy", _boot, exempt=("alpha",))
DEFERRABLE: tuple[Check[ReleaseFiles], ...] = (KEYS, BOOT)
"""The checks that a cut into alpha skips, and that a later promotion runs."""

CHECKS: tuple[Check[Candidate], ...] = (
    Check("identity", "the disk image and UKI have the expected brand and version", _identity),
    Check("digests", "the disk image contains the published root slot and UKI", _digests),
    Check("verity", "the root slot matches the signed dm-verity root hash", _verity),
    Check("elf", "shared libraries resolve and privileges match the policy", _elf),
    Check("bills", "the SBOMs list the kernel and every package, with licences", _sboms),
    Check("files", "the SBOM lists every file of the image with the right digest", _files),
    Check("root", "the TUF root pinned in the image belongs to the signing keys", _pinned_tuf_root),
    Check("modules", "the image has no unused Python modules", _modules),
    Check("traces", "the image has no traces of another brand that this brand forbids", _traces),
    *DEFERRABLE,
)


def run_checks(
    candidate: Candidate, log: Callable[[str], None], checks: Sequence[Check[Candidate]] = CHECKS
) -> tuple[CheckResult, ...]:
    """Run the checks that apply to the channel. Return one result per check, in order."""
    results = []
    for check in checks:
        if candidate.channel in check.exempt:
            results.append(CheckResult(check, (), skipped=True))
            continue
        log(f"check {check.name}: {check.description}")
        results.append(CheckResult(check, tuple(check.run(candidate))))
    return tuple(results)


def errors_in_any_flavor(check: Check[ReleaseFiles], files: ReleaseFiles) -> Iterator[str]:
    """Run a check on each variant of a finished release. A missing artifact is an error too."""
    for variant in files.manifest.variants:
        prefix = "" if variant == variants.LEAN else f"{variant}: "
        try:
            yield from (prefix + error for error in check.run(replace(files, variant=variant)))
        except ManifestError as error:
            yield prefix + error.message

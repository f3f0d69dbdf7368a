"""Load the JSON artifacts that describe a release, verifying the digest of each."""

import hashlib
import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from release.errors import ReleaseError
from release.manifest import (
    Artifact,
    Kind,
    Manifest,
    describe_file,
    load_manifest,
    parse_manifest,
    with_plain_kinds,
)
from release.repository import Payload, Repository, State
from release.repository.documents import file_target, location
from release.sbom import cyclonedx
from services.lib.release import variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.trust.layout import Blob, delta_flavor, parse_delta, release_role

KINDS = ("packages", "files", "kernel-facts", "elf", "symbols", "slot", "uki")
"""The kinds of artifacts that a comparison reads."""
_KERNEL_CONFIG = "kernel-config"
_METAL_SBOM = variants.METAL.kind("sbom-cyclonedx")
DRIVER_KINDS = (_METAL_SBOM, "sysext-cyclonedx")
"""The kinds of the SBOMs that list a brand's kernel modules."""


class DiffError(ReleaseError):
    """A release cannot be loaded for comparison."""


@dataclass(frozen=True, slots=True)
class ReleaseContents:
    """The description of a release that a comparison works on.

    Attributes:
        sizes: the total size in bytes of the artifacts of each kind.
        packages: the version, source package and changelog of each package, from packages.json.
        files: the entries of the image's file list, by path.
        kernel: the value of each kernel option.
        elf: the elf.json entry of each program and library, by path.
        symbols: the symbols that each library defines.
        payload: the paths of the root slot and the UKI, if the release has them.
        deltas: the size in bytes of each delta to this release, by source version.
        drivers: the version and a digest of each of the brand's drivers, by name.
    """

    name: str
    sizes: Mapping[str, int]
    packages: Mapping[str, Mapping[str, Any]]
    files: Mapping[str, Mapping[str, Any]]
    kernel: Mapping[str, str]
    elf: Mapping[str, Mapping[str, Any]]
    symbols: Mapping[str, tuple[str, ...]]
    payload: Payload | None = None
    deltas: Mapping[Version, int] = field(default_factory=dict)
    drivers: Mapping[str, str] = field(default_factory=dict)


def kinds(variant: Variant) -> tuple[str, ...]:
    """Return the kinds of artifacts that a comparison of a variant reads."""
    if variant == variants.LEAN:
        return KINDS
    needed = (*KINDS, _KERNEL_CONFIG)
    # For metal on x86-64, return the kinds that a release with only that flavor has. Four of them
    # have the prefix `metal-`, and the others have plain names.
    if variant.is_x86:
        prefixed = ("files", "elf", "slot", "uki")
        return tuple(variant.kind(kind) if kind in prefixed else kind for kind in needed)
    return tuple(map(variant.kind, needed))


def from_directory(directory: Path, variant: Variant = variants.LEAN) -> ReleaseContents:
    """Load a release from a directory that contains manifest.json and the artifacts.

    Raises:
        ManifestError: the manifest is missing or invalid.
        DiffError: a file is missing or damaged.
    """
    return _contents(load_manifest(directory), lambda artifact: directory / artifact.name, variant)


def from_build(
    name: str,
    version: Version,
    files: Mapping[str, Path],
    variant: Variant = variants.LEAN,
    sboms: Iterable[Path] = (),
) -> ReleaseContents:
    """Load an unreleased build. `files` maps each of `kinds` to a build output.

    `sboms` are the outputs of the `DRIVER_KINDS`, if the brand has kernel modules.

    Raises:
        OSError, DiffError: a file is missing or damaged.
    """
    artifacts = tuple(describe_file(path, kind) for kind, path in files.items())
    manifest = Manifest(version, artifacts)
    paths = {artifact.sha256: files[artifact.kind] for artifact in artifacts}
    found = _contents(manifest, lambda artifact: paths[artifact.sha256], variant)
    documents = (_json(describe_file(path, "sbom"), path) for path in sboms)
    return replace(found, name=name, drivers=_drivers(documents, version))


def from_targets(
    manifest: Manifest,
    targets: Path,
    channel: str,
    differences: Mapping[Version, int],
    variant: Variant = variants.LEAN,
) -> ReleaseContents:
    """Load a release of a channel from the `targets` directory of a repository.

    Raises:
        ManifestError: the release lacks one of the artifacts that describe it.
        DiffError: a file is missing or damaged.
    """
    version = manifest.version

    def locate(artifact: Artifact) -> Path:
        blob = Blob(artifact.name, artifact.sha256, artifact.size)
        return targets / location(file_target(channel, version, blob))

    return replace(_contents(manifest, locate, variant), deltas=differences)


def find(
    repository: Repository, version: Version | None, variant: Variant = variants.LEAN
) -> ReleaseContents:
    """Load a published release, or the newest release if `version` is None.

    Raises:
        DiffError: the version is not in any channel, or a file is missing or damaged.
        RepositoryError: the metadata is damaged.
    """
    state = repository.state()
    channels = filter(None, map(state.channel, state.channel_names())) if state else ()
    offers = [
        (channel.name, offer)
        for channel in channels
        for offer in channel.offers
        if version in (None, offer.version)
    ]
    if not offers:
        raise DiffError(
            f"no channel contains {version or 'a release'}",
            "list the releases",
            command="./strake channels",
        )
    name, offer = max(offers, key=lambda pair: pair[1].version)
    targets = repository.store.targets
    where = targets / location(file_target(name, offer.version, offer.manifest))
    manifest = parse_manifest(where.read_bytes(), where.name)
    sizes = _delta_sizes(state, offer.version, manifest.main_variant(variant.architecture))
    return from_targets(manifest, targets, name, sizes, variant)


def _delta_sizes(state: State | None, version: Version, variant: Variant) -> dict[Version, int]:
    """Return the sizes of the deltas to `version` in all channels, by source version."""
    if not state:
        return {}
    sizes = {}
    for name in state.channel_names():
        role = state.roles.get(release_role(name, version))
        if not role:
            continue
        for path, file in role.signed.targets.items():
            if delta_flavor(path) == variant.name and (origin := parse_delta(path, file.custom)):
                source_version = origin[0]
                sizes[source_version] = file.length
    return sizes


def _contents(
    manifest: Manifest, locate: Callable[[Artifact], Path], variant: Variant
) -> ReleaseContents:
    architecture = variant.architecture.name
    if architecture not in manifest.architectures:
        raise DiffError(f"{manifest.version} has no build for {architecture}", "leave out --arch")
    # Only the architecture of `variant` counts. The flavor is the release's first one.
    variant = manifest.main_variant(variant.architecture)
    manifest = manifest.of_architecture(architecture)
    # Only the metal flavor can have a brand's drivers.
    has_metal = any(artifact.kind == _METAL_SBOM for artifact in manifest.artifacts)
    sboms = [file for file in manifest.artifacts if has_metal and file.kind in DRIVER_KINDS]
    manifest = replace(manifest, artifacts=with_plain_kinds(manifest.artifacts, variant.flavor))
    sizes: dict[str, int] = {}
    for artifact in manifest.artifacts:
        sizes[artifact.kind] = sizes.get(artifact.kind, 0) + artifact.size

    def read(kind: str) -> Any:
        return _json(manifest.by_kind(kind), locate(manifest.by_kind(kind)))

    if variant == variants.LEAN:
        kernel = read("kernel-facts")["symbols"]
    else:  # Debian compiled this kernel, so there is only its configuration.
        config = manifest.by_kind(_KERNEL_CONFIG)
        text = _checked(config, locate(config)).decode(errors="replace")
        kernel = dict(re.findall(r"^CONFIG_(\w+)=(.*)$", text, re.MULTILINE))
    symbols = read("symbols")
    title = "" if variant.is_x86 else f" for {architecture}"
    return ReleaseContents(
        name=f"{manifest.fields.get('name', '')} {manifest.version}{title}".strip(),
        sizes=sizes,
        packages=read("packages")["packages"],
        files={entry["path"]: entry for entry in read("files")},
        kernel=kernel,
        elf=read("elf")["files"],
        symbols={path: tuple(names) for path, names in symbols.items()},
        payload=_payload(manifest, locate),
        drivers=_drivers((_json(sbom, locate(sbom)) for sbom in sboms), manifest.version),
    )


def _drivers(sboms: Iterable[Any], release: Version) -> dict[str, str]:
    """Describe each driver. The digest shows a change of its sources that kept the version."""
    found = {}
    components = (component for sbom in sboms for component in sbom.get("components", ()))
    for component in components:
        for name, digests in cyclonedx.drivers(component).items():
            digest = hashlib.sha256("".join(digests).encode()).hexdigest()[:12]
            # A driver without a version of its own has the release's.
            version = "" if component["version"] == str(release) else f"{component['version']}, "
            found[name] = f"{version}build {digest}"
    return found


def _payload(manifest: Manifest, locate: Callable[[Artifact], Path]) -> Payload | None:
    found = {artifact.kind: artifact for artifact in manifest.artifacts}
    if Kind.SLOT not in found or Kind.UKI not in found:
        return None
    return Payload(manifest.version, locate(found[Kind.SLOT]), locate(found[Kind.UKI]))


def _checked(artifact: Artifact, path: Path) -> bytes:
    try:
        data = path.read_bytes()
    except OSError as error:
        raise DiffError(f"{path} cannot be read: {error.strerror}") from error
    if hashlib.sha256(data).hexdigest() != artifact.sha256:
        raise DiffError(
            f"{path} does not match its digest in the manifest",
            "check the whole repository",
            command="./strake verify",
        )
    return data


def _json(artifact: Artifact, path: Path) -> Any:
    data = _checked(artifact, path)
    try:
        return json.loads(data)
    except ValueError as error:
        raise DiffError(f"{path} is not JSON: {error}") from error

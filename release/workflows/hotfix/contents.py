"""Read what a published or staged release is made of: its commit and its packages."""

import json
import lzma
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from release.assurance.rebuilds.published import PROVENANCE
from release.assurance.rebuilds.statement import commit_of
from release.manifest import Artifact, Manifest, parse_manifest
from release.repository import State, Store, supplements
from release.repository.release_files import published_file
from release.signing.sigstore import BundleError, parse_bundle, parse_statement
from release.signing.sigstore.bundle import Envelope
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.trust import MetadataError, vulnerabilities
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import (
    VULNERABILITIES,
    Blob,
    Offer,
    custom_fields,
    release_role,
    target_path,
)
from services.lib.trust.vulnerabilities import Assessment

Package = Mapping[str, Any]
"""A package as packages.json describes it. It has at least `version` and `source`."""

_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_IMAGE_LIST = re.compile(r"packages|[a-z]+-packages-packed|packages(-packed)?-(?!packed)[a-z0-9]+")
"""The kinds of artifacts that are an image's packages.json, compressed or not, of any variant.

Examples are `packages`, `metal-packages-packed` and `packages-arm64`. Plain `packages-packed` does
not match, because it is only a compressed copy of `packages`.
"""
_PART_LIST = re.compile(r"(sysext|toolbox)-cyclonedx.*")
"""The kinds of artifacts that are the SBOM of an extension or of the toolbox."""


@dataclass(frozen=True, slots=True)
class Contents:
    """A release, as far as a comparison needs it.

    Attributes:
        commit: its source commit, or "" if the release's provenance names none.
        packages: the packages by name, for each image, extension and toolbox.
        assessments: what its advisories say, by flavor.
    """

    version: Version
    commit: str
    packages: Mapping[str, Mapping[str, Package]] = field(default_factory=dict)
    assessments: Mapping[str, Assessment] = field(default_factory=dict)


def published_versions(state: State | None) -> frozenset[Version]:
    """Return all versions that are published in, or were withdrawn from, any channel."""
    if state is None:
        return frozenset()
    versions: set[Version] = set()
    for channel in filter(None, map(state.channel, state.channel_names())):
        versions |= {offer.version for offer in channel.offers}
        versions |= {withdrawal.version for withdrawal in channel.withdrawn}
    return frozenset(versions)


def manifest_of(store: Store, channel: str, offer: Offer) -> Manifest:
    """Return the manifest of a published release. Raises DamagedError, ManifestError."""
    path = published_file(store, channel, offer.version, offer.manifest)
    return parse_manifest(path.read_bytes(), str(path))


def of_published(store: Store, state: State, channel: str, offer: Offer) -> Contents:
    """Read a published release, comparing each file with its signed digest. Raises DamagedError."""
    locate = partial(_locate, store, channel, offer.version)
    return Contents(
        offer.version,
        published_commit(store, state, channel, offer.version),
        _packages(manifest_of(store, channel, offer), locate),
        assessments(store, state, channel, offer.version),
    )


def of_withdrawn(store: Store, state: State, channel: str, version: Version) -> Contents | None:
    """Read a withdrawn release, or return None if its files have been removed."""
    with suppress(StrakeError, OSError):
        if commit := published_commit(store, state, channel, version):
            # No offer gives the manifest's digest now, and its file is named SHA256.NAME.
            for path in (store.targets / channel / str(version)).glob(f"*.{MANIFEST}"):
                manifest = parse_manifest(path.read_bytes(), str(path))
                locate = partial(_locate, store, channel, version)
                return Contents(version, commit, _packages(manifest, locate))
    return None


def _locate(store: Store, channel: str, version: Version, artifact: Artifact) -> Path:
    blob = Blob(artifact.name, artifact.sha256, artifact.size)
    return published_file(store, channel, version, blob)


def of_staged(directory: Path, manifest: Manifest, commit: str) -> Contents:
    """Read the staged files of a cut."""
    packages = _packages(manifest, lambda artifact: directory / artifact.name)
    return Contents(manifest.version, commit, packages)


def published_commit(store: Store, state: State, channel: str, version: Version) -> str:
    """Return the commit in a release's provenance, or "". The release may be withdrawn.

    Raises:
        DamagedError: the file is missing or damaged.
    """
    role = state.roles.get(release_role(channel, version))
    file = role.signed.targets.get(target_path(channel, version, PROVENANCE)) if role else None
    if role is None or file is None:
        return ""
    # Each release has a TUF role that lists its files. Loading the state has verified the roles
    # that the channel delegates to. The role of a withdrawn release is no longer among those, so it
    # is trusted only if the channel's keys have signed it.
    is_signed_by_channel = state.targets.signed.get_verification_result(
        channel, role.signed_bytes, role.signatures
    )
    is_delegated = release_role(channel, version) in state.channel_roles(channel)
    if not is_signed_by_channel and not is_delegated:
        return ""
    blob = Blob(PROVENANCE, file.hashes["sha256"], file.length)
    data = published_file(store, channel, version, blob).read_bytes()
    with suppress(BundleError):
        content = parse_bundle(data, PROVENANCE).content
        if isinstance(content, Envelope):
            commit = commit_of(parse_statement(content.payload, PROVENANCE))
            return commit if _COMMIT.fullmatch(commit) else ""
    return ""


def assessments(
    store: Store, state: State, channel: str, version: Version
) -> dict[str, Assessment]:
    """Return the intact lists of vulnerabilities that a channel has for a release, by flavor."""
    by_flavor = {}
    for file in supplements.listed(state, channel, VULNERABILITIES).values():
        fields = custom_fields(file.custom)
        if fields.get("version") == str(version):
            with suppress(MetadataError):
                data = supplements.read(store, file) or b""
                by_flavor[str(fields.get("flavor"))] = vulnerabilities.decode(data, file.path)
    return by_flavor


def _packages(
    manifest: Manifest, locate: Callable[[Artifact], Path]
) -> dict[str, dict[str, Package]]:
    """Return the packages of each image, extension and toolbox, by a key that is stable.

    The keys must be the same in two releases, so that these can be compared. For an image, the key
    is the artifact kind of its package list, such as `packages`. The SBOMs of all extensions have
    the same kind. So for an extension or the toolbox, the key is the part of the SBOM's file name
    that follows the release's version.
    """
    by_part = {}
    for artifact in manifest.artifacts:
        # `locate` checks a published file against its signed digest. So a file that cannot be
        # parsed here is not damaged, but has a format that this code does not know. It is skipped.
        with suppress(ValueError, LookupError, TypeError, lzma.LZMAError):
            if _IMAGE_LIST.fullmatch(artifact.kind):
                data = locate(artifact).read_bytes()
                text = lzma.decompress(data) if artifact.name.endswith(".xz") else data
                by_part[artifact.kind] = dict(json.loads(text)["packages"])
            elif _PART_LIST.fullmatch(artifact.kind):
                part = artifact.name.rpartition(str(manifest.version))[2]
                by_part[part] = _components(json.loads(locate(artifact).read_bytes()))
    return by_part


def _components(sbom: Mapping[str, Any]) -> dict[str, Package]:
    """Return the binary Debian packages of a CycloneDX document."""
    packages: dict[str, Package] = {}
    for component in sbom["components"]:
        purl = component.get("purl", "")
        if purl.startswith("pkg:deb/") and "arch=source" not in purl:
            properties = {
                entry["name"]: entry["value"] for entry in component.get("properties", ())
            }
            source = properties.get("aquasecurity:trivy:SrcName", component["name"])
            packages[component["name"]] = {"version": component["version"], "source": source}
    return packages

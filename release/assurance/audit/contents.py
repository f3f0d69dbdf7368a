"""Read the packages of a release from its CycloneDX SBOMs.

Older releases have fewer SBOMs with fewer fields. What they lack becomes a gap, and is not guessed.
A *gap* is a sentence that says what the audit does not cover. A *purl* is a package URL, such as
`pkg:deb/debian/bash@5.2`.
"""

import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qs, unquote

from release.assurance.audit import evidence, kernel
from release.assurance.audit.model import (
    IMAGE,
    LINUX,
    PYPI,
    AuditError,
    Binary,
    Contents,
    KernelInputs,
    Source,
)
from release.manifest import Artifact, Kind, Manifest, load_manifest, parse_manifest
from release.repository import withdrawn
from release.repository.channel_log import listed_target
from release.sbom import cyclonedx
from services.lib.release import debian_version, variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.text.controls import printable
from services.lib.text.sizes import mebibytes
from services.lib.trust import Session
from services.lib.trust.file_names import MANIFEST

MAX_SBOM = 128 << 20
SYSTEM_KIND = "sbom-cyclonedx"
PART_KINDS = ("sysext-cyclonedx", "toolbox-cyclonedx", "container-cyclonedx")

_CARRIED = "container-cyclonedx"
"""The kind of the SBOM of a container image that the system carries."""
_PURL = re.compile(r"pkg:deb/debian/([^@]+)@([^?]+)(?:\?(.*))?")
_WHEEL = re.compile(r"pkg:pypi/([a-z0-9-]+)@([\w.!+%-]+)", re.ASCII)

Read = Callable[[Artifact], bytes]


class _Package(NamedTuple):
    """The code of one source package in one binary package."""

    source: str
    version: str
    binary: Binary
    is_kernel: bool = False


@dataclass(slots=True)
class _Sbom:
    """What an audit needs of an SBOM.

    Attributes:
        lists_static: whether the SBOM lists statically linked code.
        debian: the number of its Debian release, or "".
        foreign: the packages that are from neither Debian nor PyPI. No feed covers them.
        drivers: the brand's own kernel modules. No feed covers them either.
        images: the container images that the release carries.
    """

    lists_static: bool
    debian: str = ""
    packages: list[_Package] = field(default_factory=list)
    kernel_sha256: str = ""
    debian_kernel: bool = False
    wheels: list[Source] = field(default_factory=list)
    foreign: list[str] = field(default_factory=list)
    drivers: list[str] = field(default_factory=list)
    images: list[str] = field(default_factory=list)


def of_release(manifest: Manifest, read: Read, only: Sequence[str] = ()) -> tuple[Contents, ...]:
    """Return the contents of each variant of a release, or `only` of those with these names.

    Raises:
        AuditError: an SBOM is missing or malformed, or differs from the manifest.
    """
    chosen = [variant for variant in manifest.variants if not only or variant.name in only]
    found: list[Contents] = []
    # The variants of one architecture share its parts: extensions, toolbox and container images.
    for base in dict.fromkeys(variant.base for variant in chosen):
        release = _Release(manifest.of_architecture(base.architecture.name), read, base)
        parts = {
            (artifact.kind, release.part_name(artifact)): release.sbom(artifact)
            for artifact in release.manifest.artifacts
            if artifact.kind in PART_KINDS
        }
        found += (release.contents(variant, parts) for variant in chosen if variant.base == base)
    return tuple(found)


def of_published(
    session: Session, channel: str, version: Version, only: Sequence[str] = ()
) -> tuple[Contents, ...]:
    """Like `of_release`, for a release in a channel. Raises AuditError, TrustError."""

    def read(name: str) -> bytes:
        return session.read(listed_target(session, channel, version, name))

    manifest = parse_manifest(read(MANIFEST), f"{channel}/{version}/{MANIFEST}")
    return of_release(manifest, lambda artifact: read(artifact.name), only)


def of_withdrawn(
    session: Session, version: Version, only: Sequence[str] = ()
) -> tuple[Contents, ...]:
    """Like `of_release`, for a release that no channel offers any more. Raises StrakeError."""
    release = withdrawn.find(session, version)
    return of_release(release.manifest, release.read, only)


def python_packages(sbom: bytes) -> list[Binary]:
    """Return the packages from PyPI that the verified SBOM of a system lists as shipped."""
    return [
        Binary(component["name"], component["version"], component["purl"])
        for component in json.loads(sbom)["components"]
        if component.get("bom-ref", "").startswith("wheel/")
    ]


def of_directory(directory: Path, only: Sequence[str] = ()) -> tuple[Contents, ...]:
    """Like `of_release`, for a directory with a manifest. Raises ReleaseError, OSError."""
    return of_release(
        load_manifest(directory), lambda artifact: (directory / artifact.name).read_bytes(), only
    )


def is_needed(kind: str, variant: Variant) -> bool:
    """Return whether the audit of a variant reads the artifacts of this kind."""
    own = map(variant.kind, (SYSTEM_KIND, evidence.KIND))
    return kind in (*own, *map(variant.base.kind, PART_KINDS))


@dataclass(frozen=True, slots=True)
class _Release:
    """The part of a release that is for the architecture of `base`."""

    manifest: Manifest
    read: Read
    base: Variant

    def contents(self, variant: Variant, parts: Mapping[tuple[str, str], _Sbom]) -> Contents:
        """Combine a variant's own SBOM with `parts`, the shared SBOMs by kind and part name."""
        version = self.manifest.version
        if (artifact := self._find(SYSTEM_KIND, variant)) is None:
            raise AuditError(f"{version} has no SBOM of its {variant.title}")
        system = self.sbom(artifact, self._source_versions)
        if not system.debian or not any(package.is_kernel for package in system.packages):
            raise AuditError(
                f"{artifact.name} does not name both its Debian release and its kernel"
            )
        inputs, kernel_gaps = self._kernel_inputs(system, variant)
        sources = _sources({("", IMAGE): system, **parts})
        gaps = tuple(map(printable, (*self._gaps(system, parts), *kernel_gaps)))
        return Contents(
            str(version),
            variant.name,
            system.debian,
            sources,
            inputs,
            gaps,
            system.debian_kernel,
            tuple(system.wheels),
        )

    def sbom(
        self, artifact: Artifact, source_versions: Callable[[], Mapping[str, str]] = dict
    ) -> _Sbom:
        try:
            return _parse(json.loads(self._checked(artifact)), source_versions)
        except (AttributeError, LookupError, RecursionError, TypeError, ValueError) as error:
            raise AuditError(f"{artifact.name} is not an SBOM that an audit can read") from error

    def part_name(self, artifact: Artifact) -> str:
        """Return `docker` for `ID_VERSION-docker.cdx.json`, and for `ID_VERSION-docker.raw`."""
        name = artifact.name.partition(f"{self.manifest.version}-")[2] or artifact.name
        if name.endswith(".cdx.json"):
            stem = name.removesuffix(".cdx.json").removeprefix("extension-")
        else:
            stem = name.rpartition(".")[0]
        return stem.removesuffix(self.base.suffixed(""))

    def _gaps(self, system: _Sbom, parts: Mapping[tuple[str, str], _Sbom]) -> Iterator[str]:
        described = {name for _, name in parts}
        shipped = (
            artifact
            for artifact in self.manifest.artifacts
            if artifact.kind in (Kind.SYSEXT, "toolbox")
        )
        if missing := sorted(set(map(self.part_name, shipped)) - described):
            yield f"These parts have no SBOM, so they are not audited: {', '.join(missing)}."
        if not system.lists_static:
            yield (
                "The SBOM does not list statically linked code, such as the Go modules in podman, "
                "so that code is not audited."
            )
        if system.foreign:
            yield f"No feed covers these packages: {', '.join(sorted(system.foreign))}."
        if drivers := sorted({name for sbom in (system, *parts.values()) for name in sbom.drivers}):
            yield (
                "These kernel modules are not from Debian, so they are not audited: "
                f"{', '.join(drivers)}."
            )
        yield from _container_gaps(system, parts)

    def _kernel_inputs(
        self, system: _Sbom, variant: Variant
    ) -> tuple[KernelInputs | None, list[str]]:
        by_version = "so the kernel is matched by its version only."
        if system.debian_kernel:
            return None, [f"Debian compiled this flavor's kernel, {by_version}"]
        if (artifact := self._find(evidence.KIND, variant)) is None:
            return None, [
                f"The release does not list the files of its kernel's build, {by_version}"
            ]
        inputs = evidence.parse(self._checked(artifact), artifact.name)
        if inputs.sha256 != system.kernel_sha256:
            return None, [f"{artifact.name} describes another kernel than the SBOM, {by_version}"]
        return inputs, []

    def _source_versions(self) -> Mapping[str, str]:
        """Return each package's source version from the package list, for the first SBOM format."""
        if (artifact := self._find("packages", self.base)) is None:
            return {}
        rows = json.loads(self._checked(artifact))["packages"]
        return {name: row["source_version"] for name, row in rows.items()}

    def _find(self, kind: str, variant: Variant) -> Artifact | None:
        wanted = variants.plain_kind(variant.kind(kind))
        return next(
            (artifact for artifact in self.manifest.artifacts if artifact.kind == wanted), None
        )

    def _checked(self, artifact: Artifact) -> bytes:
        if artifact.size > MAX_SBOM:
            raise AuditError(f"{artifact.name} is larger than {mebibytes(MAX_SBOM)}")
        data = self.read(artifact)
        if hashlib.sha256(data).hexdigest() != artifact.sha256:
            raise AuditError(
                f"{artifact.name} differs from its entry in the manifest", "get the release again"
            )
        return data


def _container_gaps(system: _Sbom, parts: Mapping[tuple[str, str], _Sbom]) -> Iterator[str]:
    carried = {name: sbom for (kind, name), sbom in parts.items() if kind == _CARRIED}
    if system.images and not carried:
        yield f"The packages in these container images are unknown: {', '.join(system.images)}."
    for name, sbom in sorted(carried.items()):
        if sbom.debian and sbom.packages:
            yield f"Of {name}, only the Debian packages are audited."
        else:
            yield f"{name} is not audited, because it lists no Debian packages."


def _parse(document: Any, source_versions: Callable[[], Mapping[str, str]]) -> _Sbom:
    """Read a CycloneDX document. The start of a `bom-ref`, as in `package/…`, gives its role."""
    sbom = _Sbom(lists_static=cyclonedx.LISTS_STATIC in _properties(document.get("metadata", {})))
    components = {entry["bom-ref"]: entry for entry in document["components"]}
    dependencies = {entry["ref"]: entry["dependsOn"] for entry in document.get("dependencies", ())}
    # The first SBOM format names neither source versions nor the distribution. The former then come
    # from the release's package list, and the latter from the version of base-files, such as 13.8.
    has_sources = any(
        cyclonedx.SOURCE_VERSION in _properties(entry) for entry in components.values()
    )
    versions = {} if has_sources else source_versions()
    for ref, component in components.items():
        role = ref.partition("/")[0]
        purl = component.get("purl", "")
        if role == "distribution" and component["name"] == "debian":
            sbom.debian = str(int(component["version"]))
        elif role == "image" and "@" not in component["name"]:
            # A name with a digest is only the base image of a Containerfile, and is not carried.
            sbom.images.append(str(component["name"]))
        elif role == "own":
            sbom.drivers += cyclonedx.drivers(component)
        elif role == "wheel" and (wheel := _WHEEL.fullmatch(purl)):
            name = wheel[1]
            version = unquote(wheel[2])
            sbom.wheels.append(Source(PYPI + name, version, (Binary(name, version, purl),)))
        elif role in ("package", "kernel", "wheel") and not _PURL.fullmatch(purl):
            sbom.foreign.append(str(component["name"]))
        elif role == "kernel":
            _add_kernel(sbom, component)
        elif role == "package":
            package = _package(component, versions)
            sbom.packages.append(package)
            sbom.packages += _linked(
                package.binary, (components[entry] for entry in dependencies.get(ref, ()))
            )
            if package.binary.name == "base-files" and not has_sources:
                sbom.debian = str(int(package.version.partition(".")[0]))
    return sbom


def _add_kernel(sbom: _Sbom, component: Any) -> None:
    sbom.packages.append(_package(component, {})._replace(source=LINUX, is_kernel=True))
    sbom.kernel_sha256 = component["hashes"][0]["content"]
    sbom.debian_kernel = "as Debian compiled it" in component.get("description", "")
    if not kernel.upstream_version(sbom.packages[-1].version):
        raise ValueError("the kernel's version is unreadable")


def _package(component: Any, source_versions: Mapping[str, str]) -> _Package:
    purl = component["purl"]
    properties = _properties(component)
    match = _PURL.fullmatch(purl)
    if match is None:
        raise ValueError("not the purl of a Debian package")
    name = unquote(match[1])
    version = unquote(match[2])
    # The purl's query may name the source package, as in `upstream=SOURCE@VERSION`.
    upstream = parse_qs(match[3] or "").get("upstream", [name])[0]
    source, _, upstream_version = upstream.partition("@")
    source = properties.get(cyclonedx.SOURCE_NAME, source)
    source_version = (
        properties.get(cyclonedx.SOURCE_VERSION)
        or upstream_version
        or source_versions.get(name, version)
    )
    if not f"{name}{version}{source}{purl}".isprintable():
        raise ValueError("a name has a control character")
    return _Package(
        source, debian_version.Version(source_version).text, Binary(name, version, purl)
    )


def _linked(binary: Binary, dependencies: Iterator[Any]) -> Iterator[_Package]:
    """Yield the code of other source packages that a binary package contains."""
    for component in dependencies:
        role = component["bom-ref"].partition("/")[0]
        if role == "static":
            code = _package(component, {})
            yield code._replace(binary=replace(binary, static=True, code_purl=code.binary.purl))
        elif role == "kernel":
            yield _Package(LINUX, _package(component, {}).version, binary, is_kernel=True)


def _properties(component: Any) -> dict[str, str]:
    return {str(each["name"]): str(each["value"]) for each in component.get("properties", ())}


def _sources(sboms: Mapping[tuple[str, str], _Sbom]) -> tuple[Source, ...]:
    """Group the packages of all parts by source package and version.

    Statically linked copies of a source form a group of their own. A carried container image may be
    of another Debian release than the system, and is skipped if it is not based on Debian.
    """
    groups: defaultdict[tuple[Source, bool], dict[Binary, list[str]]] = defaultdict(dict)
    for (kind, part), sbom in sboms.items():
        if kind == _CARRIED and not sbom.debian:
            continue
        for package in sbom.packages:
            release = sbom.debian if kind == _CARRIED else ""
            source = Source(package.source, package.version, (), package.is_kernel, release)
            groups[source, package.binary.static].setdefault(package.binary, []).append(part)
    sources = []
    for (source, _), parts_by_binary in sorted(groups.items(), key=lambda item: item[0]):
        binaries = (
            replace(binary, parts=tuple(parts)) for binary, parts in parts_by_binary.items()
        )
        sources.append(replace(source, binaries=tuple(sorted(binaries))))
    return tuple(sources)

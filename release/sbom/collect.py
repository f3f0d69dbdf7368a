"""Build SBOM components from Debian packages and from the image's root file system."""

from __future__ import annotations

import hashlib
import tarfile
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from urllib.parse import quote, urlencode

from release.sbom.debs import DebMetadata, PackageInfo
from release.sbom.model import Component, File, Role

OWN = "own-files"
BRAND = "brand"
"""The origin that tree.json records for a brand's files."""
_DEBIAN = "debian"


def distribution(package_info: Mapping[str, PackageInfo]) -> Component | None:
    """Return the component for the Debian release, taken from the version of base-files."""
    if "base-files" not in package_info:
        return None
    metadata = package_info["base-files"].metadata
    release = metadata.version.partition(".")[0]
    return Component(_DEBIAN, release, Role.DISTRIBUTION, supplier="Debian")


def packages(
    package_info: Mapping[str, PackageInfo],
    locked: Iterable[Mapping[str, object]],
    files: Mapping[str, tuple[File, ...]],
    system: Component | None = None,
) -> Iterator[Component]:
    """Yield a component for each locked package. `files` has each package's files in the image.

    `system` is the distribution, for packages that do not include base-files.
    """
    system = system or distribution(package_info)
    for entry in locked:
        name = str(entry["name"])
        metadata = package_info[name].metadata
        yield Component(
            name=name,
            version=metadata.version,
            role=Role.PACKAGE,
            purl=purl(metadata, str(entry["arch"]), system),
            licence=package_info[name].licences.expression,
            supplier=metadata.maintainer,
            homepage=metadata.homepage,
            summary=metadata.summary,
            hashes=(str(entry["sha256"]),),
            files=files.get(name, ()),
            depends=tuple(_installed_dependencies(metadata.depends, package_info)),
            source=(metadata.source, metadata.source_version),
        )


def purl(metadata: DebMetadata, arch: str, system: Component | None) -> str:
    """Return the purl of a Debian package, with the `distro` and `upstream` that scanners use."""
    qualifiers = {"arch": arch}
    if system is not None:
        qualifiers["distro"] = f"{system.name}-{system.version}"
    if metadata.source_version != metadata.version:
        qualifiers["upstream"] = f"{metadata.source}@{metadata.source_version}"
    elif metadata.source != metadata.name:
        qualifiers["upstream"] = metadata.source
    name, version = quote(metadata.name), quote(metadata.version, safe="")
    return f"pkg:deb/{_DEBIAN}/{name}@{version}?{urlencode(qualifiers, quote_via=quote, safe='')}"


def _installed_dependencies(
    relations: Iterable[tuple[str, ...]], package_info: Mapping[str, PackageInfo]
) -> Iterator[str]:
    """Yield the first installed alternative of each dependency. Virtual packages are ignored."""
    seen = set()
    for options in relations:
        name = next((option for option in options if option in package_info), None)
        if name is not None and name not in seen:
            seen.add(name)
            yield name


def files_of(
    tree: Iterable[Mapping[str, object]], archive: Path, names: Iterable[str]
) -> dict[str, tuple[File, ...]]:
    """Hash the image's files and group them by package. Other files go under `BRAND` or `OWN`."""
    known = {*names, BRAND}
    origin = {str(node["path"]): str(node["origin"]) for node in tree if node["kind"] == "file"}
    found: defaultdict[str, list[File]] = defaultdict(list)
    with tarfile.open(archive, "r|") as tar:
        for member in tar:
            path = member.name.removeprefix("./")
            stream = tar.extractfile(member) if member.isreg() else None
            if stream is None or path not in origin:
                continue
            data = stream.read()
            sha1 = hashlib.sha1(data, usedforsecurity=False).hexdigest()
            file = File(path, hashlib.sha256(data).hexdigest(), sha1)
            owner = origin[path]
            found[owner if owner in known else OWN].append(file)
    return {name: tuple(sorted(files)) for name, files in found.items()}

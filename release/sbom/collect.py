"""Build SBOM components from Debian packages and from the image's root file system.

A *purl* is the package URL by which scanners identify a component. A *LicenseRef* is SPDX's name
for a licence that is not on its list, and whose text the SBOM must therefore include.
"""

from __future__ import annotations

import hashlib
import json
import tarfile
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from types import MappingProxyType
from urllib.parse import quote, urlencode

from release.sbom.copyright import Licences, read, statements
from release.sbom.debs import DebMetadata, PackageInfo
from release.sbom.model import OWN_PURL, Component, File, Role
from tools.debian.lock import LOCAL, VENDOR

OWN = "own-files"
"""The key in `files_of` for the files that come from neither a package nor the brand."""
BRAND = "brand"
"""The origin that tree.json records for a brand's files."""
_DEBIAN = "debian"
_NOTICES = "notices.json"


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

    `system` is the component of the Debian release, which each purl names. By default it is derived
    from base-files, so a caller must pass it if `package_info` lacks that package.
    """
    system = system or distribution(package_info)
    for entry in locked:
        name = str(entry["name"])
        metadata = package_info[name].metadata
        # A brand's own .deb files, and packages from its own archives, are not Debian's.
        is_own = str(entry.get("pool", "")).partition("/")[0] in (LOCAL, VENDOR)
        architecture = str(entry["arch"])
        url = own_purl(metadata, architecture) if is_own else purl(metadata, architecture, system)
        yield Component(
            name=name,
            version=metadata.version,
            role=Role.PACKAGE,
            purl=url,
            licence=package_info[name].licences.expression,
            supplier=metadata.maintainer,
            homepage=metadata.homepage,
            summary=metadata.summary,
            hashes=(str(entry["sha256"]),) if "sha256" in entry else (),
            files=files.get(name, ()),
            depends=tuple(_installed_dependencies(metadata.depends, package_info)),
            source=(metadata.source, metadata.source_version),
            links=metadata.built_using,
            copyright=package_info[name].statements,
        )


def static_code(
    linking: Iterable[Component],
    system: Component | None,
    notices: Mapping[str, str] = MappingProxyType({}),
) -> tuple[list[Component], dict[str, str]]:
    """Return components for the code that is statically linked into the `linking` components.

    A component's `links` are the source packages in its fields `Built-Using` and
    `Static-Built-Using`. Each of those source packages gets one new component.

    A source package may have the same name as a binary package, such as openssl. A reader that
    indexes components by name keeps the last one, which should be the binary package. So the caller
    must put the new components first in the SBOM.

    Args:
        system: the component of the Debian release.
        notices: the copyright file of each source package, by `NAME VERSION`, if it is known.

    Returns:
        the components, and the text of each LicenseRef that they use.
    """
    components = []
    texts: dict[str, str] = {}
    for name, version in sorted({source for component in linking for source in component.links}):
        notice = notices.get(f"{name} {version}", "")
        licences = read(name, notice) if notice else Licences("", {})
        texts.update(licences.texts)
        components.append(
            Component(
                name=name,
                version=version,
                role=Role.STATIC,
                purl=_purl(name, version, {"arch": "source"}, system),
                licence=licences.expression,
                supplier=system.supplier if system else "",
                summary="Code of this source package is linked or copied into other packages",
                source=(name, version),
                copyright=statements(notice),
            )
        )
    return components, texts


def locked_notices(inputs: Mapping[str, Path]) -> dict[str, str]:
    """Return the copyright files of statically linked code, by `NAME VERSION` of its source.

    They come from two files notices.json: one for Strake's own packages, and one for the brand's.
    """
    paths = (inputs.get(_NOTICES), inputs["brand"] / _NOTICES)
    documents = (json.loads(path.read_bytes()) for path in paths if path and path.is_file())
    return {source: text for document in documents for source, text in document["texts"].items()}


def licence_texts(package_info: Mapping[str, PackageInfo]) -> dict[str, str]:
    """Return the text of each LicenseRef that the packages use."""
    return {
        ref: text for info in package_info.values() for ref, text in info.licences.texts.items()
    }


def purl(metadata: DebMetadata, arch: str, system: Component | None) -> str:
    """Return the purl of a Debian package, with the `distro` and `upstream` that scanners use."""
    qualifiers = {"arch": arch}
    if metadata.source_version != metadata.version:
        qualifiers["upstream"] = f"{metadata.source}@{metadata.source_version}"
    elif metadata.source != metadata.name:
        qualifiers["upstream"] = metadata.source
    return _purl(metadata.name, metadata.version, qualifiers, system)


def own_purl(metadata: DebMetadata, arch: str) -> str:
    """Return the purl of a package that is not Debian's, so that no scanner takes it for one."""
    version = quote(metadata.version, safe="")
    return f"{OWN_PURL}{quote(metadata.name)}@{version}?{urlencode({'arch': arch})}"


def _purl(name: str, version: str, qualifiers: Mapping[str, str], system: Component | None) -> str:
    distro = {"distro": f"{system.name}-{system.version}"} if system else {}
    query = urlencode(sorted({**qualifiers, **distro}.items()), quote_via=quote, safe="")
    vendor = system.name if system else _DEBIAN
    return f"pkg:deb/{vendor}/{quote(name)}@{quote(version, safe='')}?{query}"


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
    """Hash the image's files and group them by package. Other files go under `BRAND` or `OWN`.

    `tree` has the entries of tree.json, which give each file's origin, and `archive` is root.tar.
    `names` are the origins that get a group of their own, such as the packages.
    """
    known = {*names, BRAND}
    origin = {str(node["path"]): str(node["origin"]) for node in tree if node["kind"] == "file"}
    by_owner: defaultdict[str, list[File]] = defaultdict(list)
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
            by_owner[owner if owner in known else OWN].append(file)
    return {name: tuple(sorted(files)) for name, files in by_owner.items()}

"""Read the metadata of Debian packages: the control file, copyright file and changelog."""

from __future__ import annotations

import gzip
import re
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import IO

from release.sbom.copyright import Licences, read, statements
from services.lib.release.debian_changelog import ChangelogEntry, parse
from tools.debian import origins
from tools.debian.deb import Deb

_DOC = "usr/share/doc/"
_RELATION = re.compile(r"[a-z0-9][a-z0-9+.-]+")


@dataclass(frozen=True, slots=True)
class DebMetadata:
    """The raw metadata of a package.

    Attributes:
        depends: each item is a tuple of alternatives.
        built_using: the sources that Built-Using and Static-Built-Using name, with their versions.
    """

    name: str
    version: str
    source: str
    source_version: str
    maintainer: str
    homepage: str
    summary: str
    depends: tuple[tuple[str, ...], ...]
    copyright: str
    changelog: str
    built_using: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class PackageInfo:
    """A package's metadata with its parsed licences, changelog and copyright statements."""

    metadata: DebMetadata
    licences: Licences
    changes: tuple[ChangelogEntry, ...]
    statements: str = ""


def describe(debs: Mapping[str, Path], jobs: int) -> dict[str, PackageInfo]:
    """Read the metadata of all packages in parallel, and return it by package name.

    If a package's documentation is a symlink into another package, that package's files are used.

    Raises:
        DebError: a package is corrupt.
    """
    with ThreadPoolExecutor(max(1, jobs)) as pool:
        raw = dict(zip(debs, pool.map(_read, debs.values()), strict=True))
    package_info = {}
    for name, (metadata, doc_package) in raw.items():
        doc_owner, _ = raw.get(doc_package, (metadata, ""))
        text = metadata.copyright or doc_owner.copyright
        changes = metadata.changelog or doc_owner.changelog
        package_info[name] = PackageInfo(
            metadata, read(metadata.source, text), parse(changes), statements(text)
        )
    return package_info


def metadata_of(control: Mapping[str, str], copyright_file: str, changelog: str) -> DebMetadata:
    """Return the metadata for a control file, or for an entry of dpkg's database.

    Raises:
        Deb822Error: a field that names source packages is malformed.
    """
    source = origins.source(control)
    embedded = (origin for origin in origins.embedded(control) if origin != source)
    return DebMetadata(
        name=control["package"],
        version=control["version"],
        source=source.name,
        source_version=source.version,
        maintainer=control.get("maintainer", ""),
        homepage=control.get("homepage", ""),
        summary=control.get("description", "").partition("\n")[0],
        depends=_depends(control),
        copyright=copyright_file,
        changelog=changelog,
        built_using=tuple((origin.name, origin.version) for origin in embedded),
    )


def _read(path: Path) -> tuple[DebMetadata, str]:
    """Return a package's metadata, and the package into which its documentation links, if any."""
    deb = Deb(path)
    control = deb.control()
    name = control["package"]
    texts = {"copyright": "", "changelog": ""}
    doc_package = ""
    with deb.data() as tar:
        for member in tar:
            where = member.name.removeprefix("./")
            if not where.startswith(_DOC):
                continue
            parts = where.removeprefix(_DOC).split("/")
            if member.issym() and parts[0] == name:
                doc_package = doc_package or _link_target_package(member.linkname, name)
            if member.isreg() and len(parts) == 2:
                _keep_document(texts, parts[1], tar.extractfile(member))
    return metadata_of(control, texts["copyright"], texts["changelog"]), doc_package


def _keep_document(texts: dict[str, str], file_name: str, content: IO[bytes] | None) -> None:
    """Store a copyright file or a changelog in `texts`, and ignore any other file."""
    kind = file_name.partition(".")[0]
    if kind not in texts or content is None:
        return
    data = content.read()
    plain = gzip.decompress(data) if file_name.endswith(".gz") else data
    # changelog.Debian.gz takes precedence over changelog.gz.
    is_outranked = kind == "changelog" and "Debian" not in file_name and texts[kind]
    if not is_outranked:
        texts[kind] = plain.decode("utf-8", "replace")


def _link_target_package(link: str, name: str) -> str:
    """Return the package that a symlink under /usr/share/doc points to."""
    parts = [part for part in PurePosixPath(link).parts if part not in ("..", ".", "/")]
    if "doc" in parts:
        parts = parts[parts.index("doc") + 1 :]
    return next((part for part in parts if part != name), "")


def _depends(control: Mapping[str, str]) -> tuple[tuple[str, ...], ...]:
    relations = ",".join(control.get(field, "") for field in ("pre-depends", "depends"))
    return tuple(_alternatives(relation) for relation in relations.split(",") if relation.strip())


def _alternatives(relation: str) -> tuple[str, ...]:
    """Return the package names in a relation such as `mawk | gawk (>= 5)`."""
    matches = (_RELATION.match(option.strip()) for option in relation.split("|"))
    return tuple(match[0] for match in matches if match)

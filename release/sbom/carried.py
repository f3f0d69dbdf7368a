"""The SBOM of a container image that a release carries, from the image's package database.

The databases of dpkg and apk are read. A distroless image has a directory in place of dpkg's file.
Each image has an SBOM of its own, because scanners expect one distribution in a document.
"""

from __future__ import annotations

import itertools
import json
import re
import tarfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

from release.sbom import collect, debs, documents, images
from release.sbom.copyright import Licences, read, spdx_id, statements
from release.sbom.model import Bom, Component, Role
from tools.debian import deb822
from tools.image.rootfs.additions import FACTS, IMAGES
from tools.image.tree import layers
from tools.image.tree.nodes import Blob, real_path

_DPKG = "var/lib/dpkg/status"
_DISTROLESS = "var/lib/dpkg/status.d/"
_APK = "lib/apk/db/installed"
_ABSENT = ("not-installed", "config-files")
_OS_RELEASE = re.compile(r"""^(ID|VERSION_ID)=["']?([\w.-]+)""", re.MULTILINE | re.ASCII)


def bom(whole: Bom, name: str, archive: Path) -> Bom:
    """Return the SBOM of the image `name` in the root file system `archive`.

    `whole` is the SBOM of the release that carries the image.
    """
    with tarfile.open(archive) as tar:
        stream = tar.extractfile(f"{IMAGES}/{name}/{FACTS}")
        assert stream is not None
        facts = json.load(stream)
        tree = _unpacked(tar, f"{IMAGES}/{name}", archive)
    os_release = dict(_OS_RELEASE.findall(_text(tree, "etc/os-release", "usr/lib/os-release")))
    system = None
    if "ID" in os_release:
        distro = os_release["ID"]
        version = os_release.get("VERSION_ID", "unknown")
        system = Component(distro, version, Role.DISTRIBUTION, supplier=distro.title())
    package_info, entries, unreadable = _dpkg_database(tree)
    listed = [*collect.packages(package_info, entries, {}, system), *_apk_packages(tree, system)]
    summary = "It has no package database of dpkg or apk" if not listed else ""
    if unreadable:
        summary = f"Its dpkg database has {unreadable} unreadable entries, which are left out"
    static_code, _ = collect.static_code(listed, system)
    components = (
        *static_code,
        replace(images.carried_image(facts, whole.vendor), summary=summary),
        *([system] if system else []),
        *listed,
    )
    part = documents.of_part(whole, f"container-{name}", f"container image {facts['tag']}")
    return replace(part, components=components, texts=collect.licence_texts(package_info))


def _unpacked(tar: tarfile.TarFile, folder: str, archive: Path) -> layers.Tree:
    """Apply the image's layers in order: layer-1.tar, layer-2.tar and so on, in `folder`."""
    tree = layers.empty()
    members = {member.name: member for member in tar}
    for number in itertools.count(1):
        if (member := members.get(f"{folder}/layer-{number}.tar")) is None:
            break
        # The layer is read in place, at its offset in the archive. A hard link has no data there.
        member = members[member.linkname] if member.islnk() else member
        layer = Blob(member.size, "", path=archive, offset=member.offset_data)
        layers.apply(tree, layers.read(layer))
    return tree


def _text(tree: layers.Tree, *paths: str) -> str:
    """Return the content of the first of the files that exists."""
    for path in paths:
        node = tree.get(real_path(tree, path) or "")
        if node is not None and node.blob is not None:
            return node.blob.read().decode("utf-8", "replace")
    return ""


def _dpkg_database(
    tree: layers.Tree,
) -> tuple[dict[str, debs.PackageInfo], list[dict[str, str]], int]:
    """Read the installed packages from dpkg's database.

    Return the first two arguments of `collect.packages`, and the number of unreadable entries.
    """
    parts = (path for path in tree if path.startswith(_DISTROLESS) and ".md5sums" not in path)
    database = "\n\n".join(_text(tree, path) for path in (_DPKG, *sorted(parts)))
    package_info = {}
    entries = {}
    unreadable = 0
    for block in deb822.blocks(database):
        try:
            control = deb822.parse(block)
            if control.get("status", "").endswith(_ABSENT):
                continue
            name = control["package"]
            text = _text(tree, f"usr/share/doc/{name}/copyright")
            metadata = debs.metadata_of(control, text, changelog="")
        except (deb822.Deb822Error, KeyError):
            unreadable += 1
            continue
        licences = read(metadata.source, text) if text.strip() else Licences("", {})
        package_info[name] = debs.PackageInfo(metadata, licences, (), statements(text))
        entries[name] = {"name": name, "arch": control.get("architecture", "all")}
    return package_info, [entries[name] for name in sorted(entries)], unreadable


def _apk_packages(tree: layers.Tree, system: Component | None) -> Iterator[Component]:
    """Yield the packages in apk's database. Each is a block of lines such as `P:musl`.

    The keys are P for the name, V version, A architecture, L licence, m maintainer, T summary, and
    o for the source package.
    """
    vendor = system.name if system else "alpine"
    distro = f"&distro={system.version}" if system else ""
    for block in _text(tree, _APK, f"usr/{_APK}").split("\n\n"):
        row = {line[0]: line[2:] for line in block.splitlines() if line[1:2] == ":"}
        if "P" in row and "V" in row:
            place = f"{quote(row['P'])}@{quote(row['V'], safe='')}"
            yield Component(
                name=row["P"],
                version=row["V"],
                role=Role.PACKAGE,
                purl=f"pkg:apk/{vendor}/{place}?arch={quote(row.get('A', 'noarch'))}{distro}",
                licence=spdx_id(row.get("L", "")),
                supplier=row.get("m", ""),
                summary=row.get("T", ""),
                source=(row.get("o", row["P"]), row["V"]),
            )

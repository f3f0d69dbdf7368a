"""What `tools.push` must know of a root tree to change its files without a build.

excerpt.tar and its index excerpt.json have the contents of some files: the units and presets, /etc,
the table of SELinux labels, and the list of etcd's compiled modules.

covered.json has three lists of paths:

    covered     where an overlay or a Containerfile has replaced the file of a package
    installed   the regular files of the brand's packages
    read        the files and directories from which the build derives other files
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from services.lib.machine import label_table
from tools.image.rootfs import units
from tools.image.tree import tarball
from tools.image.tree.nodes import Kind, Node

FILES = ("covered.json", "excerpt.json", "excerpt.tar")
COMPILED_INDEX = "usr/lib/strake/python/services/etcd/native/modules.json"
_PREFIXES = ("etc/", units.SYSTEM.units, units.USER.units, label_table.TABLE, COMPILED_INDEX)


def write(
    tree: Mapping[str, Node],
    base: Iterable[str],
    installed: Mapping[str, Node],
    directory: Path,
    epoch: int,
    read: Iterable[str] = (),
) -> None:
    """Write the excerpt of a tree.

    Args:
        base: the paths that the tree has from the base's packages.
        installed: the files that the brand's packages have added or changed.
        read: the files and directories from which the build derives other files.
    """
    # A hard link's target may be outside the excerpt, so the link is stored as a copy of the file.
    nodes = {
        path: replace(tree[node.target], path=path) if node.kind is Kind.HARDLINK else node
        for path, node in tree.items()
        if path.startswith(_PREFIXES)
    }
    archive = tarball.write(nodes, directory / "excerpt.tar", epoch)
    (directory / "excerpt.json").write_text(tarball.dump_index(archive))
    packaged = {*base, *installed}
    covered = {path for path in packaged if path in tree and tree[path].origin in units.OWN_ORIGINS}
    files = [path for path, node in installed.items() if node.kind is Kind.FILE]
    paths = {"covered": sorted(covered), "installed": sorted(files), "read": sorted(read)}
    (directory / "covered.json").write_text(json.dumps(paths))


def load(directory: Path) -> tuple[dict[str, Node], frozenset[str], frozenset[str], frozenset[str]]:
    """Return the nodes, and the covered, installed and read paths that `write` has stored."""
    archive = tarball.load_index(directory / "excerpt.json", directory / "excerpt.tar")
    paths = json.loads((directory / "covered.json").read_bytes())
    covered, installed, read = (
        frozenset(paths.get(key, ())) for key in ("covered", "installed", "read")
    )
    return archive.tree(), covered, installed, read

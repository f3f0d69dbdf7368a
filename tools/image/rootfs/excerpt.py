"""What `tools.push` must know of a root tree to change its files without a build.

excerpt.tar, excerpt.json   the units and presets, /etc, and two tables
covered.json                the paths at which an overlay hides another file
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


def write(tree: Mapping[str, Node], packaged: Iterable[str], directory: Path, epoch: int) -> None:
    """Write the excerpt of a tree. `packaged` are the paths that it has without its overlays."""
    nodes = {
        path: replace(tree[node.target], path=path) if node.kind is Kind.HARDLINK else node
        for path, node in tree.items()
        if path.startswith(_PREFIXES)
    }
    archive = tarball.write(nodes, directory / "excerpt.tar", epoch)
    (directory / "excerpt.json").write_text(tarball.dump_index(archive))
    covered = {path for path in packaged if path in tree and tree[path].origin in units.OWN_ORIGINS}
    (directory / "covered.json").write_text(json.dumps(sorted(covered)))


def load(directory: Path) -> tuple[dict[str, Node], frozenset[str]]:
    """Return the nodes and the covered paths that `write` has stored."""
    archive = tarball.load_index(directory / "excerpt.json", directory / "excerpt.tar")
    return archive.tree(), frozenset(json.loads((directory / "covered.json").read_bytes()))

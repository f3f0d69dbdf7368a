"""A root tree that is stored as a layer on top of base.tar.

    layer.tar, layer.json   the members that base.tar lacks or has in another form, and their index
    tree.json               every path of the tree, which leaves out those that were removed

Pants hashes and copies each output of a step. The layer has a tenth of the size of the whole tree.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from tools.image.tree import tarball
from tools.image.tree.nodes import Node
from tools.image.tree.tarball import Archive


def load_base(directory: Path) -> Archive:
    """Load base.tar from the outputs of a base step."""
    return tarball.load_index(directory / "base.json", directory / "base.tar")


def write(tree: Mapping[str, Node], base: Archive, directory: Path, epoch: int) -> None:
    """Write the files of the layer that turns `base` into `tree`."""
    nodes = tarball.ordered(tree)
    base_nodes = base.tree()
    changed = [node for node in nodes if base_nodes.get(node.path) != node]
    layer = tarball.write_in_order(changed, directory / "layer.tar", epoch)
    (directory / "layer.json").write_text(tarball.dump_index(layer))
    (directory / "tree.json").write_text(tarball.manifest(nodes))


def load(base: Archive, directory: Path) -> dict[str, Node]:
    """Return the tree that `write` stored in a directory."""
    layer = tarball.load_index(directory / "layer.json", directory / "layer.tar")
    known = base.tree() | layer.tree()
    rows = json.loads((directory / "tree.json").read_bytes())
    return {row["path"]: known[row["path"]] for row in rows}

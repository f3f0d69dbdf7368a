"""Leave out of a root tree what a brand lists under `[remove]` in brand.toml.

That can be Debian packages, such as git, and *parts*, which are Strake's own components, such as
fleet. A node of the tree belongs to the package that its `origin` names.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from fnmatch import fnmatchcase

from tools import optional_parts
from tools.image.rootfs.units import SYSTEM
from tools.image.tree.nodes import Blob, Kind, Node, content, real_path


def remove(tree: dict[str, Node], packages: Collection[str], parts: Collection[str]) -> None:
    """Remove the files of some packages and parts.

    The links to those files go too, and so do the lines of presets that name their units.
    """
    if not packages and not parts:
        return
    patterns = optional_parts.files(packages, parts)
    gone = {
        path
        for path, node in tree.items()
        if (node.origin in packages and node.kind is not Kind.DIRECTORY)
        or any(fnmatchcase(path, pattern) for pattern in patterns)
    }
    gone |= {
        path
        for path, node in tree.items()
        if node.kind is Kind.SYMLINK and real_path(tree, path) in gone
    }
    for path in gone:
        del tree[path]
    for path, node in tree.items():
        if path.startswith(f"{SYSTEM.presets}/") and node.blob is not None:
            tree[path] = replace(node, blob=Blob.of(_without_units(tree, path, gone)))


def _without_units(tree: Mapping[str, Node], preset: str, gone: Collection[str]) -> bytes:
    """Return a preset file without the lines, such as `enable etcd.service`, of removed units."""

    def names_removed_unit(line: str) -> bool:
        # The unit is the second word, which an empty line lacks.
        return any(f"{SYSTEM.units}/{word}" in gone for word in line.split()[1:2])

    lines = content(tree, preset).decode().splitlines(keepends=True)
    return "".join(line for line in lines if not names_removed_unit(line)).encode()

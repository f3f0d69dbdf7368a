"""Read the overlay of a brand or of an extension: the files that are copied into its image.

The directory `overlay` is for all architectures. For arm64, the files in `arm64/overlay` are added,
and replace those at the same paths. STATE is a machine's writable partition, which has /var, /home,
/opt, /srv and /usr/local.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.image.errors import TreeError
from tools.image.rootfs.state_files import on_state
from tools.image.tree.nodes import Kind, Node, from_directory, real_path

_X86_64_ELF = re.compile(rb"\x7fELF.{14}\x3e\0", re.DOTALL)
"""Matches an ELF header whose field `e_machine`, at byte 18, is that of x86-64."""


def read(
    directory: Path, common: Path | None, architecture: Architecture, origin: str
) -> list[Node]:
    """Return the nodes of an overlay for one architecture.

    Args:
        directory: the directory of the brand or the extension, which may have `arm64/overlay`.
        common: the overlay for all architectures, or None if there is none.
        origin: what the nodes name as their source, such as `brand`.

    Raises:
        TreeError: the architecture is not x86-64, but a file has code for x86-64.
    """
    is_x86 = architecture == architectures.X86_64
    own = f"{architecture}/overlay"
    folders = [common] if common else []
    if not is_x86 and (directory / own).is_dir():
        folders.append(directory / own)
    nodes = {node.path: node for folder in folders for node in from_directory(folder, origin)}
    foreign = [
        f"/{path}"
        for path, node in sorted(nodes.items())
        if not is_x86 and node.blob and _X86_64_ELF.match(node.blob.read())
    ]
    if foreign:
        raise TreeError(
            f"{architecture} machines cannot run these x86-64 files: {', '.join(foreign)}",
            f"put their {architecture} builds at the same paths in {own}, beside overlay",
        )
    return list(nodes.values())


def through_links(nodes: Iterable[Node], tree: Mapping[str, Node]) -> list[Node]:
    """Return the nodes at their real paths in `tree`, so that no directory replaces a link.

    For example, `lib` is a link to usr/lib in the tree, so an overlay's lib/x becomes usr/lib/x. A
    link is followed if it leads to a directory of the tree, or to STATE. A path that is on STATE
    already, such as opt/x, stays as it is. `nodes` must have each directory before its contents.
    """
    folders = {"": ""}  # The new path of each directory of the overlay. "" is the root.
    moved = []
    for node in nodes:
        parent, _, name = node.path.rpartition("/")
        path = f"{folders[parent]}/{name}".lstrip("/")
        if node.kind is Kind.DIRECTORY:
            real = real_path(tree, path) or path
            is_directory = real in tree and tree[real].kind is Kind.DIRECTORY
            if not on_state(path) and (is_directory or on_state(real)):
                path = real
            folders[node.path] = path
        moved.append(replace(node, path=path))
    return moved


def state(nodes: Iterable[Node], packaged: Mapping[str, Node]) -> dict[str, Node]:
    """Return all files for STATE, by their paths there: those of packages and of the overlay.

    `packaged` has the packages' files, and `nodes` is the whole overlay. A file of the overlay
    replaces that of a package, but a package's directory keeps its owner and mode.
    """
    by_place = dict(packaged)
    for node in nodes:
        place = on_state(node.path)
        if place and not (node.kind is Kind.DIRECTORY and place in by_place):
            # A node has its owner either as names in `owner`, or as IDs with `owner` left empty.
            # Empty names with the IDs 0:0 become root:root.
            has_owner = all(node.owner) or node.uid or node.gid
            by_place[place] = node if has_owner else replace(node, owner=("root", "root"))
    return by_place

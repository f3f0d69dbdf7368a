"""The files of a brand or of an extension: `overlay`, and `ARCHITECTURE/overlay` over it."""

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


def read(
    directory: Path, common: Path | None, architecture: Architecture, origin: str
) -> list[Node]:
    """Return the nodes of the overlay `common`, and of a directory's overlay for an architecture.

    Raises:
        TreeError: the architecture is not x86-64, but a file has code for x86-64.
    """
    is_x86, own = architecture == architectures.X86_64, f"{architecture}/overlay"
    folders = [common, directory / own if not is_x86 and (directory / own).is_dir() else None]
    nodes = {
        node.path: node
        for folder in filter(None, folders)
        for node in from_directory(folder, origin)
    }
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

    For example, lib/x becomes usr/lib/x. Paths on STATE stay as they are. `nodes` has each
    directory before its contents.
    """
    folders = {"": ""}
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
    """Return `packaged`, the packages' files on STATE, with those of `nodes` that belong there.

    A package's directory keeps its owner and mode.
    """
    found = dict(packaged)
    for node in nodes:
        place = on_state(node.path)
        if place and not (node.kind is Kind.DIRECTORY and place in found):
            has_owner = all(node.owner) or node.uid or node.gid
            found[place] = node if has_owner else replace(node, owner=("root", "root"))
    return found

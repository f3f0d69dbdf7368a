"""The files of a brand or of an extension: `overlay`, and `ARCHITECTURE/overlay` over it."""

from __future__ import annotations

import re
from pathlib import Path

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.image.errors import TreeError
from tools.image.tree.nodes import Node, from_directory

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

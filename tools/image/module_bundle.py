"""The outputs of `tools.modules`: modules.tar, its index, and facts in modules.json.

The archive has one top-level directory for each part. `compile_step` makes a part for each driver.
`install_step` makes one for the image and one for each extension.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from tools.image.tree import tarball
from tools.image.tree.nodes import Node

INPUT = "modules"
"""The name of `install_step`'s target, and so of the input of the steps that depend on it."""
FACTS = "modules.json"
PACKAGES = "packages.d"
"""The part that has NAME.deb for each driver that comes from a package, for the SBOM."""

_ARCHIVE = "modules.tar"
_INDEX = "index.json"


@dataclass(frozen=True, slots=True)
class Bundle:
    """The files of each part, without their directories, and facts about them."""

    parts: Mapping[str, Iterable[Node]]
    facts: Mapping[str, Any]

    def files(self, part: str) -> dict[str, Node]:
        """Return the files of a part by path. A part that does not exist has none."""
        return {node.path: node for node in self.parts.get(part, ())}

    def write(self, directory: Path, epoch: int) -> None:
        """Write the three files."""
        nodes = (
            replace(node, path=f"{part}/{node.path}")
            for part, files in self.parts.items()
            for node in files
        )
        archive = tarball.write({node.path: node for node in nodes}, directory / _ARCHIVE, epoch)
        (directory / _INDEX).write_text(tarball.dump_index(archive))
        (directory / FACTS).write_text(json.dumps(self.facts, indent=1, sort_keys=True) + "\n")


def load(directory: Path) -> Bundle:
    """Load what `Bundle.write` wrote."""
    parts: dict[str, list[Node]] = {}
    for path, node in tarball.load_index(directory / _INDEX, directory / _ARCHIVE).tree().items():
        part, _, inner = path.partition("/")
        parts.setdefault(part, []).append(replace(node, path=inner))
    return Bundle(parts, json.loads((directory / FACTS).read_text("utf-8")))


def part_of(extension: str) -> str:
    """Return the name of an extension's part. Without an extension, it is the image's."""
    return f"extension-{extension}" if extension else "image"


def shipped(inputs: Mapping[str, Path], extension: str = "") -> list[Node]:
    """Return the files that a step adds to an extension, or else to the image."""
    if INPUT not in inputs:
        return []
    return list(load(inputs[INPUT]).files(part_of(extension)).values())

"""Read which of a brand's kernel modules a cut has to sign."""

from __future__ import annotations

from pathlib import Path

from release.artifacts import BRANDS, ArtifactSpec
from tools.brand import Brand
from tools.image.tree.nodes import content
from tools.modules import bundle


def targets(brand: Brand) -> tuple[str, ...]:
    """Return the target that builds and signs the brand's modules, if it has any."""
    return (f"{BRANDS / brand.directory.name}:{bundle.INPUT}",) if brand.kernel_modules else ()


def unsigned(root: Path, brand: Brand) -> dict[str, bytes]:
    """Return the modules that lack a signature in the last build of `targets`, by path."""
    found = {}
    for address in targets(brand):
        built = bundle.load(ArtifactSpec(address, bundle.FACTS, "", "").path(root).parent)
        files = {node.path: node for nodes in built.parts.values() for node in nodes}
        found |= {path: content(files, path) for path in built.facts["unsigned"]}
    return found

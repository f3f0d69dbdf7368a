"""Build images of the work tree for a machine, and record the baselines for `./strake push`.

A *baseline* has the sources and the files of a built image, so that `push` can tell what has
changed since. The *layer* is the output of the step `tree-layer`, from which it learns the files.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from cli.builds import IMAGE, image_dir, image_target, run_build
from services.lib.release import extension_names
from services.lib.release.variants import Variant
from tools.brand import DEFAULT_BRAND
from tools.push import baseline
from tools.push.sources import Digests, Sources
from tools.workspace import cache_dir, repo_root


@dataclass(frozen=True, slots=True)
class DevelopmentImage:
    """The outputs of a build, and the digests of the sources that went into them."""

    directory: Path
    layer: Path
    extensions: Mapping[str, Path]
    sources: Digests

    def record(self) -> None:
        """Store the baseline."""
        _record(self.directory, self.sources, self.layer)


def baselines_dir() -> Path:
    """Return the cache of baselines."""
    return cache_dir() / "baselines"


def build_disk(brand: str, variant: Variant) -> Path:
    """Build a disk image, and return its directory. Raises BuildError or BrandError."""
    target = image_target(brand, variant.flavor, variant.architecture)
    sources, layer = Sources.of(repo_root(), brand, variant), _sibling(target, "tree-layer")
    before = sources.digests()
    directory = image_dir(run_build(target, unnamed=(layer,)).artifacts)
    if sources.digests() == before:  # Otherwise, it is unknown which edits the image has.
        _record(directory, before, _outputs(layer))
    return directory


def build_development(sources: Sources, extensions: Collection[str]) -> DevelopmentImage:
    """Build a development image, and those of the extensions that the brand has.

    If a file is saved meanwhile, the build is repeated. Raises BuildError or BrandError.
    """
    brand, variant = sources.brand, sources.variant
    disk = image_target(brand.directory.name, variant.flavor, variant.architecture)
    target, layer = _sibling(disk, "development"), _sibling(disk, "tree-layer")
    own = {*extension_names.STANDARD, *brand.extensions}.difference(brand.removed.parts)
    parts = {name: _extension(sources, disk, name) for name in sorted(own.intersection(extensions))}
    built, now = None, sources.digests()
    while built != now:
        run_build(target, unnamed=(layer, *parts.values()))
        built, now = now, sources.digests()
    images = {name: _outputs(part) / f"{name}.raw" for name, part in parts.items()}
    return DevelopmentImage(_outputs(target), _outputs(layer), images, now)


def _record(image: Path, sources: Digests, layer: Path) -> None:
    root_hash = json.loads((image / "slot.json").read_text())["root_hash"]
    baseline.record(baselines_dir(), root_hash, sources, layer)


def _sibling(disk: str, role: str) -> str:
    """Return the address of another step for the same variant as the disk image `disk`."""
    directory, _, name = disk.partition(":")
    if disk == IMAGE and role == "tree-layer":
        directory = "os/rootfs"
    return f"{directory}:{role}" if disk == IMAGE or name == "image" else f"{disk}-{role}"


def _extension(sources: Sources, disk: str, name: str) -> str:
    """Return the address of the target that builds an extension for the disk image `disk`."""
    if name in sources.brand.extensions:
        name = f"extension-{name}"
    elif sources.brand.id == DEFAULT_BRAND and sources.variant.is_x86:
        name = f"{name}-sysext"
    return f"{disk.partition(':')[0]}:{sources.variant.base.role(name)}"


def _outputs(target: str) -> Path:
    directory, _, name = target.partition(":")
    return repo_root() / "dist" / directory.replace("/", ".") / name

"""Build images of the work tree for a machine, and record the baselines for `./strake push`.

`./strake push` sends a developer's edits to a running machine. A *baseline* records the digests of
the sources and the files of a built image, so that `push` can tell what has changed since. The list
of files comes from the *layer*, which is the output of the build step `tree-layer`.
"""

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
    target = _quickest(image_target(brand, variant.flavor, variant.architecture))
    sources = Sources.of(repo_root(), brand, variant)
    layer = _sibling(target, "tree-layer")
    before = sources.digests()
    directory = image_dir(run_build(target, unnamed=(layer,)).artifacts)
    # If a file was saved during the build, the image may or may not have that edit, so no baseline
    # can describe it.
    if sources.digests() == before:
        _record(directory, before, _outputs(layer))
    return directory


def build_tree(brand: str, variant: Variant) -> Path:
    """Build only the root file system, and return its archive. Raises BuildError or BrandError."""
    disk = image_target(brand, variant.flavor, variant.architecture)
    target = _sibling(_quickest(disk), "tree")
    run_build(target)
    return _outputs(target) / "root.tar"


def build_development(sources: Sources, extensions: Collection[str]) -> DevelopmentImage:
    """Build a development image, and each of `extensions` that the brand has.

    If a source file is saved during the build, the build is repeated, so that the returned digests
    describe the image. Raises BuildError or BrandError.
    """
    brand = sources.brand
    variant = sources.variant
    disk = image_target(brand.directory.name, variant.flavor, variant.architecture)
    target = _sibling(_quickest(disk), "development")
    layer = _sibling(_quickest(disk), "tree-layer")
    available = {*extension_names.STANDARD, *brand.extensions}.difference(brand.removed.parts)
    extension_targets = {
        name: _extension(sources, disk, name) for name in sorted(available.intersection(extensions))
    }
    before_build = None
    digests = sources.digests()
    while before_build != digests:
        run_build(target, unnamed=(layer, *extension_targets.values()))
        before_build, digests = digests, sources.digests()
    images = {name: _outputs(part) / f"{name}.raw" for name, part in extension_targets.items()}
    return DevelopmentImage(_outputs(target), _outputs(layer), images, digests)


def _record(image: Path, sources: Digests, layer: Path) -> None:
    root_hash = json.loads((image / "slot.json").read_text())["root_hash"]
    baseline.record(baselines_dir(), root_hash, sources, layer)


def _quickest(disk: str) -> str:
    """Return the disk image that does not wait for mypyc, if `disk` has one, or else `disk`.

    A vendor's brand has none, so that a vendor tries the very image that a cut would release.
    """
    return "os/interpreted:metal" if disk == "os/image:metal" else disk


def _sibling(disk: str, role: str) -> str:
    """Return the address of another step for the same variant as the disk image `disk`.

    `role` names the step. For the role `development`, there are three forms:

        os/image:strake       gives os/image:development
        os/brands/acme:image  gives os/brands/acme:development
        os/image:metal        gives os/image:metal-development

    The one exception is the tree of os/image:strake, which is in os/rootfs.
    """
    directory, _, name = disk.partition(":")
    if disk == IMAGE and role.startswith("tree"):
        return f"os/rootfs:{role}"
    if disk == IMAGE or name == "image":
        return f"{directory}:{role}"
    return f"{disk}-{role}"


def _extension(sources: Sources, disk: str, name: str) -> str:
    """Return the address of the target that builds an extension for the disk image `disk`.

    A brand's own extension `agent` is built by `extension-agent`. The standard extension `docker`
    is built by `docker-sysext` in the default brand on x86-64, and otherwise by `docker`. Flavors
    share their extensions, so only another architecture adds a prefix, as in `arm64-docker`.
    """
    if name in sources.brand.extensions:
        name = f"extension-{name}"
    elif sources.brand.id == DEFAULT_BRAND and sources.variant.is_x86:
        name = f"{name}-sysext"
    return f"{disk.partition(':')[0]}:{sources.variant.base.role(name)}"


def _outputs(target: str) -> Path:
    """Return where Pants puts a target's outputs: dist/os.rootfs/tree for os/rootfs:tree."""
    directory, _, name = target.partition(":")
    return repo_root() / "dist" / directory.replace("/", ".") / name

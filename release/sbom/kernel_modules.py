"""SBOM components for a brand's kernel modules, from the outputs of their build step.

A DKMS package is a Debian package with the source of a driver. A purl is a package URL.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from types import MappingProxyType

from release.sbom import collect, debs
from release.sbom.model import Component, File, Role
from tools.brand import Brand
from tools.debian.deb import Deb
from tools.image import module_bundle
from tools.image.tree.nodes import Node, content
from tools.sandbox import guest


@dataclass(frozen=True, slots=True)
class Described:
    """The drivers in the image or in one extension.

    Attributes:
        packages: the DKMS packages among them, by name.
        origins: the origins that tree.json records for their files.
        other_files: the part's files that belong to no driver.
    """

    components: tuple[Component, ...]
    packages: Mapping[str, debs.PackageInfo]
    origins: frozenset[str]
    other_files: tuple[File, ...]


def describe(
    step: guest.Step,
    brand: Brand,
    version: str,
    system: Component | None,
    extension: str = "",
    *,
    owners: Mapping[str, str] = MappingProxyType({}),
) -> Described:
    """Describe the drivers in an extension, or else in the image. `version` is the release's.

    `owners` maps each path to the origin of the file that ended up there. If that is not the
    driver, the driver's file was replaced, for example by an overlay, and is left out.
    """
    drivers = [driver for driver in brand.kernel_modules if driver.extension == extension]
    if module_bundle.INPUT not in step.inputs or not drivers:
        return Described((), {}, frozenset(), ())
    built = module_bundle.load(step.inputs[module_bundle.INPUT])
    offered = built.files(module_bundle.part_of(extension)).values()
    nodes = [node for node in offered if owners.get(node.path, node.origin) == node.origin]
    components = []
    packages = {}
    origins = set()
    for driver in drivers:
        facts = built.facts["drivers"][driver.name]
        component = Component(
            name=f"{brand.id}-kernel-module-{driver.name}",
            version=facts["version"] or version,
            role=Role.OWN,
            supplier=brand.vendor,
        )
        if name := facts["package"]:
            path = step.build / f"{driver.name}.deb"
            path.write_bytes(content(built.files(module_bundle.PACKAGES), path.name))
            packages[name] = debs.describe({name: path}, jobs=1)[name]
            component = _of_package(path, packages[name], system, is_vendors=bool(driver.path))
        origins.add(facts["origin"])
        driver_nodes = (node for node in nodes if node.origin == facts["origin"])
        components.append(
            replace(
                component,
                licence=driver.licence or component.licence,
                summary=component.summary or f"Kernel modules for Linux {built.facts['kernel']}",
                files=tuple(sorted(_files(driver_nodes))),
            )
        )
    others = _files(node for node in nodes if node.origin not in origins)
    return Described(tuple(components), packages, frozenset(origins), tuple(others))


def _of_package(
    path: Path, info: debs.PackageInfo, system: Component | None, *, is_vendors: bool
) -> Component:
    """Return a DKMS package's component. `is_vendors` means that the brand supplies the .deb."""
    name = info.metadata.name
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    entry = {"name": name, "arch": Deb(path).control().get("architecture", "all"), "sha256": digest}
    (component,) = collect.packages({name: info}, [entry], {}, system)
    if is_vendors:
        # A purl would make scanners take a vendor's package for one of Debian's.
        component = replace(component, role=Role.OWN, purl="", source=None)
    return replace(component, links=())


def _files(nodes: Iterable[Node]) -> Iterator[File]:
    for node in nodes:
        if node.blob is not None:
            sha1 = hashlib.sha1(node.blob.read(), usedforsecurity=False).hexdigest()
            yield File(node.path, node.blob.sha256, sha1)

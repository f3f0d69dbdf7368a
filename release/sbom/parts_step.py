"""Build step that writes the SBOMs of the system extensions and of the toolbox.

A *set* is a named group of locked Debian packages, which make up one extension or the toolbox.

Inputs: `brand`, `version`, `lock` (which says what is in each set), `notices.json`, and
`extensions` if the brand has its own. Debs: the packages of the sets. Parameters: `sets`, the
brand's `extensions`, and `architecture`.

Outputs: SET.spdx.json and SET.cdx.json, and the same two for each extension-NAME.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from release.sbom import collect, debs, documents, kernel_modules
from release.sbom.model import Component, File, Role
from services.lib.release.version import load_version
from tools.brand import load_brand
from tools.image import flavor
from tools.image.tree.nodes import from_directory
from tools.sandbox import guest

_TOOLBOX = "toolbox"


def build(step: guest.Step) -> None:
    """Write the output files."""
    brand = load_brand(step.inputs["brand"])
    version = load_version(step.inputs["version"])
    architecture = flavor.architecture(step)
    whole = documents.of_architecture(
        documents.bom(brand, version, step.epoch, components=(), texts={}), architecture
    )
    guest.progress(f"read the licences of {len(step.debs)} packages")
    described = debs.describe(step.debs, step.jobs)
    distribution = collect.distribution(described)
    locked = json.loads(step.inputs["lock"].read_text("utf-8"))["packages"]
    notices = collect.locked_notices(step.inputs)

    def own(name: str, licence: str) -> Component:
        return Component(
            f"{brand.id}-{name}", whole.version, Role.OWN, licence=licence, supplier=brand.vendor
        )

    # The parts that are made of Debian packages.
    for name in step.params["sets"]:
        members = [package for package in locked if name in package["sets"]]
        package_info = {package["name"]: described[package["name"]] for package in members}
        listed = list(collect.packages(package_info, members, {}, distribution))
        static, texts = collect.static_code(listed, distribution, notices)
        components = (
            *static,
            own(name, documents.OWN_LICENCE),
            *([distribution] if distribution else []),
            *listed,
        )
        part = documents.of_part(whole, name, name if name == _TOOLBOX else f"extension {name}")
        texts |= collect.licence_texts(package_info)
        documents.write(replace(part, components=components, texts=texts), step.out, name)
    # The brand's own extensions, which are made of overlays and kernel modules.
    for name in step.params.get("extensions", ()):
        by_path = _overlay_files(step.inputs["extensions"] / name, architecture.name)
        files = tuple(sorted(by_path.values()))
        part = documents.of_part(whole, name, f"extension {name}")
        owners = dict.fromkeys(by_path, collect.BRAND)
        drivers = kernel_modules.describe(
            step, brand, whole.version, distribution, name, owners=owners
        )
        components = (
            replace(own(name, brand.licence), files=tuple(sorted((*files, *drivers.other_files)))),
            *([distribution] if distribution and drivers.packages else []),
            *drivers.components,
        )
        part = replace(part, components=components, texts=collect.licence_texts(drivers.packages))
        documents.write(part, step.out, f"extension-{name}")


def _overlay_files(folder: Path, architecture: str) -> dict[str, File]:
    """Return an extension's files by path. Those for the architecture replace the common ones."""
    overlays = (folder / "overlay", folder / architecture / "overlay")
    existing = (overlay for overlay in overlays if overlay.is_dir())
    return {file.path: file for overlay in existing for file in _files(overlay)}


def _files(overlay: Path) -> Iterator[File]:
    for node in from_directory(overlay, collect.BRAND):
        if node.blob is not None:
            sha1 = hashlib.sha1(node.blob.read(), usedforsecurity=False).hexdigest()
            yield File(node.path, node.blob.sha256, sha1)


if __name__ == "__main__":
    guest.main(build)

"""Build step that writes a release's SBOMs, package list and symbol list.

Inputs: `tree` (root.tar, tree.json), `kernel` (kernel.json, bzImage), `brand`, `version`, and
`locks` (hashed pip requirements and their licences). Debs: the image's packages and the kernel
source package. Parameters: `shipped`, the Python packages that are in the image, by lock file, and
`extensions`, the package sets among the debs that are system extensions.

Outputs:

    sbom.spdx.json       SPDX 2.3
    sbom.cdx.json        CycloneDX 1.6
    NAME.spdx.json       the packages of each extension, in SPDX
    NAME.cdx.json        the same in CycloneDX
    packages.json        the version, licence and changelog security fixes of every package,
                         including the kernel as `linux`
    packages.json.xz     a compressed copy, which machines use to show what an update changes
    files.json.xz        a compressed copy of tree.json, for the same purpose
    symbols.json         the exported symbols of every shared library
"""

from __future__ import annotations

import json
import lzma
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from release.sbom import collect, cyclonedx, debs, images, spdx, wheels
from release.sbom.copyright import Licences
from release.sbom.model import Bom, Component, File, Role
from release.sbom.symbols import symbols_of
from services.lib.files import sha256
from services.lib.version import Version, load_version
from tools import wheel_licences
from tools.brand import Brand, load_brand
from tools.image import flavor
from tools.sandbox import guest

_SOURCE = "linux-source-"
_LICENCE_OF_LINUX = "GPL-2.0-only WITH Linux-syscall-note"
_WHEEL_SUPPLIER = "Python Package Index"
_OWN_LICENCE = "Apache-2.0"
"""The licence of this repository, as in its LICENSE file."""


def build(step: guest.Step) -> None:
    """Write the output files."""
    step = flavor.with_plain_inputs(step)
    brand, version = load_brand(step.inputs["brand"]), load_version(step.inputs["version"])
    extensions = {
        name: [p for p in step.packages if p["sets"] == [name]]
        for name in step.params.get("extensions", ())
    }
    optional = {p["name"] for packages in extensions.values() for p in packages}
    locked = [
        p for p in step.packages if not p["name"].startswith(_SOURCE) and p["name"] not in optional
    ]
    guest.progress(f"read licences and changelogs of {len(locked)} packages")
    package_info = debs.describe({p["name"]: step.debs[p["name"]] for p in locked}, step.jobs)
    guest.progress("hash the files of the image")
    tree = json.loads((step.inputs["tree"] / "tree.json").read_text())
    archive = step.inputs["tree"] / "root.tar"
    added = images.origins(tree)
    files = collect.files_of(tree, archive, (*package_info, *added))
    source = _source(step)
    distribution = collect.distribution(package_info)
    bom = Bom(
        id=brand.id,
        name=brand.pretty_name(version),
        version=str(version),
        vendor=brand.vendor,
        home=brand.urls.home,
        created=step.epoch,
        components=(
            *own_files(brand, version, files),
            *images.components(brand, added, archive, files),
            kernel(step, source.metadata, brand.vendor, distribution),
            *([distribution] if distribution else []),
            *collect.packages(package_info, locked, files),
            *python_packages(step.inputs["locks"], step.params.get("shipped", {})),
        ),
        texts={k: v for one in package_info.values() for k, v in one.licences.texts.items()},
    )
    (step.out / "sbom.spdx.json").write_text(spdx.render(bom))
    (step.out / "sbom.cdx.json").write_text(cyclonedx.render(bom))
    for name, own in extensions.items():
        described = debs.describe({p["name"]: step.debs[p["name"]] for p in own}, step.jobs)
        extension = extension_bom(bom, name, described, own, distribution)
        (step.out / f"{name}.spdx.json").write_text(spdx.render(extension))
        (step.out / f"{name}.cdx.json").write_text(cyclonedx.render(extension))
    packages = _packages(package_info, source).encode()
    (step.out / "packages.json").write_bytes(packages)
    (step.out / "packages.json.xz").write_bytes(lzma.compress(packages, preset=9))
    listing = (step.inputs["tree"] / "tree.json").read_bytes()
    (step.out / "files.json.xz").write_bytes(lzma.compress(listing))
    guest.progress("list the symbols of libraries")
    with tarfile.open(archive) as tar:
        found = symbols_of(tar)
    (step.out / "symbols.json").write_text(json.dumps(found, indent=0, sort_keys=True) + "\n")


def extension_bom(
    image: Bom,
    name: str,
    package_info: Mapping[str, debs.PackageInfo],
    locked: Sequence[Mapping[str, Any]],
    distribution: Component | None,
) -> Bom:
    """Return the SBOM of a system extension: its packages, and one component for its own files."""
    identifier = f"{image.id}-{name}"
    own = Component(
        identifier, image.version, Role.OWN, licence=_OWN_LICENCE, supplier=image.vendor
    )
    return replace(
        image,
        id=identifier,
        name=f"{image.name}, extension {name}",
        components=(
            own,
            *([distribution] if distribution else []),
            *collect.packages(package_info, locked, {}, distribution),
        ),
        texts={k: v for one in package_info.values() for k, v in one.licences.texts.items()},
    )


def own_files(
    brand: Brand, version: Version, files: Mapping[str, tuple[File, ...]]
) -> Iterator[Component]:
    """Yield the components for unpackaged files: one for the base and one for the brand."""
    for name, origin, licence in (
        (f"{brand.id}-image", collect.OWN, _OWN_LICENCE),
        (f"{brand.id}-brand", collect.BRAND, brand.licence),
    ):
        yield Component(
            name,
            str(version),
            Role.OWN,
            licence=licence,
            supplier=brand.vendor,
            files=files.get(origin, ()),
        )


def kernel(
    step: guest.Step, metadata: debs.DebMetadata, vendor: str, distribution: Component | None
) -> Component:
    """Return the kernel's component. `metadata` describes the kernel source package.

    The component has the source package's version, because vulnerabilities are tracked by it.
    """
    facts = json.loads((step.inputs["kernel"] / "kernel.json").read_text())
    origin = "as Debian compiled it" if facts.get("prebuilt") else "compiled from Debian's source"
    return Component(
        name="linux",
        version=metadata.version,
        role=Role.KERNEL,
        purl=collect.purl(metadata, "all", distribution),
        licence=_LICENCE_OF_LINUX,
        supplier="Debian" if facts.get("prebuilt") else vendor,
        summary=f"Kernel {facts['version']}, {origin}",
        hashes=(sha256(step.inputs["kernel"] / "bzImage"),),
        source=(metadata.source, metadata.source_version),
    )


def python_packages(locks: Path, shipped: Mapping[str, list[str]]) -> Iterator[Component]:
    """Yield the Python packages in the image, and those used to build, test or cut the release."""
    found: dict[tuple[str, str], Component] = {}
    (listed,) = locks.rglob(wheel_licences.FILE)
    licences = wheel_licences.load(listed)
    for path in sorted(locks.rglob("*.lock")):
        for component in wheels.components(path.read_text(), licences):
            key = component.name, component.version
            if component.name in shipped.get(path.name, ()):
                found[key] = replace(component, role=Role.WHEEL, supplier=_WHEEL_SUPPLIER)
            else:
                found.setdefault(key, component)
    yield from found.values()


def _source(step: guest.Step) -> debs.PackageInfo:
    """Return the kernel source package, with its licence replaced by that of Linux."""
    (name,) = (p["name"] for p in step.packages if p["name"].startswith(_SOURCE))
    package_info = debs.describe({name: step.debs[name]}, step.jobs)[name]
    return replace(package_info, licences=Licences(_LICENCE_OF_LINUX, {}))


def _packages(package_info: Mapping[str, debs.PackageInfo], kernel: debs.PackageInfo) -> str:
    rows = {name: _row(one) for name, one in {**package_info, "linux": kernel}.items()}
    return json.dumps({"version": 1, "packages": rows}, indent=1, sort_keys=True) + "\n"


def _row(one: debs.PackageInfo) -> dict[str, Any]:
    return {
        "version": one.metadata.version,
        "source": one.metadata.source,
        "source_version": one.metadata.source_version,
        "licence": one.licences.expression,
        "changes": [[entry.version, list(entry.fixes)] for entry in one.changes],
    }


if __name__ == "__main__":
    guest.main(build)

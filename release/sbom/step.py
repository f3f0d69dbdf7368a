"""Build step that writes a release's SBOMs, package list and symbol list.

Inputs: `tree` (root.tar, tree.json), `kernel` (kernel.json, bzImage), `brand`, `version`,
`locks` (hashed pip requirements and their licences), and `notices.json` (the copyright files of
statically linked code). Debs: the image's packages, GRUB, the kernel source package, and the set
`mkimage` for systemd-boot and the UKI's stub. Parameters: `shipped`, the Python packages that are
in the image, by lock file, and `images`, the carried container images.

Outputs:

    sbom.spdx.json       SPDX 2.3
    sbom.cdx.json        CycloneDX 1.6
    container-NAME.*     the same two for the packages of each carried container image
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

from release.sbom import carried, collect, debs, documents, images, kernel_modules, wheels
from release.sbom.copyright import Licences
from release.sbom.model import Component, File, Role
from release.sbom.symbols import symbols_of
from services.lib.files import sha256
from services.lib.release.version import Version, load_version
from tools import wheel_licences
from tools.brand import Brand, load_brand, removed_packages
from tools.image import flavor
from tools.sandbox import guest

_SOURCE = "linux-source-"
_LICENCE_OF_LINUX = "GPL-2.0-only WITH Linux-syscall-note"
_WHEEL_SUPPLIER = "Python Package Index"
_DEBIAN_KERNEL = "linux-image-"
_TOOLS = "mkimage"
"""The lock's set of the tools that build the image."""
_EFI_PROGRAMS = "systemd-boot-efi"
"""The only package in that set whose files are shipped."""


def build(step: guest.Step) -> None:
    """Write the output files."""
    step = flavor.with_plain_inputs(step)  # An input such as `metal-tree` becomes `tree`.
    brand = load_brand(step.inputs["brand"])
    version = load_version(step.inputs["version"])
    removed = removed_packages(brand)
    locked = [
        package
        for package in step.packages
        if _is_shipped(package) and package["name"] not in removed
    ]
    guest.progress(f"read licences and changelogs of {len(locked)} packages")
    package_info = debs.describe(
        {package["name"]: step.debs[package["name"]] for package in locked}, step.jobs
    )
    guest.progress("hash the files of the image")
    tree = json.loads((step.inputs["tree"] / "tree.json").read_text())
    archive = step.inputs["tree"] / "root.tar"
    image_origins = images.origins(tree)
    distribution = collect.distribution(package_info)
    owners = {node["path"]: node["origin"] for node in tree}
    drivers = kernel_modules.describe(step, brand, str(version), distribution, owners=owners)
    files = collect.files_of(tree, archive, (*package_info, *image_origins, *drivers.origins))
    kernel_source = _source(step)
    package_components = list(collect.packages(package_info, locked, files))
    linux = kernel(step, _booted(kernel_source, package_components), brand.vendor, distribution)
    linking = [_without_link_to(linux, component) for component in package_components]
    static, texts = collect.static_code(linking, distribution, collect.locked_notices(step.inputs))
    package_info |= drivers.packages
    bom = documents.bom(
        brand,
        version,
        step.epoch,
        (
            *static,
            *own_files(brand, version, files),
            *images.components(brand, image_origins, archive, files),
            linux,
            *drivers.components,
            *([distribution] if distribution else []),
            *package_components,
            *python_packages(step.inputs["locks"], step.params.get("shipped", {})),
        ),
        texts | collect.licence_texts(package_info),
    )
    bom = documents.of_architecture(bom, flavor.architecture(step))
    documents.write(bom, step.out, "sbom")
    for name in step.params.get("images", ()):
        guest.progress(f"list the packages of the container image {name}")
        documents.write(carried.bom(bom, name, archive), step.out, f"container-{name}")
    _write_listings(step, package_info, kernel_source, archive)


def _without_link_to(linux: Component, component: Component) -> Component:
    """Remove the link from a Debian kernel package to its source, which has a component already.

    A component's `links` are the source packages whose code it contains, and each of them normally
    becomes a component for statically linked code.
    """
    if not component.name.startswith(_DEBIAN_KERNEL):
        return component
    return replace(component, links=tuple(link for link in component.links if link != linux.source))


def _write_listings(
    step: guest.Step,
    package_info: Mapping[str, debs.PackageInfo],
    kernel_source: debs.PackageInfo,
    archive: Path,
) -> None:
    """Write the lists of the packages, the files and the symbols."""
    packages = _packages(package_info, kernel_source).encode()
    (step.out / "packages.json").write_bytes(packages)
    (step.out / "packages.json.xz").write_bytes(lzma.compress(packages, preset=9))
    listing = (step.inputs["tree"] / "tree.json").read_bytes()
    (step.out / "files.json.xz").write_bytes(lzma.compress(listing))
    guest.progress("list the symbols of libraries")
    with tarfile.open(archive) as tar:
        symbols = symbols_of(tar)
    (step.out / "symbols.json").write_text(json.dumps(symbols, indent=0, sort_keys=True) + "\n")


def _is_shipped(package: Mapping[str, Any]) -> bool:
    """Return whether a locked package has files in the release.

    Packages that only build the image have none, except for the EFI programs. The kernel's source
    package is left out too, because the kernel gets a component of its own.
    """
    if package["sets"] == [_TOOLS]:
        return bool(package["name"] == _EFI_PROGRAMS)
    return not package["name"].startswith(_SOURCE)


def _booted(source: debs.PackageInfo, listed: Sequence[Component]) -> debs.PackageInfo:
    """Return the kernel's source package, with the version of the kernel that machines boot.

    An image may have Debian's prebuilt kernel, a `linux-image-*` package among `listed`. Debian may
    have built that from another version of the source than the one in our lock, and the result then
    has Debian's version. Otherwise `source` is returned as it is.
    """
    for package in (component for component in listed if component.name.startswith(_DEBIAN_KERNEL)):
        if version := dict(package.links).get(source.metadata.source):
            metadata = replace(source.metadata, version=version, source_version=version)
            return replace(source, metadata=metadata)
    return source


def own_files(
    brand: Brand, version: Version, files: Mapping[str, tuple[File, ...]]
) -> Iterator[Component]:
    """Yield the components for unpackaged files: one for the base and one for the brand."""
    for name, origin, licence in (
        (f"{brand.id}-image", collect.OWN, documents.OWN_LICENCE),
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
    step: guest.Step, source: debs.PackageInfo, vendor: str, distribution: Component | None
) -> Component:
    """Return the kernel's component. `source` is the kernel source package.

    The component has the source package's version, because vulnerabilities are tracked by it.
    """
    metadata = source.metadata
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
        copyright=source.statements,
    )


def python_packages(locks: Path, shipped: Mapping[str, list[str]]) -> Iterator[Component]:
    """Yield the Python packages in the image, and those used to build, test or cut the release.

    `shipped` has the names of the packages in the image, by the name of their lock file. A package
    that one lock ships and another uses as a tool is listed once, as shipped.
    """
    components: dict[tuple[str, str], Component] = {}
    (licences_file,) = locks.rglob(wheel_licences.FILE)
    licences = wheel_licences.load(licences_file)
    for path in sorted(locks.rglob("*.lock")):
        for component in wheels.components(path.read_text(), licences):
            key = component.name, component.version
            if component.name in shipped.get(path.name, ()):
                components[key] = replace(component, role=Role.WHEEL, supplier=_WHEEL_SUPPLIER)
            else:
                components.setdefault(key, component)
    yield from components.values()


def _source(step: guest.Step) -> debs.PackageInfo:
    """Return the kernel source package, with its licence replaced by that of Linux."""
    (name,) = (package["name"] for package in step.packages if package["name"].startswith(_SOURCE))
    package_info = debs.describe({name: step.debs[name]}, step.jobs)[name]
    return replace(package_info, licences=Licences(_LICENCE_OF_LINUX, {}))


def _packages(package_info: Mapping[str, debs.PackageInfo], kernel: debs.PackageInfo) -> str:
    rows = {name: _row(info) for name, info in {**package_info, "linux": kernel}.items()}
    return json.dumps({"version": 1, "packages": rows}, indent=1, sort_keys=True) + "\n"


def _row(info: debs.PackageInfo) -> dict[str, Any]:
    return {
        "version": info.metadata.version,
        "source": info.metadata.source,
        "source_version": info.metadata.source_version,
        "licence": info.licences.expression,
        "changes": [[entry.version, list(entry.fixes)] for entry in info.changes],
    }


if __name__ == "__main__":
    guest.main(build)

"""The list of release artifacts, and the build targets that produce them.

The artifacts are declared in `release/artifacts.toml`, and the disk image formats in
`os/image/formats/formats.toml`. A brand adds its own system extensions and container images in
brand.toml, and each has SBOMs. The release notes are not listed; `release.workflows.cut` adds them.

In a brand with `metal_only`, the metal flavor takes the default flavor's place. Its targets have
the plain names, and it is published in every format.

A *variant* is a flavor on one architecture. A *role* is the name that artifacts.toml gives to a
Pants target, such as `uki` or `metal-tree`, and each brand has its own target for it. The role
`papers` builds the SBOMs.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.errors import ReleaseError
from release.manifest import Kind
from services.lib.release import architectures, flavors, variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat
from tools import brand as brands
from tools.brand import Brand
from tools.formats import table
from tools.formats.table import Format, TemplateValues

ARTIFACTS_FILE = Path("release/artifacts.toml")
FORMATS_FILE = Path("os/image/formats/formats.toml")
DEFAULT_BRAND = brands.DEFAULT_BRAND
BRANDS = Path("os/brands")
PACKAGES = "python"
"""The pseudo target address of the Python packages.

They contain the whole source tree, so they are built outside of Pants, into `dist/python`.
"""
_CERTIFICATE = "certificate"
"""The entry of formats.toml that is not an image. Every release has it, once for all flavors."""
_SBOM_FORMATS = {"spdx": "spdx", "cdx": "cyclonedx"}


@dataclass(frozen=True, slots=True)
class _Row:
    """An entry of artifacts.toml."""

    target: str
    file: str
    name: str
    kind: str
    variant: Variant
    every_architecture: bool
    needs_own_kernel: bool = False


@dataclass(frozen=True, slots=True)
class ArtifactSpec:
    """The declaration of an artifact: `file` from the target at `address`, published as `name`."""

    address: str
    file: str
    name: str
    kind: str

    def path(self, root: Path) -> Path:
        """Return the path below `dist` at which the build writes the file."""
        folder, _, target = self.address.partition(":")
        return root / "dist" / folder.replace("/", ".") / target / self.file


@dataclass(frozen=True, slots=True)
class ArtifactSet:
    """The artifacts of a release, with the address of the build target for each role."""

    specs: tuple[ArtifactSpec, ...]
    addresses: Mapping[str, str]

    @property
    def targets(self) -> tuple[str, ...]:
        """The addresses of the targets to build, without duplicates."""
        addresses = (each.address for each in self.specs if each.address != PACKAGES)
        return tuple(dict.fromkeys(addresses))

    @property
    def packages(self) -> tuple[ArtifactSpec, ...]:
        """The Python packages among the artifacts."""
        return tuple(each for each in self.specs if each.address == PACKAGES)

    def output(self, role: str, file: str, root: Path) -> Path:
        """Return the path of an output file of a role's target. It need not be an artifact."""
        return ArtifactSpec(self.addresses[role], file, "", "").path(root)

    def extension_archives(self, root: Path) -> dict[str, Path]:
        """Return the tar archives that the build made of system extensions, by artifact name."""
        found = {
            each.name: each.path(root).with_suffix(".tar")
            for each in self.specs
            if variants.plain_kind(each.kind) == Kind.SYSEXT
        }
        return {name: path for name, path in found.items() if path.is_file()}

    def by_kind(self, kind: str) -> ArtifactSpec:
        """Return the only artifact of the given kind."""
        (found,) = (each for each in self.specs if each.kind == kind)
        return found


def artifact_set(root: Path, brand: Brand, version: Version) -> ArtifactSet:
    """Return the artifacts that a release of the brand consists of.

    Raises:
        ReleaseError: artifacts.toml is malformed, or two artifacts have the same name.
        FormatError: formats.toml is malformed.
    """
    default, rows, packages = _load(root / ARTIFACTS_FILE)
    addresses = _addresses(default, brand)
    names = TemplateValues({"id": brand.id, "version": str(version)})
    formats = table.load(root / FORMATS_FILE)
    chosen = chosen_formats(formats, brand.formats)
    # The rows of these kinds are replaced by the table of formats, or left out with their format.
    omitted = {
        variant.kind(known.name)
        for known in formats
        for variant in variants.ALL
        if known not in chosen or variant == brand.variants[0]
    }
    specs = [
        ArtifactSpec(
            addresses[row.target], row.file, names.render(row.name, str(ARTIFACTS_FILE)), row.kind
        )
        for row in _rows_of(brand, rows)
        if row.kind not in omitted and row.file.partition(".")[0] not in brand.removed.parts
    ]
    specs += _format_artifacts(brand, version, addresses["formats"], chosen)
    for variant in variants.listed((flavors.DEFAULT,), brand.architectures):
        specs += _own_artifacts(brand, version, addresses, variant)
    if brand.directory.name == DEFAULT_BRAND:
        for kind, pattern in packages.items():
            name = names.render(pattern, str(ARTIFACTS_FILE))
            specs.append(ArtifactSpec(PACKAGES, name, name, kind))
    published_names = [each.name for each in specs]
    for name in published_names:
        if published_names.count(name) > 1:
            raise ReleaseError(f"two artifacts would be named {name}")
    return ArtifactSet(tuple(specs), addresses)


def chosen_formats(formats: Sequence[Format], names: Sequence[str] | None) -> list[Format]:
    """Return the formats that a brand's `formats` selects. Raises ReleaseError."""
    if names is None:
        return list(formats)
    images = [known.name for known in formats if known.name != _CERTIFICATE]
    if unknown := [name for name in names if name not in images]:
        raise ReleaseError(
            f"there is no image format {unknown[0]!r}", f"the formats are: {', '.join(images)}"
        )
    return [known for known in formats if known.name in (*names, _CERTIFICATE)]


def _format_artifacts(
    brand: Brand, version: Version, folder: str, formats: Sequence[Format]
) -> Iterator[ArtifactSpec]:
    """Yield the files of the brand's first variant in each of these formats."""
    for chosen in formats:
        variant = variants.DEFAULT if chosen.name == _CERTIFICATE else brand.variants[0]
        names = TemplateValues({"id": brand.id, "version": variant.suffixed(str(version))})
        for output, pattern in chosen.files.items():
            name = names.render(pattern, str(FORMATS_FILE))
            yield ArtifactSpec(f"{folder}:{chosen.name}", output, name, variant.kind(chosen.name))


def role_of(variant: Variant, role: str) -> str:
    """Return the role of the target that is to a variant what `role` is to the default one."""
    if role == "image":
        return variant.image_role
    return variant.role("sbom" if role == "papers" and not variant.is_x86 else role)


def _rows_of(brand: Brand, rows: Sequence[_Row]) -> Iterator[_Row]:
    """Yield the entries that a brand publishes, with those of its further architectures.

    An entry of the default variant that has no counterpart for metal, such as an extension, is
    published even by a brand with `metal_only`, unless it needs the default flavor's kernel.
    """
    kinds = {row.kind for row in rows}
    for row in rows:
        if row.kind == Kind.MANUAL and not brand.manual:
            continue
        has_metal_twin = variants.METAL.kind(row.kind) in kinds
        is_shared = row.variant == variants.DEFAULT and not (has_metal_twin or row.needs_own_kernel)
        if is_shared or row.variant in brand.variants:
            yield row
    for variant in (each for each in brand.variants if not each.is_x86):
        for row in (each for each in rows if each.every_architecture):
            name, kind = variant.file_name(row.name, "@version@"), variant.kind(row.kind)
            yield _Row(
                role_of(variant, row.target),
                row.file,
                name,
                kind,
                variant,
                every_architecture=False,
            )


def _own_artifacts(
    brand: Brand, version: Version, addresses: Mapping[str, str], variant: Variant
) -> Iterator[ArtifactSpec]:
    """Yield a brand's own extensions for one architecture, and the SBOMs of all that it adds."""
    prefix = f"{brand.id}_{version}-"
    for name in brand.extensions:
        address = f"{BRANDS / brand.directory.name}:{variant.role(f'extension-{name}')}"
        published = f"{prefix}{variant.suffixed(name)}.raw"
        yield ArtifactSpec(address, f"{name}.raw", published, variant.kind(Kind.SYSEXT))
    own = [("parts-sbom", f"extension-{name}", Kind.SYSEXT.value) for name in brand.extensions]
    own += [("papers", f"container-{each.name}", "container") for each in brand.images]
    for role, stem, kind in own:
        for suffix, sbom_format in _SBOM_FORMATS.items():
            yield ArtifactSpec(
                addresses[role_of(variant, role)],
                f"{stem}.{suffix}.json",
                f"{prefix}{variant.suffixed(stem)}.{suffix}.json",
                variant.kind(f"{kind}-{sbom_format}"),
            )


def brand_target(root: Path, brand: Brand, address: str) -> str:
    """Map a target address of the default brand to the corresponding target of `brand`.

    The address of a target that all brands share is returned unchanged.

    Raises:
        ReleaseError: artifacts.toml is malformed.
    """
    default = _load(root / ARTIFACTS_FILE)[0]
    own = dict(zip(default.values(), _addresses(default, brand).values(), strict=True))
    folder, _, name = address.partition(":")
    return f"{own[folder]}:{name}" if folder in own else own.get(address, address)


def _addresses(default: Mapping[str, str], brand: Brand) -> dict[str, str]:
    """Return the target addresses of a brand, keyed by role."""
    addresses = dict(default)
    if brand.directory.name != DEFAULT_BRAND:
        folder = BRANDS / brand.directory.name
        addresses = {role: f"{folder}:{role}" for role in default}
        addresses["formats"], addresses["bios"] = str(folder), default["bios"]
        if not brand.kernel_fragments and not brand.metal_only:
            addresses["kernel"] = default["kernel"]
    if brand.metal_only:
        addresses[variants.METAL.image_role] = addresses["image"]
        prefix = variants.METAL.role("")
        for role in default:
            if (plain := role.removeprefix(prefix)) != role:
                addresses[role] = addresses.get(plain, f"{addresses['formats']}:{plain}")
    return addresses


def _load(path: Path) -> tuple[dict[str, str], list[_Row], dict[str, str]]:
    """Return the default brand's targets by role, the entries, and the Python packages by kind."""
    with toml.parse(textfile.read(path, ReleaseError), str(path), ReleaseError) as top:
        targets = top.table("default").mapping(values=toml.NON_EMPTY)
        target = StringFormat("|".join(map(re.escape, targets)), f"one of {', '.join(targets)}")
        rows = [
            _Row(
                **row.fields("file", "name", "kind"),
                target=row.string("target", target),
                variant=variants.of(
                    architectures.named(row.string("architecture", default="x86-64")),
                    row.string("flavor", default=flavors.DEFAULT),
                ),
                every_architecture="every_architecture" in row
                and row.boolean("every_architecture"),
                needs_own_kernel="needs_own_kernel" in row and row.boolean("needs_own_kernel"),
            )
            for row in top.table_array("artifact", "name", required=True)
        ]
        packages = top.table("packages", required=False).mapping(values=toml.NON_EMPTY)
    return targets, rows, packages

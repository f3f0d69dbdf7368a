"""The list of release artifacts, and the build targets that produce them.

The artifacts are declared in `release/artifacts.toml`, and the disk image formats in
`os/image/formats/formats.toml`. A brand adds its own system extensions and container images in
brand.toml, and each has SBOMs. The release notes are not listed; `release.workflows.cut` adds them.

A *role* is the name that artifacts.toml gives to a Pants target, such as `uki` or `metal-tree`, and
each brand has its own target for it. The role `papers` builds the SBOMs.

A *variant* is a flavor on an architecture. The *default variant* is the lean flavor on x86-64,
whose roles, kinds and file names have no prefix or suffix. A brand's *first variant* is the one
that is published in every image format. That is normally the default variant. If a brand has no
lean flavor, its first variant is metal. The role `metal-tree` then means its target `tree`.
"""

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
"""Each SBOM format's name in a file name, and its name in an artifact's kind."""


@dataclass(frozen=True, slots=True)
class _Row:
    """An entry of artifacts.toml.

    Attributes:
        target: the role of the target that builds it.
        every_architecture: whether a brand that is also built for arm64 has such a file for arm64.
        needs_own_kernel: whether it needs the kernel that the lean flavor compiles.
    """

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
        addresses = (spec.address for spec in self.specs if spec.address != PACKAGES)
        return tuple(dict.fromkeys(addresses))

    @property
    def packages(self) -> tuple[ArtifactSpec, ...]:
        """The Python packages among the artifacts."""
        return tuple(spec for spec in self.specs if spec.address == PACKAGES)

    def output(self, role: str, file: str, root: Path) -> Path:
        """Return the path of an output file of a role's target. It need not be an artifact."""
        return ArtifactSpec(self.addresses[role], file, "", "").path(root)

    def extension_archives(self, root: Path) -> dict[str, Path]:
        """Return the tar archives that the build made of system extensions, by artifact name."""
        found = {
            spec.name: spec.path(root).with_suffix(".tar")
            for spec in self.specs
            if variants.plain_kind(spec.kind) == Kind.SYSEXT
        }
        return {name: path for name, path in found.items() if path.is_file()}

    def by_kind(self, kind: str) -> ArtifactSpec:
        """Return the only artifact of the given kind."""
        (found,) = (spec for spec in self.specs if spec.kind == kind)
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
    # artifacts.toml has rows for some image formats of metal and arm64, such as the kind
    # `metal-iso`. That row is omitted if the brand has not chosen the format `iso`. It is also
    # omitted if metal is the brand's first variant, because `_format_artifacts` then lists the ISO.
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
        # An extension's file is named after its part, so removing `docker` drops docker.raw.
        if row.kind not in omitted and row.file.partition(".")[0] not in brand.removed.parts
    ]
    specs += _format_artifacts(brand, version, addresses["formats"], chosen)
    # Extensions and container images are built once for each architecture, whatever the flavors.
    # The default variant stands for x86-64.
    for variant in variants.listed((flavors.LEAN,), brand.architectures):
        specs += _own_artifacts(brand, version, addresses, variant)
    if brand.directory.name == DEFAULT_BRAND:
        for kind, pattern in packages.items():
            name = names.render(pattern, str(ARTIFACTS_FILE))
            specs.append(ArtifactSpec(PACKAGES, name, name, kind))
    published_names = [spec.name for spec in specs]
    for name in published_names:
        if published_names.count(name) > 1:
            raise ReleaseError(f"two artifacts would be named {name}")
    return ArtifactSet(tuple(specs), addresses)


def chosen_formats(formats: Sequence[Format], names: Sequence[str] | None) -> list[Format]:
    """Return the formats with these `names`, or all if `names` is None. Raises ReleaseError.

    `names` is the brand's setting `formats`. The certificate is always included.
    """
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
        # The certificate serves all flavors. As a file of the default variant, it gets no suffix.
        variant = variants.LEAN if chosen.name == _CERTIFICATE else brand.variants[0]
        names = TemplateValues({"id": brand.id, "version": variant.suffixed(str(version))})
        for output, pattern in chosen.files.items():
            name = names.render(pattern, str(FORMATS_FILE))
            yield ArtifactSpec(f"{folder}:{chosen.name}", output, name, variant.kind(chosen.name))


def role_of(variant: Variant, role: str) -> str:
    """Return a variant's counterpart of a role of the default variant.

    Usually the variant's name is a prefix: `uki` becomes `metal-uki` or `arm64-uki`. But `image`
    becomes plain `metal` or `arm64`, and on arm64 `papers` becomes `arm64-sbom`.
    """
    if role == "image":
        return variant.image_role
    return variant.role("sbom" if role == "papers" and not variant.is_x86 else role)


def _rows_of(brand: Brand, rows: Sequence[_Row]) -> Iterator[_Row]:
    """Yield the entries that a brand publishes, with those of its further architectures.

    A brand publishes the entries of its variants. A brand without the lean flavor
    still publishes some of that flavor's entries: those that all flavors share, such as
    docker.raw. An entry is shared if metal has no entry of the same kind, and it does not need the
    lean flavor's kernel.
    """
    kinds = {row.kind for row in rows}
    for row in rows:
        if row.kind == Kind.MANUAL and not brand.manual:
            continue
        has_metal_twin = variants.METAL.kind(row.kind) in kinds
        is_shared = row.variant == variants.LEAN and not (has_metal_twin or row.needs_own_kernel)
        if is_shared or row.variant in brand.variants:
            yield row
    for variant in brand.variants:
        if not variant.is_x86:
            yield from (_for_variant(row, variant) for row in rows if row.every_architecture)


def _for_variant(row: _Row, variant: Variant) -> _Row:
    name = variant.file_name(row.name, "@version@")
    kind = variant.kind(row.kind)
    return _Row(
        role_of(variant, row.target), row.file, name, kind, variant, every_architecture=False
    )


def _own_artifacts(
    brand: Brand, version: Version, addresses: Mapping[str, str], variant: Variant
) -> Iterator[ArtifactSpec]:
    """Yield a brand's own extensions for one architecture, and SBOMs of those and its images."""
    prefix = f"{brand.id}_{version}-"
    for name in brand.extensions:
        address = f"{BRANDS / brand.directory.name}:{variant.role(f'extension-{name}')}"
        published = f"{prefix}{variant.suffixed(name)}.raw"
        yield ArtifactSpec(address, f"{name}.raw", published, variant.kind(Kind.SYSEXT))
    # For each SBOM: the role that builds it, the stem of its file name, and its kind's prefix.
    own = [("parts-sbom", f"extension-{name}", Kind.SYSEXT.value) for name in brand.extensions]
    own += [("papers", f"container-{image.name}", "container") for image in brand.images]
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
    # The role `formats` has a directory as its address. Each target in it keeps its name.
    return f"{own[folder]}:{name}" if folder in own else own.get(address, address)


def _addresses(default: Mapping[str, str], brand: Brand) -> dict[str, str]:
    """Return the target addresses of a brand, keyed by role.

    `default` has the default brand's addresses. Another brand has its own target for each role,
    such as os/brands/acme:uki, with three exceptions:

    - `formats` is the directory os/brands/acme, which has a target for each format.
    - `bios`, the BIOS loader, is the default brand's target.
    - `kernel` is the default brand's target, unless the brand has kernel fragments or is not lean.

    Without lean, the roles of metal point to the targets without a prefix: `metal-uki` to
    os/brands/acme:uki, and `metal-iso` to the format's target, os/brands/acme:iso.
    """
    addresses = dict(default)
    if brand.directory.name != DEFAULT_BRAND:
        folder = BRANDS / brand.directory.name
        addresses = {role: f"{folder}:{role}" for role in default}
        addresses["formats"] = str(folder)
        addresses["bios"] = default["bios"]
        if not brand.kernel_fragments and brand.has_own_kernel:
            addresses["kernel"] = default["kernel"]
    if not brand.has_own_kernel:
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
                    row.string("flavor", default=flavors.LEAN),
                ),
                every_architecture="every_architecture" in row
                and row.boolean("every_architecture"),
                needs_own_kernel="needs_own_kernel" in row and row.boolean("needs_own_kernel"),
            )
            for row in top.table_array("artifact", "name", required=True)
        ]
        packages = top.table("packages", required=False).mapping(values=toml.NON_EMPTY)
    return targets, rows, packages

"""Resolve a brand's packages on top of the base image, whose packages keep their locked versions.

The base image leaves out some dependencies of its own packages, such as adduser. A brand's package
is treated differently: it gets all of its dependencies. It also gets Debian's essential packages,
which any package may use without declaring a dependency. The brand's lock has these sets:

    brand            the packages that the image gets
    brand-tools      the packages with which the build installs them, such as fakeroot
    brand-emulator   in the lock of x86-64, the emulator that runs the scripts of arm64 packages

A package that conflicts with an optional package of the base replaces it, as chrony replaces
systemd-timesyncd. A conflict with any other package of the base is an error.
"""

import hashlib
import json
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import quote

from release.branding.brand import firmware, wheels
from release.errors import ReleaseError
from services.lib import files
from tools import optional_parts, package_settings
from tools.brand import Brand
from tools.debian import commands, hold, local_files, package_list, resolve, third_party
from tools.debian.archive import SuiteIndex
from tools.debian.catalogue import Catalogue
from tools.debian.errors import DebianError, ResolveError
from tools.debian.lock import NATIVE, VENDOR, Lock, LockedPackage
from tools.debian.package_list import PackageSet
from tools.install import rules
from tools.install.step import BRAND, DEBCONF, EMULATOR, IMAGE, TOOLS


class BrandPackagesError(ReleaseError):
    """A brand's packages cannot be installed on top of the locked base image."""


@dataclass(frozen=True, slots=True)
class Resolved:
    """A brand's lock for one architecture, and the base's packages that conflict with it."""

    lock: Lock
    replaced: tuple[str, ...] = ()


def resolve_packages(
    root: Path, brand: Brand, base: Lock, catalogue: Catalogue, held: Iterable[LockedPackage] = ()
) -> Resolved:
    """Return the lock for the catalogue's architecture. The `held` packages keep their versions.

    `root` is the source tree, and `base` is the lock of the base image. The `catalogue` has
    Debian's package indices for one architecture.

    Raises:
        BrandPackagesError: the packages cannot be installed.
        DebianError: a download failed, or a .deb file or an archive's index is invalid.
    """
    # `own` are the brand's .deb files, which always keep their versions.
    own = _local_packages(brand, catalogue)
    firmware_packages = firmware.packages(brand, base, catalogue)
    kept = {package.name: package for package in held if _can_be_kept(package, brand)} | own
    archives = tuple(_archive_indices(brand, catalogue))
    try:
        solver = _Solver(root, brand, base, catalogue, archives)
        resolved = solver.solve(own, kept, firmware_packages)
    except BrandPackagesError:  # As on Debian, contrib and non-free are used only on request.
        solver = _Solver(root, brand, base, catalogue.with_all_components, archives)
        resolved = solver.solve(own, kept, firmware_packages)
    # The metal flavor adds packages to the base, and the brand may need one of those too. An image
    # cannot have two versions of one package. So if the brand got another version than the metal
    # flavor has, resolve again, with every shared package held at the metal flavor's version.
    metal = {package.name: package for package in base.packages if "metal" in package.sets}
    shared = [package for package in resolved.lock.packages if package.name in metal]
    if any(package.sha256 != metal[package.name].sha256 for package in shared):
        as_in_metal = {package.name: metal[package.name] for package in shared}
        # `own` comes last, so that the brand's .deb files win over the metal flavor's packages.
        resolved = solver.solve(own, kept | as_in_metal | own, firmware_packages)
    return resolved


def _can_be_kept(package: LockedPackage, brand: Brand) -> bool:
    """Return whether a locked package has the wanted version, and a source that is listed."""
    pinned = package_settings.pinned_versions(brand.packages)
    if pinned.get(package.name, package.version) != package.version:
        return False
    return package.is_debian or any(
        package.url.startswith(f"{archive.url}/") for archive in brand.archives
    )


def digests(root: Path, brand: Brand) -> dict[str, str]:
    """Return two digests of what brand.toml asks for. Raises LockError.

    The digest under `brand` covers the names of the packages. The digest under `brand-tools` covers
    all other settings that affect the lock, such as .deb files and apt archives. A lock stores both
    as `wanted`, and is stale once they differ from the current ones.
    """
    listed = package_list.load(commands.package_list_path(root))
    (image,) = (package_set for package_set in listed.sets if package_set.name == IMAGE)
    names = tuple(sorted(package_settings.debian_names(brand.packages)))
    # `image.omit` has the dependencies that the base leaves out. A brand may list one of them.
    omitted = set(image.omit) - set(names)
    paths = [name for name in brand.packages if package_settings.is_file(name)]
    paths += [archive.key for archive in brand.archives]
    paths += [DEBCONF] if (brand.directory / DEBCONF).exists() else []
    other_settings = [
        {path: _digest(brand.directory / path) for path in sorted(paths)},
        [[apt.name, apt.url, apt.suite, apt.components] for apt in brand.archives],
        brand.removed.packages,
        brand.architectures,
        [rule.files for rule in brand.first_boot],
        *sorted(filter(package_settings.is_wheel, brand.packages)),
        *sorted(brand.drivers),
        *sorted(package_settings.pinned_versions(brand.packages).items()),
    ]
    return {
        BRAND: PackageSet(BRAND, names, tuple(sorted(omitted)), IMAGE).digest,
        TOOLS: hashlib.sha256(json.dumps(other_settings).encode()).hexdigest()[:16],
    }


def _digest(path: Path) -> str:
    return files.sha256(path) if path.is_file() else ""


def _local_packages(brand: Brand, catalogue: Catalogue) -> dict[str, LockedPackage]:
    """Return the brand's .deb files for the catalogue's architecture, and put them in the store.

    A brand with two architectures may list agent_1.0_amd64.deb and agent_1.0_arm64.deb. Each
    package must have exactly one file that fits this architecture, or BrandPackagesError is raised.
    """
    paths = [package for package in brand.packages if package.endswith(".deb")]
    paths += wheels.packaged(brand.directory, catalogue.architecture)
    everything = [local_files.locked(brand.directory, path) for path in paths]
    found: dict[str, LockedPackage] = {}
    for package in everything:
        if package.arch not in (catalogue.architecture, "all"):
            continue
        if (first := found.setdefault(package.name, package)) != package:
            raise BrandPackagesError(
                f"{first.local_path} and {package.local_path} are both the package {package.name}",
                "list only one of them in brand.toml",
            )
    for package in everything:
        if package.name not in found:
            raise BrandPackagesError(
                f"{package.local_path} is for {package.arch}, and no listed file has"
                f" {package.name} for {catalogue.architecture}",
                "add that file to packages in brand.toml",
            )
    local_files.add_to_store(found.values(), brand.directory, catalogue.store)
    return found


class _Solver:
    """The base and the indices against which one brand is resolved."""

    def __init__(
        self,
        root: Path,
        brand: Brand,
        base: Lock,
        catalogue: Catalogue,
        archives: Iterable[SuiteIndex],
    ) -> None:
        self._root = root
        self._brand = brand
        self._base = base
        self._catalogue = catalogue
        self._image = {package.name: package for package in base.subset(IMAGE)}
        self._indices = (*catalogue.indices, *archives)
        has_rules = (root / rules.DIRECTORY / rules.FILE).exists()
        self._rules = rules.load(root / rules.DIRECTORY) if has_rules else rules.InstallRules()

    def solve(
        self, own: Iterable[str], held: dict[str, LockedPackage], needed: Iterable[str]
    ) -> Resolved:
        """Resolve the packages that brand.toml names, and the brand's .deb files.

        Args:
            own: the names of the packages in those files.
            held: the packages that keep their versions, by name.
            needed: the packages with the firmware of the brand's drivers.
        """
        catalogue = replace(self._catalogue, indices=self._indices)
        names = package_settings.debian_names(self._brand.packages)
        self._check_names(names, own, catalogue)
        controls = catalogue.controls(
            package for package in held.values() if package.name not in self._image
        )
        # Two changes to the indices keep apt from updating packages. A held package is listed only
        # with its locked version, and a package of the base image is not listed at all.
        indices = hold.indices_without(hold.indices_holding(self._indices, controls), self._image)
        candidates = resolve.Candidates(indices)
        wanted = sorted(
            {*names, *own, *needed, *self._catalogue.candidates.essential()} - self._image.keys()
        )
        shipped = self._extend(self._with_pinned_versions(wanted), candidates)
        self._check_replaced(shipped.removed)
        sets = {BRAND: shipped.added, TOOLS: self._extend(self._rules.tools, candidates).added}
        if self._brand.architectures and catalogue.architecture == NATIVE:
            sets[EMULATOR] = self._extend(self._rules.emulator, candidates).added
        packages = self._entries(sets, held)
        suites = tuple(index.locked for index in self._indices)
        ordered = tuple(packages[name] for name in sorted(packages))
        lock = Lock(self._base.epoch, suites, ordered, digests(self._root, self._brand))
        return Resolved(lock, tuple(sorted(shipped.removed)))

    def _with_pinned_versions(self, wanted: Iterable[str]) -> list[str]:
        """Write a pinned package as `NAME=VERSION`. The base must have no other version."""
        pinned = package_settings.pinned_versions(self._brand.packages)
        for name in pinned.keys() & self._image.keys():
            if (version := self._image[name].version) != pinned[name]:
                raise BrandPackagesError(f"the base has {name} {version}", self._edit_hint)
        return [f"{name}={pinned[name]}" if name in pinned else name for name in wanted]

    def _extend(self, names: Sequence[str], candidates: resolve.Candidates) -> resolve.Extension:
        """Return what apt adds to the base's packages, and removes, to install `names`."""
        if not names:
            return resolve.Extension((), ())
        present = [
            package
            for package in self._image.values()
            if package.name not in self._brand.removed.packages
        ]
        system = self._catalogue.controls(present).values()
        with tempfile.TemporaryDirectory(prefix="strake-apt-") as name:
            try:
                return resolve.extend(
                    system, names, candidates, Path(name), self._catalogue.apt_get
                )
            except ResolveError as error:
                raise BrandPackagesError(
                    f"{self._subject} cannot be installed: {error.message}",
                    f"{self._edit_hint}; if a package of the base is too old, update the base",
                ) from error

    def _entries(
        self, sets: Mapping[str, Iterable[resolve.Candidate]], held: dict[str, LockedPackage]
    ) -> dict[str, LockedPackage]:
        # A package that is in several sets gets one entry, which names all of them.
        packages: dict[str, LockedPackage] = {}
        for set_name, chosen in sets.items():
            for candidate in chosen:
                name = candidate.fields["package"]
                if name not in packages:
                    packages[name] = replace(held.get(name) or self._entry(candidate), sets=())
                packages[name] = replace(packages[name], sets=(*packages[name].sets, set_name))
        return packages

    def _entry(self, candidate: resolve.Candidate) -> LockedPackage:
        """Return a lock entry. One from a brand's archive gets its URL, and a made-up pool path.

        That path starts with `VENDOR`, which tells such a package from one of Debian's.
        """
        if candidate.archive != VENDOR:
            return candidate.locked(())
        (archive,) = (apt for apt in self._brand.archives if apt.name == candidate.suite)
        url = f"{archive.url}/{quote(candidate.fields['filename'])}"
        sha256 = third_party.sha256_of(self._catalogue, url, candidate.fields)
        package = replace(candidate, fields={**candidate.fields, "sha256": sha256}).locked(())
        return replace(
            package,
            pool=f"{VENDOR}/{archive.name}/{package.name}/{package.name}_{package.arch}.deb",
            url=url,
        )

    def _check_names(self, names: Iterable[str], own: Iterable[str], catalogue: Catalogue) -> None:
        for name in names:
            if name not in self._image and name not in own and catalogue.newest(name) is None:
                raise BrandPackagesError(
                    f"{self._subject}: there is no package {name} in the suites", self._edit_hint
                )
        for name in (*names, *own):
            if name in self._brand.removed.packages:
                raise BrandPackagesError(f"{name} is both added and removed", self._edit_hint)
        for name in own:
            if name in self._image:
                raise BrandPackagesError(
                    f"the base has the package {name}, so a .deb file cannot have that name",
                    "give your package another name",
                )

    def _check_replaced(self, removed: Iterable[str]) -> None:
        """Raise BrandPackagesError unless the brand can do without these packages of the base.

        `removed` are the packages that conflict with the brand's. Each must be in the table of
        optional packages. If that table says that a part of the system needs the package, the brand
        must also have removed that part in brand.toml.
        """
        for name in removed:
            entry = optional_parts.PACKAGES.get(name)
            if entry is None or set(entry.needed_by) - set(self._brand.removed.parts):
                user = entry.needed_by[0] if entry else "the system"
                raise BrandPackagesError(
                    f"{self._subject} conflict with {name}, which {user} needs", self._edit_hint
                )

    @property
    def _subject(self) -> str:
        architecture = self._catalogue.architecture
        return f"the packages of {self._brand.name}" + (
            "" if architecture == NATIVE else f" for {architecture}"
        )

    @property
    def _edit_hint(self) -> str:
        return f"edit packages in the [add] table of {self._brand.directory / 'brand.toml'}"


def _archive_indices(brand: Brand, catalogue: Catalogue) -> Iterable[SuiteIndex]:
    for archive in brand.archives:
        try:
            yield third_party.fetch_index(
                catalogue,
                name=archive.name,
                url=archive.url,
                suite=archive.suite,
                components=archive.components,
                key=brand.directory / archive.key,
            )
        except DebianError as error:
            raise BrandPackagesError(
                f"the apt archive {archive.name}: {error.message}",
                "check its url, suite, components and key in brand.toml",
            ) from error

"""Resolve the base's and the brands' packages again, either all of them or only the named ones.

The *base* is Strake's own list of packages, which each brand extends with a lock of its own. Both
have a lock for each architecture.

- If packages are named, only those move, with whatever their new versions require.
- A *hold* in a brand's holds.toml keeps a package at its version. A full update leaves a held
  package out, and an update that names or requires it is refused.
- No package goes back to an older version.
- A *product*, which is a brand in a git repository of its own, cannot change the base's lock.

A lock puts each package into *sets* by its use, such as `image` for the root file system or
`kbuild` for compiling the kernel. A `Catalogue` reads the mirror's indices. The *archive* is the
release repository's copy of the packages that cuts have used.
"""

import functools
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

from release.branding.brand import packages as brand_packages
from release.branding.brand import resolution
from release.branding.brand.holds import FILE as HOLDS_FILE
from release.branding.brand.holds import PackageHold
from release.contents.drivers import lock as module_lock
from release.workflows.bump.errors import BumpError
from release.workflows.sources import archive
from services.lib import files
from services.lib.release.debian_version import Version
from tools.brand import Brand
from tools.debian import commands, hold, local_files, origins, package_list, source_lock, sources
from tools.debian import lock as locks
from tools.debian.catalogue import Catalogue
from tools.debian.deb822 import Stanza
from tools.debian.lock import NATIVE, Lock, LockedPackage

_BASE_HINT = "these packages belong to the base, so update the base"
_OPTIONAL_SETS = archive.TEST_SETS | {"crossbuild", "dkms"}
"""The sets that the archive may lack, because only tests or some brands use them."""


@dataclass(frozen=True, slots=True)
class Relocked:
    """A lock before and after the update.

    Attributes:
        path: the lock's file.
        is_used: whether any brand is built for the lock's architecture. If none is, the lock's
            packages are not downloaded.
        brand: the brand, if this is the lock of the packages that a brand adds. It is None for the
            base's lock, and for the lock of the tools that build kernel modules.
        replaced: the base's packages that conflict with those of the brand.
    """

    path: Path
    before: Lock
    after: Lock
    architecture: str = NATIVE
    is_used: bool = True
    brand: Brand | None = None
    replaced: tuple[str, ...] = ()

    @property
    def is_changed(self) -> bool:
        """Whether the lock must be written. A newer date of the indices alone does not count.

        It must if a package or its sets changed, or if someone edited a set's definition in the
        package list. `wanted` has a digest of each definition.
        """
        old, new = (
            {(package.sha256, package.sets) for package in lock.packages}
            for lock in (self.before, self.after)
        )
        is_edited = any(
            self.after.wanted.get(name) != was for name, was in self.before.wanted.items()
        )
        return old != new or is_edited


@dataclass(frozen=True, slots=True)
class Plan:
    """The locks that change, and why packages that were not named had to be updated too.

    `kept_back` has a line for each update that a hold prevents.
    """

    locks: tuple[Relocked, ...]
    required: Mapping[str, str]
    kept_back: tuple[str, ...] = ()


def plan(
    root: Path,
    brands: Sequence[Brand],
    only: Collection[str],
    catalogue: Catalogue,
    *,
    built: Brand,
    frozen_base: bool = False,
    holds: Sequence[PackageHold] = (),
) -> Plan:
    """Resolve the new locks, without writing them.

    Args:
        brands: the brands whose locks and architectures count.
        only: the source or binary names to update. If there are none, everything is updated.
        built: the brand that is to be released. A package that this brand does not use, such as a
            test tool, is updated even if `only` does not name it, if its locked version can no
            longer be downloaded. See `_unavailable_unused`.
        frozen_base: whether only the brands' packages may change, as in a product.

    Raises:
        BumpError: a name is unknown or held, or the mirror is older than the lock.
        DebianError: the packages cannot be resolved, or one that is to be kept is unavailable.
    """
    architectures = commands.architectures_of(commands.package_list_path(root))
    scopes = [_Scope.of(root, brands, name, catalogue) for name in architectures]
    if frozen_base:
        scopes = [scope for scope in scopes if scope.is_used]
    names = _with_sources(only, scopes)
    current_holds = _holds_by_name(holds, scopes)
    kept_back: list[str] = []
    changed: list[Relocked] = []
    required: dict[str, str] = {}
    for scope in scopes:
        named, also_required = _select(names, scope, built, frozen_base=frozen_base)
        if scope.is_used:
            required = also_required | required  # The first architecture's reason wins.
        # If a shipped package had to be updated on this architecture, treat it as named on the
        # following ones, so that it is updated there too.
        shipped = {package.name for package in scope.base.packages if sources.shipped_sets(package)}
        names |= _with_sources(shipped.intersection(also_required), [scope])
        kept = _kept_back(current_holds, scope, built)
        # `stays` tells whether a package keeps its locked version.
        if only:
            moving = {*named, *also_required}
            _refuse_held(kept, moving)
            stays = _all_but(moving)
        else:
            stays = kept.__contains__
            kept_back += (str(entry) for entry in kept.values() if entry.update and scope.is_used)
        _require_available(kept, scope)
        relocked = _relock(root, scope, stays, frozen_base=frozen_base)
        _refuse_removed(kept, relocked)
        changed += relocked
    for new_lock in changed:
        _refuse_downgrades(new_lock)
    return Plan(tuple(changed), required, tuple(sorted(set(kept_back))))


@dataclass(frozen=True, slots=True)
class _KeptPackage:
    """A package that a hold keeps at `version`.

    `update` is the version that the mirror has instead, or "" if the mirror has no other.
    """

    name: str
    version: str
    update: str
    cause: PackageHold

    def __str__(self) -> str:
        return (
            f"{self.name} {self.version}, not {self.update}, for the hold on {self.cause.package}"
        )


def _holds_by_name(
    holds: Sequence[PackageHold], scopes: Sequence[_Scope]
) -> dict[str, PackageHold]:
    """Return the holds that have not expired, by the name of the package that they hold.

    A hold on a binary package, such as libssl3, is also listed under the package's source, openssl.
    If openssl has a hold of its own, the entry for openssl is that hold.
    """
    by_name = {entry.package: entry for entry in holds if not entry.expired}
    if not by_name:
        return {}
    locked = {
        name for scope in scopes for installation in scope.installations for name in installation
    }
    for name in sorted(locked.intersection(by_name)):
        for_source = dict.fromkeys(sorted(_with_sources([name], scopes)), by_name[name])
        by_name = for_source | by_name  # The existing entries win.
    return by_name


def _all_but(names: Collection[str]) -> Callable[[str], bool]:
    return lambda name: name not in names


def _kept_back(
    holds: Mapping[str, PackageHold], scope: _Scope, built: Brand
) -> dict[str, _KeptPackage]:
    """Return the packages of one architecture that the holds keep at their version."""
    if not holds:
        return {}
    newest = functools.cache(scope.catalogue.newest)
    # Suppose that no brand is built for arm64, and the held version of a package is no longer
    # available for arm64. The hold is then ignored there, so that the update does not fail.
    gone = {} if scope.is_used else _unavailable_unused(scope, (), built)
    kept = {}
    for installation in scope.installations:
        for name, cause in hold.kept_back(holds, installation, newest).items():
            version = installation[name]["version"]
            offered = (newest(name) or installation[name])["version"]
            if name not in gone:
                update = "" if offered == version else offered
                kept[name] = _KeptPackage(name, version, update, holds[cause])
    return kept


def _require_available(kept: Mapping[str, _KeptPackage], scope: _Scope) -> None:
    """Raise BumpError if a held package can no longer be downloaded."""
    needed = [
        *(package for _, lock in scope.own for package in lock.packages),
        *scope.base.subset("image"),
    ]
    for package in needed:
        if package.name in kept and not scope.catalogue.available_controls([package]):
            raise BumpError(
                f"neither the mirror nor the cache has {package.name} {package.version}, but "
                f"{kept[package.name].cause}",
                "get it from Debian's snapshot archive (see STRAKE_DEBIAN_SNAPSHOT), cut a release "
                "on a host that has it, or remove the hold",
            )


def _refuse_removed(kept: Mapping[str, _KeptPackage], relocked: Sequence[Relocked]) -> None:
    """Raise BumpError if a held package has dropped out of the locks, as nothing needs it now."""
    before = {package.name for lock in relocked for package in lock.before.packages}
    after = {package.name for lock in relocked for package in lock.after.packages}
    if removed := sorted(kept.keys() & (before - after)):
        raise BumpError(
            f"this would remove {removed[0]}, but {kept[removed[0]].cause}",
            "also hold the package that needs it, or remove the hold",
        )


def _refuse_held(kept: Mapping[str, _KeptPackage], moving: Collection[str]) -> None:
    """Raise BumpError if a held package is among `moving`, and the mirror has another version."""
    for name, package in kept.items():
        if package.update and name in moving:
            raise BumpError(
                f"this would update {name}, but {package.cause}",
                f"to update it, remove the hold from the brand's {HOLDS_FILE}, and commit that",
            )


@dataclass(frozen=True)
class _Scope:
    """The locks of one architecture: that of the base, and those of the brands with packages.

    Attributes:
        is_used: whether a brand is built for the architecture. x86-64 always counts.
        own: each brand that adds packages, with its lock.
        origin: the catalogue that `plan` was given. `catalogue` derives this architecture's own.
        with_modules: the brands that have a further lock, for building kernel modules.
    """

    architecture: str
    is_used: bool
    base: Lock
    own: Sequence[tuple[Brand, Lock]]
    origin: Catalogue
    with_modules: Sequence[Brand] = ()

    @classmethod
    def of(cls, root: Path, brands: Sequence[Brand], name: str, catalogue: Catalogue) -> _Scope:
        users = [brand for brand in brands if name in brand_packages.debian_architectures(brand)]
        own = [
            (brand, brand_packages.load_brand_lock(brand, name))
            for brand in users
            if brand.packages
        ]
        for brand, lock in own:
            local_files.add_to_store(lock.packages, brand.directory, catalogue.store)
        base = locks.load(commands.lock_path(root, name))
        with_modules = [brand for brand in users if name == NATIVE and module_lock.is_needed(brand)]
        is_used = name == NATIVE or bool(users)
        return cls(name, is_used, base, own, catalogue, with_modules)

    @property
    def catalogue(self) -> Catalogue:
        return self.origin.for_architecture(self.architecture)

    @property
    def module_tools(self) -> Sequence[LockedPackage]:
        """The base's packages that the locks of kernel modules extend."""
        return self.base.subset(module_lock.BASE_SET) if self.with_modules else ()

    @functools.cached_property
    def installations(self) -> list[dict[str, Stanza]]:
        """For each group of packages that is installed together, the control fields by name.

        The base comes first, then each brand's image, and then each brand's tools for modules.
        """
        images = ((*self.base.subset("image"), *lock.packages) for _, lock in self.own)
        modules = (
            (*self.module_tools, *module_lock.load(brand).packages) for brand in self.with_modules
        )
        return list(map(self.catalogue.assumed_controls, (self.base.packages, *images, *modules)))


def _relock(
    root: Path, scope: _Scope, stays: Callable[[str], bool], *, frozen_base: bool
) -> list[Relocked]:
    """Resolve the locks of one architecture again, and return those that change.

    A package for whose name `stays` returns True keeps its version. All others are updated.
    """
    base = scope.base
    catalogue = scope.catalogue
    architecture = scope.architecture

    def staying(packages: Iterable[LockedPackage]) -> list[LockedPackage]:
        return [package for package in packages if stays(package.name)]

    new_base = base
    if not frozen_base:
        listed = package_list.load(commands.package_list_path(root), architecture)
        new_base = commands.resolve_lock(listed, catalogue, staying(base.packages))
        new_base = new_base.with_set_dates(base)
    base_path = commands.lock_path(root, architecture)
    relocked_base = Relocked(base_path, base, new_base, architecture, scope.is_used)
    all_locks = [relocked_base]
    if not relocked_base.is_changed:
        new_base = base  # It will not be written, so the brands are resolved against the old lock.
    for brand, before in scope.own:
        resolved = resolution.resolve_packages(
            root, brand, new_base, catalogue, staying(before.packages)
        )
        path = brand_packages.lock_path(brand, architecture)
        all_locks.append(
            Relocked(
                path, before, resolved.lock, architecture, brand=brand, replaced=resolved.replaced
            )
        )
    for brand in scope.with_modules:
        before = module_lock.load(brand)
        after = module_lock.resolve(root, brand, new_base, catalogue, staying(before.packages))
        all_locks.append(Relocked(brand.directory / module_lock.FILE, before, after))
    return [relocked for relocked in all_locks if relocked.is_changed]


def write(relocked: Relocked, catalogue: Catalogue) -> source_lock.Gaps:
    """Write a lock, with its source lock and notices. Raises DebianError and OSError."""
    catalogue = catalogue.for_architecture(relocked.architecture)
    # Add the indices of contrib and non-free, if the lock has a package that the others lack.
    catalogue = catalogue.offering(
        package.name for package in relocked.after.packages if package.is_debian
    )
    relocked.path.parent.mkdir(exist_ok=True)
    files.write(relocked.path, locks.dump(relocked.after).encode())
    return source_lock.update(relocked.path.parent, relocked.after.packages, catalogue)


def record_installations(root: Path, store: Path, relocked: Sequence[Relocked]) -> list[str]:
    """Test-install the written locks of each brand. Return notes. Raises StrakeError."""
    notes = []
    brands_by_id = {lock.brand.id: lock.brand for lock in relocked if lock.brand}
    for brand in brands_by_id.values():
        names = brand_packages.debian_architectures(brand)
        written = {name: brand_packages.load_brand_lock(brand, name) for name in names}
        replaced = {name for lock in relocked if lock.brand is brand for name in lock.replaced}
        notes += brand_packages.record_installation(root, store, brand, written, replaced)
    return notes


def _with_sources(names: Collection[str], scopes: Sequence[_Scope]) -> set[str]:
    """Return `names`, and the source package of each binary package among them.

    A binary package may exist on only one architecture, but its source has the same name on all.

    Raises:
        BumpError: no architecture has a package or source of one of the names.
    """
    if not names:
        return set()
    installations = [installation for scope in scopes for installation in scope.installations]
    for name in names:
        # None means an unknown name. That does not depend on the mirror, so the lookup is a stub.
        if all(
            hold.selected(name, installation, lambda _: None) is None
            for installation in installations
        ):
            raise _unknown(name, installations)
    source_names = {
        origins.source(installation[name]).name
        for installation in installations
        for name in names
        if name in installation
    }
    return {*names, *source_names}


def _select(
    only: Collection[str], scope: _Scope, built: Brand, *, frozen_base: bool
) -> tuple[set[str], dict[str, str]]:
    """Work out which packages of one architecture an update of the names in `only` moves.

    Returns:
        the binary packages that the names stand for, such as all that are built from the same
        source, and the further packages that must be updated with them, each with the reason.
    """
    if not only:
        return set(), {}
    newest = functools.cache(scope.catalogue.newest)
    named: set[str] = set()
    for name in only:
        for installation in scope.installations:
            named.update(hold.selected(name, installation, newest) or ())

    # The first installation is the base's.
    changeable = scope.installations[1:] if frozen_base else scope.installations
    required = {} if frozen_base else _unavailable_unused(scope, named, built)
    # What one installation requires may require more in another. Repeat until nothing is added.
    while True:
        moving = {*named, *required}
        added: dict[str, str] = {}
        for installation in changeable:
            added |= hold.with_required(moving, installation, newest)
        if not added:
            break
        required |= added
    if frozen_base:
        _refuse_base_packages(scope, named, required)
    return named, required


def _refuse_base_packages(scope: _Scope, named: set[str], required: Collection[str]) -> None:
    """Raise BumpError if a product's update would have to change packages of the base."""
    of_base = {package.name for package in (*scope.base.subset("image"), *scope.module_tools)}
    of_product = {
        name for installation in scope.installations[1:] for name in installation
    } - of_base
    # If the product has none of the named packages, all of them are refused. That includes those of
    # the base's other sets, such as a compiler, which are not in `of_base`.
    is_any_own = bool(named & of_product)
    refused = (of_base & {*named, *required}) if is_any_own else named
    if refused:
        raise BumpError(
            f"a product cannot update {', '.join(sorted(refused))}",
            _BASE_HINT,
            command="./strake base update",
        )


def _unavailable_unused(scope: _Scope, named: Collection[str], built: Brand) -> dict[str, str]:
    """Return the packages whose locked version is gone, and that the brand `built` does not use.

    For example, the user updates only openssl. The mirror has meanwhile dropped the locked version
    of a test tool, which no cut has archived. Resolving the lock would fail on that tool, and hold
    up the fix. So the tool is updated too, unasked. Each package maps to the reason for the report.
    """
    is_built = scope.architecture in brand_packages.debian_architectures(built)
    optional = set(_OPTIONAL_SETS)
    if scope.architecture == NATIVE:
        optional |= archive.unused_sets(built)
    unused = [
        package
        for package in scope.base.packages
        if not is_built or optional.issuperset(package.sets)
    ]
    module_locks = [(brand, module_lock.load(brand)) for brand in scope.with_modules]
    for brand, lock in (*scope.own, *module_locks):
        if brand.directory != built.directory:
            unused += lock.packages
    lost = set(unused) - scope.catalogue.available_controls(unused).keys()
    return {
        package.name: "the locked version is gone" for package in lost if package.name not in named
    }


def _unknown(name: str, installations: Iterable[Mapping[str, Stanza]]) -> BumpError:
    known = {"kernel"}  # This name stands for all packages of the kernel.
    for installation in installations:
        known |= {*installation, *(origins.source(fields).name for fields in installation.values())}
    close = get_close_matches(name, known, 3)
    return BumpError(
        f"no locked package or source package is named {name!r}",
        f"did you mean {' or '.join(close)}?"
        if close
        else f"the names are in os/packages/packages.lock and {sources.FILE}",
    )


def _refuse_downgrades(relocked: Relocked) -> None:
    older = [
        f"{change.name} {change.before} -> {change.after}"
        for change in locks.changes(relocked.before, relocked.after)
        if change.before and change.after and Version(change.after) < Version(change.before)
    ]
    if older:
        raise BumpError(
            f"the mirror has older versions than the lock: {', '.join(older)}",
            "use a mirror that is up to date; to go back on purpose, lock its versions",
            command="./strake lock",
        )

"""The lock of the Debian packages that a brand's kernel modules are built from, and built with.

It extends the base's set `dkms`, as the brand's own lock extends `image`. It therefore names no
kernel, and stays valid when the base gets a new one. sources.lock is beside it.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

from release.errors import ReleaseError
from tools import module_settings
from tools.brand import Brand
from tools.debian import commands, package_list, source_lock, sources
from tools.debian import lock as locks
from tools.debian.catalogue import Catalogue
from tools.debian.errors import LockError, ResolveError
from tools.debian.lock import Lock, LockedPackage
from tools.debian.package_list import PackageSet

FILE = module_settings.DIRECTORY / "packages.lock"
BASE_SET = "dkms"

_TOOLS = "module-tools"
"""The set of all packages in the lock."""
_SHIPPED = "modules"
"""The set of the DKMS packages, whose code is shipped."""
_EMPTY = Lock(0, (), (), {})


class ModulePackagesError(ReleaseError):
    """The packages of a brand's kernel modules cannot be resolved."""


def is_needed(brand: Brand) -> bool:
    """Return whether the brand's modules name any Debian package."""
    return bool(module_settings.packages_to_lock(brand.kernel_modules))


def load(brand: Brand) -> Lock:
    """Return the brand's lock, or an empty one if the file is missing or invalid."""
    try:
        return locks.load(brand.directory / FILE)
    except LockError:
        return _EMPTY


def is_stale(brand: Brand) -> bool:
    """Return whether the lock is missing, or was made for other packages than brand.toml names."""
    return load(brand).wanted != _digests(brand)


def update(
    root: Path,
    store: Path,
    brand: Brand,
    held: Callable[[Catalogue], Iterable[LockedPackage]] = lambda _: (),
) -> tuple[Lock, list[str]]:
    """Write or remove the lock and its companions. Return it, and warnings about its sources.

    `held` returns the packages that keep their versions.

    Raises:
        ModulePackagesError: the packages cannot be resolved.
        DebianError: the mirror is unreachable, or an index is invalid.
    """
    path = brand.directory / FILE
    if not is_needed(brand):
        for name in (path.name, sources.FILE, source_lock.NOTICES):
            path.with_name(name).unlink(missing_ok=True)
        return _EMPTY, []
    catalogue = commands.open_catalogue(root, store).offering(_names(brand))
    old_lock = load(brand)
    new_lock = resolve(
        root, brand, locks.load(commands.lock_path(root)), catalogue, held(catalogue)
    )
    if replace(new_lock, suites=old_lock.suites, epoch=old_lock.epoch) == old_lock:
        new_lock = old_lock  # only the mirror's date has changed
    path.parent.mkdir(exist_ok=True)
    path.write_text(locks.dump(new_lock), "utf-8")
    return new_lock, source_lock.update(path.parent, new_lock.packages, catalogue).lines()


def resolve(
    root: Path, brand: Brand, base: Lock, catalogue: Catalogue, held: Iterable[LockedPackage] = ()
) -> Lock:
    """Return the lock for the base lock `base`. The `held` packages keep their versions.

    Raises:
        ModulePackagesError: a package does not exist, or does not fit the base's tools.
    """
    listed = package_list.load(commands.package_list_path(root))
    names = _names(brand)
    (base_set,) = (package_set for package_set in listed.sets if package_set.name == BASE_SET)
    module_set = PackageSet(_TOOLS, names, tuple(sorted({*base_set.omit} - {*names})), BASE_SET)
    of_base = {package.name: package for package in base.subset(BASE_SET)}
    kept = {**{package.name: package for package in held}, **of_base}
    try:
        resolved = commands.resolve_lock(
            replace(listed, sets=(base_set, module_set)), catalogue.offering(names), kept.values()
        )
    except ResolveError as error:
        raise ModulePackagesError(
            error.message.replace(f"set {_TOOLS}", f"the kernel modules of {brand.name}", 1),
            f"edit the [[{module_settings.TABLE}]] tables of {brand.directory / 'brand.toml'}",
        ) from error
    shipped = module_settings.debian_packages(brand.kernel_modules)
    # The lock has the packages that brand.toml names, and their dependencies that the base lacks.
    packages = tuple(
        replace(package, sets=(_TOOLS, _SHIPPED) if package.name in shipped else (_TOOLS,))
        for package in resolved.packages
        if package.name in names or package.name not in of_base
    )
    return Lock(base.epoch, resolved.suites, packages, _digests(brand)).with_set_dates(load(brand))


def _names(brand: Brand) -> tuple[str, ...]:
    return module_settings.packages_to_lock(brand.kernel_modules)


def _digests(brand: Brand) -> dict[str, str]:
    sets = {_TOOLS: _names(brand), _SHIPPED: module_settings.debian_packages(brand.kernel_modules)}
    return {name: PackageSet(name, names, (), BASE_SET).digest for name, names in sets.items()}

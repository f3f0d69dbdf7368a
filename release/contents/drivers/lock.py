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

_TOOLS, _SHIPPED = "module-tools", "modules"
"""The set of all packages in the lock, and that of the DKMS packages, whose code is shipped."""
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
    before = load(brand)
    after = resolve(root, brand, locks.load(commands.lock_path(root)), catalogue, held(catalogue))
    if replace(after, suites=before.suites, epoch=before.epoch) == before:
        after = before  # only the mirror's date has changed
    path.parent.mkdir(exist_ok=True)
    path.write_text(locks.dump(after), "utf-8")
    return after, source_lock.update(path.parent, after.packages, catalogue).lines()


def resolve(
    root: Path, brand: Brand, base: Lock, catalogue: Catalogue, held: Iterable[LockedPackage] = ()
) -> Lock:
    """Return the lock for the base lock `base`. The `held` packages keep their versions.

    Raises:
        ModulePackagesError: a package does not exist, or does not fit the base's tools.
    """
    listed = package_list.load(commands.package_list_path(root))
    names = _names(brand)
    (tools,) = (each for each in listed.sets if each.name == BASE_SET)
    own = PackageSet(_TOOLS, names, tuple(sorted({*tools.omit} - {*names})), BASE_SET)
    fixed = {each.name: each for each in base.subset(BASE_SET)}
    kept = {**{each.name: each for each in held}, **fixed}
    try:
        resolved = commands.resolve_lock(
            replace(listed, sets=(tools, own)), catalogue.offering(names), kept.values()
        )
    except ResolveError as error:
        raise ModulePackagesError(
            error.message.replace(f"set {_TOOLS}", f"the kernel modules of {brand.name}", 1),
            f"edit the [[{module_settings.TABLE}]] tables of {brand.directory / 'brand.toml'}",
        ) from error
    shipped = module_settings.debian_packages(brand.kernel_modules)
    packages = tuple(
        replace(each, sets=(_TOOLS, _SHIPPED) if each.name in shipped else (_TOOLS,))
        for each in resolved.packages
        if each.name in names or each.name not in fixed
    )
    return Lock(base.epoch, resolved.suites, packages, _digests(brand)).with_set_dates(load(brand))


def _names(brand: Brand) -> tuple[str, ...]:
    return module_settings.packages_to_lock(brand.kernel_modules)


def _digests(brand: Brand) -> dict[str, str]:
    sets = {_TOOLS: _names(brand), _SHIPPED: module_settings.debian_packages(brand.kernel_modules)}
    return {name: PackageSet(name, names, (), BASE_SET).digest for name, names in sets.items()}

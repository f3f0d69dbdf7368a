"""Lock a brand's Debian packages.

packages.lock has the packages for x86-64, and each further architecture has a packages.lock in a
subdirectory. install.lock has the UIDs and GIDs of the packages' accounts, for all architectures.

The build installs a brand's packages with dpkg, which runs their maintainer scripts. The tools for
that are the lock's set `brand-tools`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from release.branding.brand import holds, migration, resolution, trial, wheels
from release.branding.brand.resolution import Resolved
from release.contents.drivers import lock as module_lock
from release.contents.drivers import targets as modules
from services.lib import files
from services.lib.release import architectures
from tools import install_lock, package_settings
from tools.brand import Brand, BrandError
from tools.debian import commands, fetch
from tools.debian import lock as locks
from tools.debian.errors import LockError
from tools.debian.lock import NATIVE, Lock
from tools.install.step import BRAND, IMAGE, TOOLS

FILE = "packages.lock"
CONTAINERFILE = "Containerfile"

_EMPTY_LOCK = Lock(0, (), (), {})


def lock_packages(
    root: Path,
    store: Path,
    brand: Brand,
    note: Callable[[str], None],
    keep_versions: bool = False,
    all_holds: Sequence[holds.PackageHold] = (),
) -> Lock:
    """Resolve the brand's packages, and write its locks. Return the x86-64 lock.

    With `keep_versions`, packages are only added and removed. `note` receives what the vendor
    should know, such as the services that no preset enables.

    Raises:
        BrandPackagesError: the packages cannot be resolved.
        StrakeError: a download or the trial installation failed. Nothing is written then.
    """
    wheels.update(root, brand, debian_architectures(brand), keep_versions=keep_versions)
    by_architecture: dict[str, Resolved] = {}
    to_lock = debian_architectures(brand) if brand.packages else ()
    for name in to_lock:
        base = locks.load(commands.lock_path(root, name))
        before = load_brand_lock(brand, name)
        catalogue = commands.open_catalogue(root, store, architecture=name)
        from_archives = [package for package in before.packages if not package.local_path]
        held = from_archives if keep_versions else holds.kept(all_holds, from_archives, catalogue)
        resolved = resolution.resolve_packages(root, brand, base, catalogue, held)
        fetch.ensure(resolved.lock.packages, store)  # The mirror may drop them before a build.
        # Keep the old lock if only the mirror's date has changed.
        is_same = replace(resolved.lock, suites=before.suites) == before
        by_architecture[name] = replace(resolved, lock=before) if is_same else resolved
    new_locks = {name: resolved.lock for name, resolved in by_architecture.items()}
    replaced = {package for resolved in by_architecture.values() for package in resolved.replaced}
    for line in record_installation(root, store, brand, new_locks, replaced):
        note(line)
    _write_locks(brand, new_locks)
    modules.update_extensions(brand)
    return new_locks.get(NATIVE, _EMPTY_LOCK)


def _write_locks(brand: Brand, new_locks: Mapping[str, Lock]) -> None:
    """Write the lock of each architecture in `new_locks`, and delete those of the others."""
    for name in locks.ARCHITECTURES:
        path = lock_path(brand, name)
        if name in new_locks:
            path.parent.mkdir(exist_ok=True)
            files.write(path, locks.dump(new_locks[name]).encode())
        else:
            path.unlink(missing_ok=True)


def record_installation(
    root: Path, store: Path, brand: Brand, new: Mapping[str, Lock], replaced: Iterable[str]
) -> list[str]:
    """Update install.lock for the `new` lock of each architecture. Return notes for the vendor.

    If the locks have packages to install with dpkg, a trial installation finds their accounts.
    Otherwise, for example after the last package was removed, install.lock keeps only its UIDs and
    GIDs. Machines may still have files with those owners, so the IDs are never given out again.

    `replaced` are the packages of the base that the brand's packages replace. Raises StrakeError.
    """
    if any(TOOLS in lock.sets for lock in new.values()):
        return trial.record(root, store, brand, new, replaced)
    path = brand.directory / install_lock.FILE
    if path.exists():
        ids = replace(install_lock.load(path), privileged=(), replaced=())
        files.write(path, install_lock.dump(ids).encode())
    return []


def debian_architectures(brand: Brand) -> tuple[str, ...]:
    """Return Debian's names of all architectures of a brand."""
    return (NATIVE, *(architectures.named(name).debian for name in brand.architectures))


def lock_path(brand: Brand, architecture: str = NATIVE) -> Path:
    """Return the path of a brand's lock for an architecture. The file need not exist."""
    return locks.for_architecture(brand.directory / FILE, architecture)


def load_brand_lock(brand: Brand, architecture: str = NATIVE) -> Lock:
    """Return a brand's lock, or an empty lock if the file is missing or invalid."""
    try:
        return locks.load(lock_path(brand, architecture))
    except LockError:
        return _EMPTY_LOCK


def lock_is_stale(root: Path, brand: Brand) -> bool:
    """Return whether the brand's lock is missing or was generated for a different package list.

    It also returns True for a brand that lists no packages, since no lock fits that brand.

    Raises:
        LockError: the lock or packages.toml cannot be read.
    """
    paths = [lock_path(brand, name) for name in debian_architectures(brand)]
    if not all(map(Path.is_file, paths)) or not brand.packages:
        return True
    # A lock's `wanted` has digests of the settings that it was made for.
    wanted = resolution.digests(root, brand)
    return any(locks.load(path).wanted != wanted for path in paths)


def require_current_format(root: Path, brand: Brand) -> None:
    """Raise BrandError if the brand was locked for another base, and so cannot be built."""
    migration.require_complete_settings(brand)
    lock = load_brand_lock(brand) if brand.packages else _EMPTY_LOCK
    command = f"./strake brand lock {brand.directory.name}"
    # `wanted` has the digests of the settings. A lock in the earlier format has none under TOOLS.
    if lock.wanted and TOOLS not in lock.wanted:
        raise BrandError(
            f"{brand.name} was locked by an earlier version of Strake",
            "lock the brand again",
            command=f"{command} --keep-versions",
        )
    for own in (lock, module_lock.load(brand)):
        if not own.suites:  # The brand has no such lock.
            continue
        suite = locks.load(commands.lock_path(root)).suites[0].name
        if not own.is_of(suite):
            raise BrandError(
                f"{brand.name} was locked for Debian {own.suites[0].name}, but the base is {suite}",
                "lock the brand again",
                command=command,
            )


def require_locked(root: Path, brand: Brand) -> None:
    """Raise BrandError unless a build would have exactly the packages that brand.toml asks for."""
    require_current_format(root, brand)
    if missing := unlocked(root, brand):
        problem = (
            f"the image would lack what brand.toml lists but is not locked: {', '.join(missing)}"
        )
    elif has_stale_lock(root, brand):
        problem = f"the locks of {brand.name} do not match its brand.toml"
    else:
        return
    command = f"./strake brand lock {brand.directory.name} --keep-versions"
    raise BrandError(problem, "lock the brand's packages", command=command)


def has_stale_lock(root: Path, brand: Brand) -> bool:
    """Return whether the lock of a brand's packages, or of its kernel modules, is out of date."""
    if brand.packages and lock_is_stale(root, brand):
        return True
    return module_lock.is_needed(brand) and module_lock.is_stale(brand)


def unlocked(root: Path, brand: Brand) -> list[str]:
    """Return the packages and files that brand.toml lists, but that a build would leave out.

    Raises:
        LockError: a lock or packages.toml cannot be read.
    """
    if not brand.packages or not lock_is_stale(root, brand):
        return []
    locked = [*locks.load(commands.lock_path(root)).subset(IMAGE)]
    for architecture in debian_architectures(brand):
        packages = load_brand_lock(brand, architecture).packages
        locked += (package for package in packages if BRAND in package.sets)
    present = {package.local_path or package.name for package in locked}
    present.update(f"{package.name}={package.version}" for package in locked)
    # Drivers and wheels are not in the lock by these names, but the digest under TOOLS covers them.
    locked_digest = load_brand_lock(brand).wanted.get(TOOLS)
    if locked_digest and locked_digest == resolution.digests(root, brand)[TOOLS]:
        present.update(brand.drivers, filter(package_settings.is_wheel, brand.packages))
    return [name for name in (*brand.packages, *brand.drivers) if name not in present]

"""Lock a brand's Debian packages: write its lock files, and make its BUILD file match.

packages.lock has the packages for x86-64, and each further architecture has a packages.lock in a
subdirectory. install.lock has the UIDs and GIDs of the packages' accounts, for all architectures.

The build installs a brand's packages with dpkg, which runs their maintainer scripts. The tools for
that are the lock's set `brand-tools`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from release.branding.brand import holds, resolution, trial, wheels
from release.branding.brand.resolution import Resolved
from release.contents.drivers import targets as modules
from release.source_tree import settings
from services.lib import files
from services.lib.release import architectures
from services.lib.text import textfile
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
_PLAIN_CALL = re.compile(
    r"^brand_image\((?:\s*(?:"
    r"(?:packages|kernel|containerfile|modules|module_packages|metal_only)=\w+"
    r"|(?:extensions|flavors|architectures|without|drivers)=\[[^\]]*\]|images=\[[^\]:]*\]),?)*\s*\)",
    re.MULTILINE,
)
"""A call that has only the arguments which `update_build_file` writes."""
_DPKG_ARGUMENT = re.compile(r"\bdpkg\s*=\s*(True|False)\b,?[ \t]*")
"""An argument that `brand_image` had up to base 2027-01-05. `update_build_file` removes it."""


def lock_packages(
    root: Path,
    store: Path,
    brand: Brand,
    note: Callable[[str], None],
    keep_versions: bool = False,
    all_holds: Sequence[holds.PackageHold] = (),
) -> Lock:
    """Resolve the brand's packages, and write its locks and BUILD file. Return the x86-64 lock.

    With `keep_versions`, packages are only added and removed. `note` receives what the vendor
    should know, such as the services that no preset enables.

    Raises:
        BrandPackagesError: the packages cannot be resolved.
        StrakeError: a download or the trial installation failed. Nothing is written then.
    """
    wheels.update(root, brand, debian_architectures(brand), keep_versions=keep_versions)
    by_architecture: dict[str, Resolved] = {}
    for name in debian_architectures(brand) if brand.packages else ():
        base, before = locks.load(commands.lock_path(root, name)), load_brand_lock(brand, name)
        catalogue = commands.open_catalogue(root, store, architecture=name)
        from_archives = [package for package in before.packages if not package.local_path]
        held = from_archives if keep_versions else holds.kept(all_holds, from_archives, catalogue)
        resolved = resolution.resolve_packages(root, brand, base, catalogue, held)
        fetch.ensure(resolved.lock.packages, store)  # The mirror may drop them before a build.
        # Keep the old lock if only the mirror's date has changed.
        is_same = replace(resolved.lock, suites=before.suites) == before
        by_architecture[name] = replace(resolved, lock=before) if is_same else resolved
    new = {name: resolved.lock for name, resolved in by_architecture.items()}
    replaced = {package for resolved in by_architecture.values() for package in resolved.replaced}
    for line in record_installation(root, store, brand, new, replaced):
        note(line)
    for name in locks.ARCHITECTURES:
        path = lock_path(brand, name)
        if name in new:
            path.parent.mkdir(exist_ok=True)
            files.write(path, locks.dump(new[name]).encode())
        else:
            path.unlink(missing_ok=True)
    update_build_file(brand)
    return new.get(NATIVE, _EMPTY_LOCK)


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


def update_build_file(brand: Brand) -> None:
    """Make the `brand_image()` call in BUILD match brand.toml, unless the vendor customised it."""
    path = brand.directory / "BUILD"
    flags = {"packages": brand.packages, "kernel": brand.kernel_fragments}
    image_names = [image.name for image in brand.images]
    has_containerfile = (brand.directory / CONTAINERFILE).exists()
    arguments = [f"{name}=True" for name in flags if flags[name]]
    arguments += [f"extensions={json.dumps(brand.extensions)}"] if brand.extensions else []
    arguments += ["containerfile=True"] if has_containerfile else []
    arguments += [f"images={json.dumps(image_names)}"] if brand.images else []
    arguments += [f"flavors={json.dumps(brand.flavors)}"] if brand.flavors else []
    arguments += [f"architectures={json.dumps(brand.architectures)}"] if brand.architectures else []
    arguments += ["metal_only=True"] if brand.metal_only else []
    arguments += [f"without={json.dumps(brand.removed.parts)}"] if brand.removed.parts else []
    arguments += [f"drivers={json.dumps(brand.drivers)}"] if brand.drivers else []
    arguments += modules.arguments(brand)
    modules.update_extensions(brand)
    call = f"brand_image({', '.join(arguments)})"
    before = textfile.read(path)
    if (after := _PLAIN_CALL.sub(call, _DPKG_ARGUMENT.sub("", before))) != before:
        settings.rewrite(path, after)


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


def require_current_format(brand: Brand) -> None:
    """Raise BrandError if the brand was locked by an earlier base, and so cannot be built."""
    build_file = brand.directory / "BUILD"
    has_old_call = build_file.exists() and _DPKG_ARGUMENT.search(textfile.read(build_file))
    lock = load_brand_lock(brand)
    has_old_lock = brand.packages and lock.wanted and TOOLS not in lock.wanted
    if has_old_call or has_old_lock:
        raise BrandError(
            f"{brand.name} was locked by an earlier version of Strake",
            "lock the brand again",
            command=f"./strake brand lock {brand.directory.name} --keep-versions",
        )


def unlocked(root: Path, brand: Brand) -> list[str]:
    """Return the packages and files that brand.toml lists, but that a build would leave out.

    Raises:
        LockError: a lock or packages.toml cannot be read.
    """
    if not brand.packages or not lock_is_stale(root, brand):
        return []
    present = {package.name for package in locks.load(commands.lock_path(root)).subset(IMAGE)}
    for architecture in debian_architectures(brand):
        for package in load_brand_lock(brand, architecture).packages:
            if BRAND in package.sets:
                present.add(package.local_path or package.name)
    if load_brand_lock(brand).wanted.get(TOOLS) == resolution.digests(root, brand)[TOOLS]:
        present.update(brand.drivers, filter(package_settings.is_wheel, brand.packages))
    return [name for name in (*brand.packages, *brand.drivers) if name not in present]

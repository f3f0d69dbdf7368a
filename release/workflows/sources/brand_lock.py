"""Lock the sources of the packages that a brand adds."""

from pathlib import Path

from release.branding.brand.packages import FILE
from tools.debian import commands, source_lock, sources
from tools.debian import lock as locks
from tools.debian.lock import Lock


def lock_brand_sources(root: Path, store: Path, directory: Path, lock: Lock) -> list[str]:
    """Write the source lock and the licence notices beside each package lock of a brand.

    `lock` is the package lock for x86-64. Those of other architectures are read from the brand's
    `directory`. If an architecture has no packages, its two files are removed. Return warnings
    about packages whose sources could not be found.

    Raises:
        DebianError: the mirror is unreachable, or an index is invalid.
    """
    warnings: list[str] = []
    for architecture in locks.ARCHITECTURES:
        path = locks.for_architecture(directory / FILE, architecture)
        packages = lock.packages
        if architecture != locks.NATIVE:
            packages = locks.load(path).packages if path.exists() else ()
        if packages:
            catalogue = commands.open_catalogue(root, store, architecture=architecture)
            # Add the indices of contrib and non-free, if a package is not in the others.
            catalogue = catalogue.offering(
                package.name for package in packages if package.is_debian
            )
            warnings += source_lock.update(path.parent, packages, catalogue).lines()
        else:
            for name in (sources.FILE, source_lock.NOTICES):
                path.with_name(name).unlink(missing_ok=True)
    return list(dict.fromkeys(warnings))

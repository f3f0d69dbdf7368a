"""A brand's own .deb files. They reach the store from the brand's directory, not from a mirror."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from services.lib import files
from tools.debian import store as stores
from tools.debian.deb import Deb
from tools.debian.errors import DebError, PackageError
from tools.debian.lock import LOCAL, LockedPackage

INPUT = "package-files"
"""The input of a build step that has the files, at their paths in the brand's directory."""


def locked(directory: Path, path: str) -> LockedPackage:
    """Return the lock entry of the file `path` in a brand's directory. Raises DebError."""
    file = directory / path
    control = Deb(file).control()
    try:
        name, version, architecture = (
            control[key] for key in ("package", "version", "architecture")
        )
    except KeyError as error:
        raise DebError(
            f"the control file of {path} has no field {error.args[0].title()}"
        ) from error
    size = file.stat().st_size
    digest = files.sha256(file)
    return LockedPackage(name, version, architecture, LOCAL, f"{LOCAL}/{path}", digest, size)


def add_to_store(packages: Iterable[LockedPackage], directory: Path, store: Path) -> None:
    """Copy those of the packages that are files in a brand's directory into the store.

    Raises:
        PackageError: a .deb file is missing from `directory`, or differs from its lock entry.
        StoreError: the store cannot be written.
    """
    for package in packages:
        if not package.local_path:
            continue
        source = directory / package.local_path
        target = stores.blob_path(store, package.sha256)
        if not stores.has_package(source, package):
            problem = "has changed since it was locked" if source.exists() else "is missing"
            raise PackageError(
                f"{package.local_path} {problem}",
                "restore the file, or lock the brand's packages again",
                command="./strake lock --keep-versions",
            )
        if not stores.has_package(target, package):
            with stores.partial(target, package.sha256) as copy, stores.as_store_error(target):
                copy.truncate(0)
                copy.write(source.read_bytes())
                stores.publish(copy, target)

"""Find the files and volumes that belong to containers, whether or not those have a record."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from services.containers.host import paths, systemd
from services.containers.lifecycle.transaction import read
from services.containers.model.names import PREFIX, service_name, volume_owner
from services.containers.units import syntax
from services.lib import files
from services.lib.machine import podman

UNIT_DIRECTORIES = (paths.QUADLETS, paths.RUNTIME_QUADLETS, paths.UNITS)
ENABLED_SOCKETS = paths.UNITS / "sockets.target.wants"


def files_by_owner() -> dict[str, list[PurePosixPath]]:
    """Return the derived files on the host, by the name of their container."""
    found: dict[str, list[PurePosixPath]] = {}
    for directory in UNIT_DIRECTORIES:
        for path in listed(directory, f"{PREFIX}*"):
            if paths.real(path).is_file() and (owner := syntax.owner_of(str(read(path)))):
                link = ENABLED_SOCKETS / path.name
                found.setdefault(owner, []).extend([link, path] if read(link) else [path])
    for path in listed(paths.VARIABLE_FILES, "[!.]*"):
        found.setdefault(path.stem, []).append(path)
    return found


def variable_files(name: str) -> list[PurePosixPath]:
    """Return the files with a container's variables and secrets."""
    return [path for path in listed(paths.VARIABLE_FILES, f"{name}.*") if path.stem == name]


def volumes_by_owner() -> dict[str, list[str]]:
    """Return the volumes that gear has named, by the name of their container."""
    found: dict[str, list[str]] = {}
    for volume in all_volumes():
        if owner := volume_owner(volume):
            found.setdefault(owner, []).append(volume)
    return found


def remove(name: str, derived: Sequence[PurePosixPath]) -> None:
    """Stop a container's units and remove its derived files."""
    systemd.stop([*unit_names(derived), service_name(name)])
    for path in derived:
        paths.real(path).unlink(missing_ok=True)
        files.sync_directory(paths.real(path.parent))
    for path in (paths.handover_lock(name), paths.rejected_image(name)):
        paths.real(path).unlink(missing_ok=True)
    systemd.reload()


def remove_leftovers(names: Sequence[str]) -> None:
    """Remove what an interrupted change has left of containers that have no record."""
    for name, derived in files_by_owner().items():
        if name in names:
            remove(name, derived)


def unit_names(derived: Sequence[PurePosixPath]) -> list[str]:
    """Return the sockets, proxies and timers among derived files.

    A scheduled update is left out, because it may be the one that asks.
    """
    names = (path.name for path in derived if path.parent == paths.UNITS)
    return [name for name in names if not name.endswith(":update.service")]


def listed(directory: PurePosixPath, pattern: str) -> Iterator[PurePosixPath]:
    return (directory / path.name for path in sorted(paths.real(directory).glob(pattern)))


def all_volumes() -> list[str]:
    """Return the names of podman's volumes, including those that are not gear's."""
    return podman.run("volume", "ls", "--quiet").text.split()

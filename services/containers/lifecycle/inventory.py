"""Find the files and volumes that belong to containers, whether or not those have a record.

The *derived* files are those that gear writes from a record: the container's units, their boot
links, and the files with its settings and variables. A further unit of web has a name such as
ctr-web:update.service.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from services.containers.host import paths, supervisor, systemd
from services.containers.lifecycle.transaction import read
from services.containers.model.container import Container
from services.containers.model.names import PREFIX, service_name, volume_owner
from services.containers.units import service, syntax
from services.lib import files
from services.lib.machine import podman

UNIT_DIRECTORIES = (paths.QUADLETS, paths.DEFINITIONS, paths.UNITS)
ENABLED_SOCKETS = paths.UNITS / "sockets.target.wants"


def files_by_owner() -> dict[str, list[PurePosixPath]]:
    """Return the derived files on the host, by the name of their container."""
    found: dict[str, list[PurePosixPath]] = {}
    links = _boot_links()
    for directory in UNIT_DIRECTORIES:
        for path in listed(directory, f"{PREFIX}*"):
            if owner := _owner(path):
                found.setdefault(owner, []).extend([*links.get(path.name, ()), path])
    for path in listed(paths.VARIABLE_FILES, "[!.]*"):
        found.setdefault(path.stem, []).append(path)
    return found


def files_of(name: str) -> list[PurePosixPath]:
    """Return one container's derived files."""
    links = _boot_links()
    found: list[PurePosixPath] = []
    for directory in UNIT_DIRECTORIES:
        for path in listed(directory, f"{PREFIX}{name}[.:]*"):
            if _owner(path) == name:
                found += [*links.get(path.name, ()), path]
    return found + variable_files(name)


def is_stopped_by_owner(container: Container) -> bool:
    """Return whether `docker stop` has stopped a container, whose unit has then been disabled."""
    links = service.boot_links(container)
    is_disabled = bool(links) and not read(links[0])
    return is_disabled and read(service.path(container.name)) == service.text(container)


def is_started(container: Container) -> bool:
    """Return whether a container is meant to run: neither gear nor its owner has stopped it."""
    return container.started and not is_stopped_by_owner(container)


def _owner(path: PurePosixPath) -> str:
    return syntax.owner_of(str(read(path))) if paths.real(path).is_file() else ""


def _boot_links() -> dict[str, list[PurePosixPath]]:
    """Return the links that enable gear's units, by the unit's name."""
    found: dict[str, list[PurePosixPath]] = {}
    for link in sorted(paths.real(paths.UNITS).glob(f"*.wants/{PREFIX}*")):
        found.setdefault(link.name, []).append(paths.UNITS / link.parent.name / link.name)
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
    """Stop a container's units, and remove the container and its derived files."""
    systemd.stop([*unit_names(derived), service_name(name)])
    supervisor.remove(name)
    for path in derived:
        paths.real(path).unlink(missing_ok=True)
        files.sync_directory(paths.real(path.parent))
    for path in (paths.handover_lock(name), paths.rejected_image(name), paths.LOGINS / name):
        paths.real(path).unlink(missing_ok=True)
    systemd.reload()


def remove_leftovers(names: Sequence[str]) -> None:
    """Remove what an interrupted change has left of containers that have no record."""
    for name in names:
        if derived := files_of(name):
            remove(name, derived)


def unit_names(derived: Sequence[PurePosixPath]) -> list[str]:
    """Return the sockets, proxies and timers among derived files.

    The service of a scheduled update is left out, because this process may be running in it.
    """
    names = (path.name for path in derived if path.parent == paths.UNITS)
    # The only service without a colon in its name is the container's own.
    others = (name for name in names if ":" in name or not name.endswith(".service"))
    return [name for name in others if not name.endswith(":update.service")]


def listed(directory: PurePosixPath, pattern: str) -> Iterator[PurePosixPath]:
    return (directory / path.name for path in sorted(paths.real(directory).glob(pattern)))


def all_volumes() -> list[str]:
    """Return the names of podman's volumes, including those that are not gear's."""
    return podman.run("volume", "ls", "--quiet").text.split()

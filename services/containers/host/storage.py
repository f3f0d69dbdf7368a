"""The places of the host that hold containers' data: directories, files and podman's volumes."""

from __future__ import annotations

import json
import os
import stat
from contextlib import suppress
from itertools import islice
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from services.containers.api.errors import Conflict
from services.containers.host import mounts, paths, sightings
from services.containers.model.container import Container, Volume
from services.lib.machine import podman

_MAX_FILES = 200_000
_MAX_NAMES = 1000
_SYSTEM_TREES = ("/dev", "/proc", "/run", "/sys", "/usr", "/var/run", "/lib")
_OWNERS_TREES = ("/usr/local/", "/run/media/", "/run/mnt/", "/var/run/media/")
_RUNTIME_TREES = ("/run/", "/var/run/", "/dev/shm/")
_SYSTEM_PATHS = ("/", "/etc", "/etc/localtime", "/etc/timezone", "/tmp", "/var", "/var/log")


class Contents(NamedTuple):
    """Enough about a place to tell whether another one is a full and current copy of it."""

    files: int = 0
    modified: int = 0
    """The Unix time of the last write to a file, or 0 if there are too many to tell."""
    identity: str = ""
    """It is equal on hosts that share the storage."""
    size: int = 0
    names: tuple[str, ...] = ()
    """The top-level entries that have files, unless there are too many."""
    loss: str = ""
    """For a path of the host that once had data, why it has that no longer."""
    fingerprint: str = ""
    """It stays the same after a rename. After a loss, it is that of what was there before."""

    def is_renamed(self, original: Contents) -> bool:
        """Return whether this is the very directory that another path has lost."""
        return not self.loss and self.fingerprint == original.fingerprint != ""

    def is_unrelated(self, original: Contents) -> bool:
        return bool(self.names and original.names) and set(self.names).isdisjoint(original.names)

    def is_behind(self, original: Contents) -> bool:
        is_older = 0 < self.modified < original.modified
        return (
            self.files < original.files
            or self.is_smaller(original)
            or is_older
            or self.is_unrelated(original)
        )

    def is_smaller(self, original: Contents) -> bool:
        return bool(self.modified) and self.size < original.size


def is_system_path(source: str) -> bool:
    """Return whether a mount gives access to the system, as opposed to an application's data."""
    if source.startswith(_OWNERS_TREES):
        return False
    return source in _SYSTEM_PATHS or any(
        f"{source}/".startswith(f"{tree}/") for tree in _SYSTEM_TREES
    )


def locate(source: str) -> Path | None:
    """Return the directory or file with the data of a volume or a host path, if there is one."""
    if is_system_path(source):
        return None
    if not source.startswith("/"):
        shown = podman.run(
            "volume", "inspect", "--format={{.Name}} {{.Mountpoint}}", source, check=False
        )
        # podman also finds a volume by the start of its name.
        if not shown.text.startswith(f"{source} /"):
            return None
        source = shown.text.strip().partition(" ")[2]
    path = Path(os.path.realpath(paths.real(PurePosixPath(source))))
    return path if path.is_dir() or path.is_file() else None


def data_directories(container: Container) -> list[str]:
    """Return the host's paths in which a container keeps data."""
    return [
        volume.source
        for volume in container.volumes
        if volume.is_host_path and not (volume.read_only or is_system_path(volume.source))
    ]


def directories(container: Container) -> list[Volume]:
    """Return a container's mounts of the host's directories and files, apart from the system's."""
    return [
        mount
        for mount in container.placed_mounts
        if mount.is_host_path and not is_system_path(mount.source)
    ]


def runtime_directories(container: Container) -> tuple[str, ...]:
    """Return the mounted directories that a reboot removes, such as one for a shared socket."""
    return tuple(
        mount.source
        for mount in container.volumes
        if mount.source.startswith(_RUNTIME_TREES) and is_system_path(mount.source)
        if paths.real(PurePosixPath(mount.source)).is_dir()
    )


def real_path(source: str) -> str:
    """Return a host's path without any symbolic link."""
    target = os.path.realpath(paths.real(PurePosixPath(source)))
    return os.path.normpath(f"/{os.path.relpath(target, paths.ROOT)}")


def resolved(source: str) -> str:
    """Return a host's path without the symbolic links to its directories.

    A link to a file stays, because tools such as certbot renew a file by changing that.
    """
    path = paths.real(PurePosixPath(source))
    if path.exists() and not path.is_dir():
        place = os.path.join(real_path(os.path.dirname(source)), path.name)
    else:
        place = real_path(source)
    can_be_mounted = place.isprintable() and ":" not in place
    return place if can_be_mounted and not is_system_path(place) else source


def has_broken_link(source: str) -> bool:
    path = paths.real(PurePosixPath(source))
    return any(part.is_symlink() and not part.exists() for part in (path, *path.parents))


def loss(place: str) -> str:
    """Say why a path that was written to has lost its data, also if it has no sighting."""
    is_gone = not (paths.real(PurePosixPath(place)).exists() or sightings.is_volatile(place))
    return sightings.loss(place) or (f"{place} is gone" if is_gone else "")


def relinked(container: Container) -> dict[str, str]:
    """Return the former place of each directory whose symbolic links have changed."""
    return {source: place for source, place in container.data_places if resolved(source) != place}


def contents(source: str) -> Contents:
    path = locate(source)
    found = _counted(path) if path else Contents()
    if source.startswith("/") and (lost := loss(source)):
        sighting = sightings.find(source)
        return found._replace(loss=lost, fingerprint=sighting.fingerprint if sighting else "")
    return found._replace(fingerprint=mounts.fingerprint(path) if path else "")


def _counted(path: Path) -> Contents:
    below = (Path(parent, name) for parent, _, names in os.walk(path) for name in names)
    found = [path] if path.is_file() else list(islice(below, _MAX_FILES))
    top = path.stat()
    identity = f"{top.st_ino} {top.st_ctime_ns}"
    if len(found) == _MAX_FILES:
        return Contents(_MAX_FILES, 0, identity)
    times = []
    size = 0
    for file in found:
        with suppress(FileNotFoundError):
            status = file.lstat()
            if stat.S_ISREG(status.st_mode) and (status.st_size or file != path):
                times.append(int(status.st_mtime))
                size += status.st_size
    names = {file.parts[len(path.parts)] for file in found if file != path}
    listed = tuple(sorted(map(ascii, names))) if len(names) <= _MAX_NAMES else ()
    return Contents(len(times), max(times, default=0), identity, size, listed)


def docker_volumes() -> list[str]:
    """Return the volumes of Docker Engine that have files. podman does not see them."""
    directories = paths.real(paths.DOCKER).glob("volumes/*/_data")
    return sorted(directory.parent.name for directory in directories if any(directory.glob("*")))


def check_volume_options(container: Container) -> None:
    """Raise Conflict if a volume exists, but is not the storage that the container asks for."""
    for volume in sorted(container.named_volumes):
        if wanted := container.settings.options_of_volume(volume):
            for found in json.loads(
                podman.run("volume", "inspect", volume, check=False).stdout or "[]"
            ):
                if found["Name"] == volume and not wanted.items() <= found["Options"].items():
                    raise Conflict(
                        f"the volume {volume} exists with other driver options",
                        "give the volume another name",
                    )


def create_volumes(container: Container) -> None:
    """Create the volumes that have driver options. podman creates the others by itself."""
    for volume in sorted(container.named_volumes):
        if wanted := container.settings.options_of_volume(volume):
            options = (f"--opt={name}={value}" for name, value in wanted.items())
            podman.run("volume", "create", "--ignore", *options, volume)

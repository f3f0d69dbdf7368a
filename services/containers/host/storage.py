"""Examines the directories, files and podman volumes in which containers keep data on this host.

A mount's `source` is a volume's name or a path of the host. Its *place* is the path to which that
leads through symbolic links. For example, if /srv/db links to /var/mnt/disk/db, the source /srv/db
has the place /var/mnt/disk/db. Paths of the system, such as /run and /dev, never count as data.

A container of a deployment records each source's place in `data_places`. Its `resolved_mounts` have
those places as their sources. `paths.real` only puts the host's root directory before a path.
"""

from __future__ import annotations

import json
import os
import re
import stat
from contextlib import suppress
from itertools import islice
from pathlib import Path, PurePosixPath

from services.containers.api.errors import Conflict
from services.containers.host import disks, mounts, network, paths, queries
from services.containers.model.container import Container, Volume
from services.containers.model.data_rules import Contents
from services.lib.machine import podman

_MAX_FILES = 200_000
_PLACEHOLDER = re.compile(r"\.git(keep|ignore)|\.keep|\.DS_Store|README(\.\w+)?")
"""Files that only keep a directory in a repository."""
_SYSTEM_TREES = ("/dev", "/proc", "/run", "/sys", "/usr", "/var/run", "/lib")
_OWNERS_TREES = ("/usr/local/", "/run/media/", "/run/mnt/", "/var/run/media/")
"""These are inside `_SYSTEM_TREES`, but have the user's own files and disks."""
RUNTIME_TREES = ("/run/", "/var/run/", "/dev/shm/")
_SYSTEM_PATHS = ("/", "/etc", "/etc/localtime", "/etc/timezone", "/tmp", "/var", "/var/log")
"""Only these exact paths belong to the system. A path below one, such as /var/db, may be data."""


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
        shown = queries.ask("volume", "inspect", "--format={{.Name}} {{.Mountpoint}}", source)
        # podman also accepts the start of a name, so asking for `db` may show the volume `db2`.
        # Such a response must not stay in the cache, because `db` may be created later.
        if not shown.text.startswith(f"{source} /"):
            if shown.text:
                queries.forget("volume")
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
        for mount in container.resolved_mounts
        if mount.is_host_path and not is_system_path(mount.source)
    ]


def runtime_directories(container: Container) -> tuple[str, ...]:
    """Return the mounted directories that a reboot removes, such as one for a shared socket."""
    return tuple(
        mount.source
        for mount in container.volumes
        if mount.source.startswith(RUNTIME_TREES) and is_system_path(mount.source)
        if paths.real(PurePosixPath(mount.source)).is_dir()
    )


def real_path(source: str) -> str:
    """Return a host's path without any symbolic link."""
    target = os.path.realpath(paths.real(PurePosixPath(source)))
    return os.path.normpath(f"/{os.path.relpath(target, paths.ROOT)}")


def resolved(source: str) -> str:
    """Return the place of a host's path, which is what a container's unit mounts.

    Symbolic links to directories are resolved. A link to a file is kept, because a tool such as
    certbot renews cert.pem by pointing that link to a new file.

    `source` is returned unchanged if the place is a path of the system, or has a colon or a control
    character, which podman's `--volume` cannot express.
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
    """Return the sentence that the disk of a path is not mounted, or "" if it is."""
    return f"the disk of {place} is not mounted" if disks.is_unmounted(place) else ""


def has_files(source: str) -> bool:
    path = locate(source)
    return bool(path and (path.is_file() or any(path.iterdir())))


def missing_directories(container: Container) -> list[str]:
    sources = (mount.source for mount in directories(container))
    return [source for source in sources if not paths.real(PurePosixPath(source)).exists()]


def replaced(container: Container) -> list[str]:
    """Return the paths that have been replaced since a running container mounted them.

    `git pull` and many editors write a new file and rename it. A mount keeps the old one.
    """
    process = paths.real(PurePosixPath(f"/proc/{network.process_of(container.name)}"))
    sources = []
    points = set()
    with suppress(OSError):  # It does not run.
        points = {str(mount.point) for mount in mounts.of_process(process)}
    for mount in directories(container):
        with suppress(OSError):
            ours = paths.real(PurePosixPath(mount.source))
            # Compare the host's file with the one that the container sees. That is impossible for a
            # mount at /var/run/app if /var/run is a symbolic link in the container: followed from
            # the host, the link leads out of the container. Such a path is not among `points`.
            if mount.path in points and not ours.samefile(f"{process}/root{mount.path}"):
                sources.append(mount.source)
    return sources


def relinked(container: Container) -> dict[str, str]:
    """Return the sources that now lead to another place, each with the place that is mounted.

    If /srv/db led to /mnt/a when gear last checked, and leads to /mnt/b now, the result is
    {"/srv/db": "/mnt/a"}.
    """
    return {source: place for source, place in container.data_places if resolved(source) != place}


def contents(source: str) -> Contents:
    """Return the number of files in a volume or a path, and the time of the last write.

    Placeholders such as .gitkeep do not count, and neither does a source that is itself an empty
    file. Counting stops at `_MAX_FILES`, and the time is then 0, which means unknown.

    The result also has an `identity`, made of the inode number and its change time. If two hosts
    report the same one, they see the same directory on shared storage.
    """
    if source.startswith("/") and disks.is_unmounted(source):
        return Contents(is_unmounted=True)
    if not (path := locate(source)):
        return Contents()
    descendants = (Path(parent, name) for parent, _, names in os.walk(path) for name in names)
    files = [path] if path.is_file() else list(islice(descendants, _MAX_FILES))
    top = path.stat()
    identity = f"{top.st_ino} {top.st_ctime_ns}"
    if len(files) == _MAX_FILES:
        return Contents(_MAX_FILES, 0, identity)
    times = _write_times(files, path)
    return Contents(len(times), max(times, default=0), identity)


def _write_times(files: list[Path], source: Path) -> list[int]:
    """Return when each regular file of a source was last written, leaving out placeholders."""
    times = []
    for file in files:
        with suppress(FileNotFoundError):
            status = file.lstat()
            is_placeholder = (
                not status.st_size if file == source else _PLACEHOLDER.fullmatch(file.name)
            )
            if stat.S_ISREG(status.st_mode) and not is_placeholder:
                times.append(int(status.st_mtime))
    return times


def docker_volumes() -> list[str]:
    """Return the volumes of Docker Engine that have files. podman does not see them."""
    directories = paths.real(paths.DOCKER).glob("volumes/*/_data")
    return sorted(directory.parent.name for directory in directories if any(directory.glob("*")))


def check_volume_options(container: Container) -> None:
    """Raise Conflict if a volume exists, but is not the storage that the container asks for."""
    for volume in sorted(container.named_volumes):
        if wanted := container.settings.options_of_volume(volume):
            inspected = podman.run("volume", "inspect", volume, check=False)
            for existing in json.loads(inspected.stdout or "[]"):
                if existing["Name"] == volume and not wanted.items() <= existing["Options"].items():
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

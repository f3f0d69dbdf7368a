"""Find what can write to a directory of the host.

Running writers are found in the kernel's tables (proc_pid_mountinfo(5) and proc_pid_fd(5)). That
works for the containers of every engine and user, and also if a container reaches the directory
through a symbolic link or a named volume.

For example, a container mounts /srv writable, and the directory in question is /srv/db. `find`
returns that container, with `is_above` set. A process outside of containers counts only while it
has a file in /srv/db open for writing.
"""

from __future__ import annotations

import json
import os
import re
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from services.containers.host import paths
from services.containers.host.mounts import KernelMount, of_process
from services.lib.machine import podman

_PROC = PurePosixPath("/proc")
_CONTAINER_ID = re.compile(r"[0-9a-f]{64}")


class Writer(NamedTuple):
    """A container or a process that can write to a directory."""

    directory: str
    name: str
    image: str = ""
    is_container: bool = True
    is_exact: bool = True
    """Whether it mounts the directory itself, as opposed to one above or below it."""
    is_running: bool = True
    """False for a stopped container that Docker or podman will start at the next boot."""
    is_above: bool = False
    """Whether it mounts a parent of the directory."""
    path: str = ""
    """The path of the mount inside the container."""
    program: str = ""
    """The name of its process, such as `postgres`, if it runs."""


def find(directories: Collection[str], *, with_stopped: bool = False) -> list[Writer]:
    """Return the writers of directories or files, whose paths have no symbolic links.

    Args:
        with_stopped: whether to include the containers that their engine starts at the next boot.
    """
    if not directories:
        return []
    stopped = _started_at_boot(directories) if with_stopped else ()
    return list(dict.fromkeys((*_running(directories), *stopped)))


def overlapping(directories: Collection[str], source: str, writer: Writer) -> Iterator[Writer]:
    """Yield a copy of `writer` for each directory that its mount of `source` can write to.

    For a mount of /srv/db, those are /srv/db itself, a directory below it such as /srv/db/logs, and
    a directory above it such as /srv, of which the mount covers a part.
    """
    for directory in directories:
        if _overlap(PurePosixPath(source), PurePosixPath(directory)):
            is_above = len(source) < len(directory)
            yield writer._replace(
                directory=directory, is_exact=source == directory, is_above=is_above
            )


def _running(directories: Collection[str]) -> Iterator[Writer]:
    """Yield the processes that have a directory's files open, and the containers that mount it."""
    proc = paths.real(_PROC)
    seen_namespaces = set()
    own_mounts = cache(lambda: of_process(proc / "self"))
    for process in proc.glob("[0-9]*"):
        with suppress(OSError):  # A process may end at any moment.
            # A process with the host's root directory is not in a container.
            if (process / "root").samefile(proc / "self/root"):
                yield from _with_open_files(process, directories)
                continue
            # Processes that see the same mounts are examined only once. After chroot(2), a process
            # sees only some mounts of its namespace, so its root directory is part of the key.
            view = (os.readlink(process / "ns/mnt"), (process / "root").stat().st_ino)
            if view not in seen_namespaces:
                yield from _with_mounts(process, directories, own_mounts())
                seen_namespaces.add(view)


def _with_open_files(process: Path, directories: Collection[str]) -> Iterator[Writer]:
    for link in (process / "fd").iterdir():
        with suppress(OSError):
            target = os.readlink(link)
            for directory in directories:
                is_inside = f"{target}/".startswith(f"{directory}/")
                # A link in /proc/PID/fd has the owner's write bit if the file is open for writing.
                if is_inside and link.lstat().st_mode & stat.S_IWUSR and link.is_file():
                    name = _process_name(process)
                    program = _program(process)
                    yield Writer(directory, name, is_container=False, program=program)


def _with_mounts(
    process: Path, directories: Collection[str], own_mounts: list[KernelMount]
) -> Iterator[Writer]:
    """Yield a container's process once for each writable mount that overlaps a directory.

    The kernel does not show the host's path of a container's mount. It shows a device, and a path
    within that device's file system. So each directory is converted to the same form. If the host
    has the device 8:17 at /var/mnt/disk, /var/mnt/disk/db becomes the path /db on 8:17.
    """
    mounts = of_process(process)
    for directory in directories:
        path = PurePosixPath(directory)
        # The directory is on the host's mount with the longest path above it. Of two mounts at the
        # same path, the later one hides the earlier one.
        above = [mount for mount in reversed(own_mounts) if path.is_relative_to(mount.point)]
        host_mount = max(above, key=lambda mount: len(mount.point.parts))
        path_on_device = host_mount.root / path.relative_to(host_mount.point)
        for mount in mounts:
            if (
                mount.is_writable
                and mount.device == host_mount.device
                and _overlap(mount.root, path_on_device)
            ):
                yield Writer(
                    directory,
                    *_identity(process, mounts),
                    is_exact=mount.root == path_on_device,
                    is_above=mount.root in path_on_device.parents,
                    path=str(mount.point),
                    program=_program(process),
                )


def _identity(process: Path, mounts: Collection[KernelMount]) -> tuple[str, str]:
    """Return the name and the image of the container in which a process runs.

    The container's ID is part of the host's path of the file that is mounted at /etc/hostname, or
    part of the name of the process's cgroup. The ID is looked up in Docker's files, and then in
    podman. If neither knows it, the result is a description of the process, and an empty image.
    """
    texts = [str(mount.root) for mount in mounts if str(mount.point) == "/etc/hostname"]
    texts.append((process / "cgroup").read_text())
    for identifier in dict.fromkeys(_CONTAINER_ID.findall(" ".join(texts))):
        with suppress(OSError, ValueError, LookupError):
            file = paths.real(paths.DOCKER / "containers" / identifier / "config.v2.json")
            config = json.loads(file.read_bytes())
            return f"Docker's {config['Name'].lstrip('/')}", config["Config"]["Image"]
        template = "--format={{.Name}} {{.ImageName}}"
        shown = podman.run("container", "inspect", template, identifier, check=False)
        name, _, image = shown.text.strip().partition(" ")
        if name:
            return name, image
    return _process_name(process), ""


def _process_name(process: Path) -> str:
    return f"the process {process.name} ({_program(process)})"


def _program(process: Path) -> str:
    return (process / "comm").read_text(errors="replace").strip()


def _started_at_boot(directories: Collection[str]) -> Iterator[Writer]:
    """Yield the stopped containers that will write to a directory after the next boot.

    Those are the containers with the restart policy `always`. `docker compose stop` leaves them
    behind, for example.
    """
    for name, image, mounts in (*_stopped_in_podman(), *_stopped_in_docker()):
        for mount in mounts:
            if mount["RW"] and mount["Source"]:
                # `overlapping` fills in the directory, which is empty here.
                writer = Writer("", name, image, is_running=False, path=mount["Destination"])
                yield from overlapping(directories, os.path.realpath(mount["Source"]), writer)


def _stopped_in_podman() -> Iterator[tuple[str, str, Any]]:
    """Yield the name, image and mounts of podman's stopped containers that always restart."""
    ids = podman.run("ps", "--quiet", "--all", "--filter=restart-policy=always").text.split()
    shown = podman.run("container", "inspect", *ids, check=False).stdout if ids else b""
    for container in json.loads(shown or "[]"):
        if not container["State"]["Running"]:
            yield container["Name"], container["ImageName"], container["Mounts"]


def _stopped_in_docker() -> Iterator[tuple[str, str, Any]]:
    """Yield the name, image and mounts of Docker's stopped containers that always restart."""
    for folder in paths.real(paths.DOCKER).glob("containers/*"):
        with suppress(OSError, ValueError, LookupError):
            config = json.loads((folder / "config.v2.json").read_bytes())
            policy = json.loads((folder / "hostconfig.json").read_bytes())["RestartPolicy"]["Name"]
            if policy == "always" and not config["State"]["Running"]:
                name = f"Docker's {config['Name'].lstrip('/')}"
                yield name, config["Config"]["Image"], config["MountPoints"].values()


def _overlap(one: PurePosixPath, other: PurePosixPath) -> bool:
    return one.is_relative_to(other) or other.is_relative_to(one)

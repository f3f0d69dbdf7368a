"""The routes that send and receive podman's volumes, and mounted directories of the host.

They run GNU tar themselves, because `podman volume import` merges into the live directory, and
loses the owner and the mode of the volume's root.

An upload is unpacked into a temporary directory on the same file system, which then changes places
with the old directory in one step. Old files are replaced only if the request has `replace`, and
data that a container is using is sent only if the request has `live`.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import Any

from services.containers.api.errors import ApiError, Conflict, Invalid, NotFound
from services.containers.api.messages import Request, Response
from services.containers.api.programs import feed, output_of
from services.containers.host import mounts, paths, storage, writers
from services.containers.model.container import normal_path
from services.containers.transfer import checksum
from services.containers.transfer.lookup import check_volume, inspect
from services.lib import files, proc
from services.lib.machine import podman
from services.lib.runtime import locks

_TAR = (
    "tar",
    "--numeric-owner",
    "--acls",
    "--xattrs",
    "--xattrs-include=*",
    "--xattrs-exclude=security.selinux",
    "--file=-",
)
_ONE_FILE = ".gear-mounted-file"
"""The name under which a single file is archived, if a container mounts a file and no directory.

The receiver knows by this name that it has to restore a file.
"""
# Arguments of renameat2(2).
_AT_FDCWD = -100
_RENAME_EXCHANGE = 2


def describe(request: Request) -> Response:
    """Show a volume's labels, and whether it has files."""
    volume = inspect("volume", request.params["name"])
    directory = Path(volume.get("Mountpoint") or "/nonexistent")
    has_files = directory.is_dir() and any(directory.iterdir())
    return Response(
        {"Name": volume["Name"], "Labels": volume.get("Labels") or {}, "HasFiles": has_files}
    )


def send(request: Request) -> Response:
    """Export a volume as an archive."""
    name = request.params["name"]
    directory = _directory(inspect("volume", name))
    if not request.flag("live"):
        _require_unused(name, "stop it first, or pass --live")
    return _archive(directory)


def _archive(path: Path) -> Response:
    options = [f"--directory={path}", "."]
    if path.is_file():
        options = [f"--transform=s/.*/{_ONE_FILE}/", f"--directory={path.parent}", f"./{path.name}"]
    archive = output_of([*_TAR, "--create", "--sparse", "--format=posix", *options])
    return Response(stream=checksum.appended(archive), content_type="application/x-tar")


def receive(request: Request) -> Response:
    """Import a volume from an archive. With `replace`, overwrite its files."""
    name = check_volume(request.params["name"])
    replace = request.flag("replace")
    labels = [
        f"--label={key.removeprefix('label.')}={value}"
        for key, value in request.query.items()
        if key.startswith("label.")
    ]
    _replaceable(name, replace=replace)  # Refuse before the transfer, if possible.
    with _staging_directory() as staging:
        # SELinux gives a directory of this name the label of a volume.
        incoming = staging / "_data"
        incoming.mkdir()
        _unpack(request.upload, incoming)
        _sync_file_system(incoming)
        # A container may have begun to use the volume during the transfer, so check again. For
        # example, if the user interrupts a restore, the client starts the containers again while
        # this request still runs. Holding gear's lock ensures that gear starts no container between
        # this check and the exchange.
        paths.make_directory(paths.LOCK.parent)
        with locks.held(paths.real(paths.LOCK), create=0o600):
            directory = _replaceable(name, replace=replace)
            if directory is None:
                podman.run("volume", "create", *labels, name)
                directory = _directory(inspect("volume", name))
            _exchange(incoming, directory)
        files.sync_directory(directory.parent)
    return Response()


def describe_directory(request: Request) -> Response:
    """Report whether a mounted path holds data, as opposed to a socket or a part of the system."""
    path = _host_path(request)
    is_data = not storage.is_system_path(request.query["path"]) and (
        path.is_dir() or path.is_file() or not path.exists()
    )
    return Response(
        {
            "IsData": is_data,
            "HasFiles": is_data and _has_files(path),
            "HasMounts": _has_mounts(path),
        }
    )


def send_directory(request: Request) -> Response:
    """Export the host's directory or file at `path` as an archive."""
    path = _host_path(request)
    if not path.exists():
        raise NotFound(f"{path} does not exist")
    if not request.flag("live"):
        _require_no_writer(path, "stop it first, or pass --live")
    return _archive(path)


def receive_directory(request: Request) -> Response:
    """Import the host's directory or file at `path` from an archive."""
    path = _host_path(request)
    if not describe_directory(request).data["IsData"]:
        raise Invalid(f"{path} is a part of the system, and not a container's data")
    if _has_files(path) and not request.flag("replace"):
        raise Conflict(f"{path} has files already", "pass --replace to overwrite them")
    if _has_mounts(path):
        raise Conflict(f"cannot replace {path}, because it is or has a mount point")
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".gear-incoming-", dir=path.parent) as staging:
        incoming = Path(staging, "data")
        incoming.mkdir()
        _unpack(request.upload, incoming)
        _sync_file_system(incoming)
        if os.listdir(incoming) == [_ONE_FILE]:
            incoming /= _ONE_FILE
        # As in `receive`, the lock keeps gear from starting a container before the exchange.
        paths.make_directory(paths.LOCK.parent)
        with locks.held(paths.real(paths.LOCK), create=0o600):
            if path.exists():
                _require_no_writer(path, "stop it first")
                _exchange(incoming, path)
            else:
                incoming.rename(path)
        files.sync_directory(path.parent)
    return Response()


def _host_path(request: Request) -> Path:
    text = request.query.get("path", "")
    if text != normal_path(text) or not text.isprintable():
        raise Invalid(f"{text!r} is not a normalized absolute path")
    return Path(os.path.realpath(paths.real(PurePosixPath(text))))


def _has_files(path: Path) -> bool:
    return path.stat().st_size > 0 if path.is_file() else any(path.glob("*"))


def _has_mounts(path: Path) -> bool:
    """Return whether a path is a mount point or has one below it. It cannot be replaced then.

    The kernel refuses to exchange a mount point. And a file system that is mounted below the path
    would be emptied when the old files are deleted.
    """
    return any(point.is_relative_to(path) for point in mounts.mount_points())


def _require_no_writer(path: Path, hint: str) -> None:
    """Raise Conflict if a running container can write to exactly this path.

    A container that mounts a directory above or below it does not count, nor does a host process.
    """
    for writer in writers.find([str(path)]):
        if writer.is_container and writer.is_exact and writer.is_running:
            raise Conflict(f"{path} is in use by {writer.name}", hint)


def _unpack(archive: Iterable[bytes], directory: Path) -> None:
    options = ["--extract", "--same-owner", "--same-permissions", f"--directory={directory}"]
    try:
        feed([*_TAR, *options], checksum.verified(archive))
    except proc.ProgramFailed as error:
        is_full = "No space left" in error.tail or "Wrote only" in error.tail
        cause = "the disk is full" if is_full else error.message
        raise ApiError(f"cannot store the volume: {cause}") from None


def _directory(volume: dict[str, Any]) -> Path:
    if volume["Driver"] != "local" or {"device", "type"} & set(volume.get("Options") or ()):
        raise Invalid(f"the volume {volume['Name']} is a mount of other storage, not a directory")
    return Path(volume["Mountpoint"])


def _require_unused(name: str, hint: str) -> None:
    states = [f"--filter=status={state}" for state in ("running", "paused")]
    if users := podman.run(
        "ps", "--all", *states, f"--filter=volume={name}", "--format={{.Names}}"
    ).text:
        raise Conflict(f"the volume {name} is in use by {', '.join(users.split())}", hint)


def _replaceable(name: str, *, replace: bool) -> Path | None:
    """Return the directory of the volume if it exists. Raises Conflict if it must be kept."""
    try:
        directory = _directory(inspect("volume", name))
    except NotFound:
        return None
    _require_unused(name, "stop it first")
    if not replace and any(directory.iterdir()):
        raise Conflict(f"the volume {name} has files already", "pass --replace to overwrite them")
    return directory


@contextmanager
def _staging_directory() -> Iterator[Path]:
    """Yield a private directory on the volumes' file system, and remove those of dead transfers.

    Each running transfer holds a shared lock on the parent directory. If this one can get the
    exclusive lock, no other is running, and everything in the parent is a leftover.
    """
    volumes = Path(podman.run("info", "--format={{.Store.VolumePath}}").text.strip())
    parent = volumes / ".gear-incoming"
    parent.mkdir(0o700, parents=True, exist_ok=True)
    lock = os.open(parent, os.O_RDONLY)
    try:
        with suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            for leftover in parent.iterdir():
                shutil.rmtree(leftover)
        fcntl.flock(lock, fcntl.LOCK_SH)
        staging = Path(tempfile.mkdtemp(dir=parent))
        try:
            yield staging
        finally:
            shutil.rmtree(staging, ignore_errors=True)
    finally:
        os.close(lock)


def _sync_file_system(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        _call("syncfs", path, descriptor)
    finally:
        os.close(descriptor)


def _exchange(one: Path, other: Path) -> None:
    """Swap two directories in one step, so that a power cut leaves the old or the new files."""
    _call("renameat2", other, _AT_FDCWD, bytes(one), _AT_FDCWD, bytes(other), _RENAME_EXCHANGE)


def _call(function: str, path: Path, *arguments: int | bytes) -> None:
    """Call a function of the C library that Python lacks. Raises OSError, which names `path`."""
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(path))

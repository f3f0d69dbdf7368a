"""Turn an App Container Image into a layer for `podman import`.

An ACI is a tar archive, plain or compressed with gzip, bzip2 or xz, of a file `manifest` and a
directory `rootfs`. Nothing is extracted here: entries are checked and copied into another archive.
In each function, `where` is the image's path or URL, for error messages.
"""

from __future__ import annotations

import bz2
import copy
import gzip
import hashlib
import lzma
import os
import tarfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import Any

from services.containers.rkt import manifest
from services.containers.rkt.flags import Unsupported
from services.lib.errors import StrakeError

_OPENERS: dict[bytes, Any] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ": lzma.open}
_MAX_MANIFEST_BYTES = 1 << 20


@contextmanager
def _uncompressed(path: Path, where: str) -> Iterator[Any]:
    with path.open("rb") as file:
        start = file.read(8)
    opener = next(
        (open_compressed for magic, open_compressed in _OPENERS.items() if start.startswith(magic)),
        open,
    )
    try:
        with opener(path, "rb") as stream:
            yield stream
    except (tarfile.TarError, EOFError, zlib.error, lzma.LZMAError, OSError) as error:
        # gzip and bz2 report damaged data as an OSError without an errno.
        if isinstance(error, OSError) and error.errno is not None:
            raise
        raise StrakeError(f"{where} is not a valid ACI file: {error}") from None


def image_id(path: Path, where: str) -> str:
    """Return the ID, which is the first half of the SHA-512 digest of the uncompressed archive."""
    with _uncompressed(path, where) as stream:
        return f"sha512-{hashlib.file_digest(stream, 'sha512').hexdigest()[:64]}"


def read_manifest(path: Path, where: str) -> manifest.Manifest:
    with _uncompressed(path, where) as stream, tarfile.open(fileobj=stream, mode="r|") as archive:
        for entry in archive:
            if PurePosixPath(entry.name).parts == ("manifest",) and entry.isreg():
                file = archive.extractfile(entry)
                assert file is not None
                return manifest.parse(file.read(_MAX_MANIFEST_BYTES), where, os.uname().machine)
    raise StrakeError(f"{where} is not a valid ACI file: it has no manifest")


def write_layer(path: Path, layer: Path, where: str, whitelist: list[str]) -> None:
    """Write the content of `rootfs`, or only the paths in `whitelist` if there are any."""
    allowed = {PurePosixPath(name.lstrip("/")) for name in whitelist}
    allowed |= {parent for name in allowed for parent in name.parents}
    written_files: set[PurePosixPath] = set()
    with (
        _uncompressed(path, where) as stream,
        tarfile.open(fileobj=stream, mode="r|") as archive,
        tarfile.open(layer, "w") as output,
    ):
        for entry in archive:
            if PurePosixPath(entry.name).parts in ((), ("manifest",)):
                continue
            name = _inside_rootfs(entry.name, where)
            is_left_out = bool(allowed) and name not in allowed
            if is_left_out or _is_supplied_device(entry, name, where):
                continue
            _check(entry, name, written_files, where)
            if not entry.isdir():
                written_files.add(name)
            content = archive.extractfile(entry) if entry.isreg() else None
            output.addfile(_renamed(entry, name, where), content)
    if not written_files:
        raise StrakeError(f"{where} is not a valid ACI file: it has no files in rootfs")


def _inside_rootfs(name: str, where: str) -> PurePosixPath:
    parts = PurePosixPath(name).parts
    if parts[:1] != ("rootfs",) or ".." in parts:
        raise StrakeError(f"{where} is not a valid ACI file: {name!r} is outside rootfs")
    return PurePosixPath(*parts[1:])


def _is_supplied_device(entry: tarfile.TarInfo, name: PurePosixPath, where: str) -> bool:
    """Return whether an entry is a device in /dev, which podman's own /dev would hide."""
    if not (entry.ischr() or entry.isblk()):
        return False
    if name.parts[:1] != ("dev",):
        raise Unsupported(f"the device file /{name} in {where}", "pass devices with --volume")
    return True


def _check(
    entry: tarfile.TarInfo,
    name: PurePosixPath,
    files: set[PurePosixPath],
    where: str,
) -> None:
    problem = ""
    if name in files:
        problem = "occurs twice"
    elif not files.isdisjoint(name.parents):
        problem = "is below a symbolic link or a file"
    elif not name.parts and not entry.isdir():
        problem = "is not a directory"
    elif entry.islnk() and _inside_rootfs(entry.linkname, where) not in files:
        problem = "is a hard link to no file of the image"
    elif name.name.startswith(".wh."):
        problem = "has a name that marks a deleted file in a layer"
    if problem:
        raise StrakeError(f"{where} is not a valid ACI file: {entry.name!r} {problem}")


def _renamed(entry: tarfile.TarInfo, name: PurePosixPath, where: str) -> tarfile.TarInfo:
    """Return an entry with its paths relative to `rootfs`, and a sparse file as an ordinary one.

    Of the PAX headers, only extended attributes stay. Others, such as `path`, would override the
    new values.
    """
    link = str(_inside_rootfs(entry.linkname, where)) if entry.islnk() else entry.linkname
    renamed = copy.copy(entry)
    renamed.name = str(name)
    renamed.linkname = link
    renamed.type = tarfile.REGTYPE if entry.isreg() else entry.type
    headers = entry.pax_headers.items()
    renamed.pax_headers = {key: value for key, value in headers if key.startswith("SCHILY.xattr.")}
    return renamed

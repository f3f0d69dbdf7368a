"""Archive the source tree reproducibly, so that pip and the installed CLI can build from it."""

from __future__ import annotations

import io
import struct
import tarfile
import zipfile
import zlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from release.contents.wheel.errors import WheelError
from services.lib.proc import run

FILE = "tree.tar"
PKG_INFO = "PKG-INFO"
"""The metadata file of a source distribution."""

_TIME = 315532800  # 1980-01-01
_BLOCK = 0xFFFF
"""The largest size of an uncompressed deflate block."""
_GZIP_HEADER = bytes((0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 255))
"""A gzip header without a timestamp or an operating system."""
_EXCLUDED = {".git", ".pants.d", ".pids", "__pycache__", "dist", "private", PKG_INFO}
"""Names to exclude when the tree is not a git clone, so git cannot list the source files."""


class Member(NamedTuple):
    """A file in the source tree."""

    name: str
    mode: int
    data: bytes


def source_archive(root: Path) -> bytes:
    """Return a reproducible tar archive of the files that git tracks.

    Raises:
        ProgramError: `git ls-files` failed.
    """
    return _archive(root, _names(root), "", {})


def sdist(root: Path, name: str, pkg_info: str) -> bytes:
    """Return a source distribution: the tree and PKG-INFO in the top-level directory `name`."""
    return gzip_uncompressed(
        _archive(root, _names(root), f"{name}/", {PKG_INFO: pkg_info.encode()})
    )


def _archive(root: Path, names: list[str], prefix: str, extra_files: Mapping[str, bytes]) -> bytes:
    target = io.BytesIO()
    with tarfile.open(fileobj=target, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for name in sorted({*names, *extra_files}):
            data = extra_files[name] if name in extra_files else (root / name).read_bytes()
            member = tarfile.TarInfo(prefix + name)
            member.size = len(data)
            member.mtime = _TIME
            executable = name not in extra_files and (root / name).stat().st_mode & 0o100
            member.mode = 0o755 if executable else 0o644
            archive.addfile(member, io.BytesIO(data))
    return target.getvalue()


def gzip_uncompressed(data: bytes) -> bytes:
    """Wrap data in gzip format (RFC 1952) uncompressed, since compressor output varies."""
    parts = [_GZIP_HEADER]
    for start in range(0, max(len(data), 1), _BLOCK):
        block = data[start : start + _BLOCK]
        is_last = start + _BLOCK >= len(data)
        inverted_length = len(block) ^ 0xFFFF
        parts += [struct.pack("<BHH", is_last, len(block), inverted_length), block]
    trailer = struct.pack("<LL", zlib.crc32(data), len(data) & 0xFFFFFFFF)
    return b"".join([*parts, trailer])


def _names(root: Path) -> list[str]:
    if (root / ".git").exists():
        listed = run(["git", "-c", "safe.directory=*", "-C", root, "ls-files", "-z"]).text
        return [name for name in listed.split("\0") if name and (root / name).is_file()]
    found = (path.relative_to(root) for path in root.rglob("*") if path.is_file())
    return [str(path) for path in found if not _EXCLUDED & set(path.parts)]


def unpack(archive: bytes, target: Path) -> None:
    """Extract a source archive into `target` as read-only files. Raises OSError."""
    for name, mode, data in members(archive):
        path = target / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        path.chmod(mode & ~0o222)


def members(archive: bytes) -> Iterator[Member]:
    """Yield the files in a tar archive. Raises tarfile.TarError."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        for member in files:
            if file := files.extractfile(member):
                yield Member(member.name, member.mode, file.read())


def package_sources(path: Path) -> list[Member]:
    """Return the source files in a wheel, a source distribution or an unpacked directory.

    Raises:
        WheelError: the file is corrupt or is not a Strake package.
        OSError: the file cannot be read.
    """
    if path.is_dir():
        return list(members(source_archive(path)))
    try:
        if path.suffix == ".whl":
            with zipfile.ZipFile(path) as wheel:
                return list(members(wheel.read(f"strake/{FILE}")))
        # A source distribution has all its files in one top-level directory.
        found = members(path.read_bytes())
        relative = (member._replace(name=member.name.partition("/")[2]) for member in found)
        return [member for member in relative if member.name != PKG_INFO]
    except (zipfile.BadZipFile, tarfile.TarError, zlib.error, EOFError, KeyError) as error:
        raise WheelError(
            f"{path} is corrupt or is not a strake package",
            "specify a strake-*.whl or strake-*.tar.gz file from a release",
        ) from error

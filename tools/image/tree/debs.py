"""Unpacking of .deb files into nodes. File contents are spooled to temporary files."""

from __future__ import annotations

import hashlib
import re
import tarfile
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from services.lib.release.debian_version import Version
from tools.debian.deb import Deb
from tools.debian.unpack import clean_path, members
from tools.image.errors import ImageError
from tools.image.tree.merge import Package
from tools.image.tree.nodes import Blob, Kind, Node

_XATTR = "SCHILY.xattr."
_RELATION = re.compile(r"([a-z0-9][a-z0-9.+-]*)(?::\w+)?(?:\s*\(\s*(<<|<=|=|>=|>>)\s*(\S+?)\s*\))?")
"""A relation such as `libfoo:any (<< 1.2)`. The groups are the name, operator and version."""


def read_all(
    debs: Mapping[str, Path], versions: Mapping[str, str], spool: Path, jobs: int
) -> list[Package]:
    """Read all packages in `jobs` threads, and return them sorted by name.

    Raises:
        DebError: a package is corrupt.
        ImageError: a package contains a device node or a FIFO.
    """
    spool.mkdir(exist_ok=True)
    with ThreadPoolExecutor(max(1, jobs)) as pool:
        return list(
            pool.map(lambda name: read(name, Deb(debs[name]), versions, spool / name), sorted(debs))
        )


def read(name: str, deb: Deb, versions: Mapping[str, str], spool: Path) -> Package:
    """Read a package, and write the contents of its files to the file `spool`."""
    nodes: list[Node] = []
    with spool.open("wb") as out:
        for path, member, tar in members(deb):
            nodes.append(_node(name, path, member, _spool_content(member, tar, out, spool)))
    return Package(
        name, tuple(nodes), replaced_packages(deb.control().get("replaces", ""), versions)
    )


def replaced_packages(field: str, versions: Mapping[str, str]) -> frozenset[str]:
    """Return the packages in `versions` that match a Replaces field and its version constraints."""
    found = set()
    for relation in field.split(","):
        match = _RELATION.fullmatch(relation.strip())
        if match is None:
            continue
        name, operator, bound = match.groups()
        installed = versions.get(name)
        if installed is not None and (operator is None or _satisfies(installed, operator, bound)):
            found.add(name)
    return frozenset(found)


def _satisfies(installed: str, operator: str, bound: str) -> bool:
    a = Version(installed)
    b = Version(bound)
    match operator:
        case "<<":
            return a < b
        case "<=":
            return a <= b
        case "=":
            return a == b
        case ">=":
            return a >= b
    return a > b


def _spool_content(
    member: tarfile.TarInfo, tar: tarfile.TarFile, out: object, spool: Path
) -> Blob | None:
    stream = tar.extractfile(member) if member.isreg() else None
    if stream is None:
        return None
    content = stream.read()
    offset = out.tell()  # type: ignore[attr-defined]
    out.write(content)  # type: ignore[attr-defined]
    return Blob(len(content), hashlib.sha256(content).hexdigest(), path=spool, offset=offset)


def _node(name: str, path: str, member: tarfile.TarInfo, blob: Blob | None) -> Node:
    if member.isdir():
        kind = Kind.DIRECTORY
        target = ""
    elif member.issym():
        kind = Kind.SYMLINK
        target = member.linkname
    elif member.islnk():
        kind = Kind.HARDLINK
        target = clean_path(member.linkname, name)
    elif member.isreg():
        kind = Kind.FILE
        target = ""
    else:
        raise ImageError(
            f"{name}: /{path} is a device or a FIFO, which can only be created at run time"
        )
    return Node(
        path,
        kind,
        0o777 if kind is Kind.SYMLINK else member.mode & 0o7777,
        member.uid,
        member.gid,
        origin=name,
        target=target,
        blob=blob,
        owner=(member.uname, member.gname),
        xattrs=tuple(
            sorted(
                (key.removeprefix(_XATTR), value.encode("utf-8", "surrogateescape"))
                for key, value in member.pax_headers.items()
                if key.startswith(_XATTR)
            )
        ),
    )

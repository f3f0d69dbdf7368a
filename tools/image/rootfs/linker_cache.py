"""/etc/ld.so.cache, which libc-bin's trigger would create. `ldconfig -p` fails without it.

ld.so also needs it for the directories that /etc/ld.so.conf adds, such as /usr/local/lib or a
package's /opt/acme/lib. /usr/local and /opt are links to STATE, a machine's writable partition. So
the tree has a library such as var/opt/acme/lib/libx.so.1, but the cache lists it under the path
that ld.so.conf gives, /opt/acme/lib/libx.so.1.
"""

from __future__ import annotations

import io
import posixpath
import re
import struct
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path

from services.lib.proc import run
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.elf.reader import read_elf
from tools.image.tree.nodes import Kind, Node, content, file, real_path

CACHE = "etc/ld.so.cache"
_INPUTS = re.compile(r"lib|etc/ld\.so\.conf(\.d/[^/]+)?|usr/lib/([^/]+-linux-gnu/)?[^/]+\.so[^/]*")
"""The paths that the real ldconfig needs: the link /lib, its config, and the default libraries."""
_LIBRARY = re.compile(r"(lib|ld-)[^/]*\.so[^/]*")
_HEADER = struct.Struct("<20s2IB19x")
_ENTRY = struct.Struct("<3I12x")
_LITTLE_ENDIAN = 2
_FLAGS = {architectures.X86_64: 0x0303, architectures.ARM64: 0x0A03}
"""The kind of an entry: a glibc library for that ABI. See glibc's sysdeps/generic/ldconfig.h."""
_MACHINES = {architectures.X86_64: "EM_X86_64", architectures.ARM64: "EM_AARCH64"}


def nodes(
    tree: Mapping[str, Node], scratch: Path, architecture: Architecture = architectures.DEFAULT
) -> Iterator[Node]:
    """Yield the cache, if the tree has glibc's ld.so.conf. The tree includes the files on STATE.

    Raises:
        ProgramError: ldconfig failed.
    """
    if "etc/ld.so.conf" not in tree:
        return
    # The real ldconfig runs on a scratch copy of the default directories, and ignores libraries of
    # other architectures. So for arm64, or if a further directory has libraries, this module
    # encodes the cache by itself.
    further = _directories(tree, architecture).keys() - _default_directories(architecture).keys()
    if architecture != architectures.DEFAULT or any(_names(tree, folder) for folder in further):
        yield file(CACHE, encode(dict(libraries(tree, architecture)), architecture), "libc-bin")
        return
    for path in sorted(filter(_INPUTS.fullmatch, tree)):
        copy = scratch / path
        copy.parent.mkdir(parents=True, exist_ok=True)
        if tree[path].kind is Kind.SYMLINK:
            copy.symlink_to(tree[path].target)
        elif tree[path].kind is not Kind.DIRECTORY:
            copy.write_bytes(content(tree, path))
    run(["/sbin/ldconfig", "-X", "-r", scratch])
    yield file(CACHE, (scratch / CACHE).read_bytes(), "libc-bin")


def libraries(tree: Mapping[str, Node], architecture: Architecture) -> Iterator[tuple[str, str]]:
    """Yield the name and path of the libraries that ldconfig would list.

    The directories come in reverse search order. If two have a library of the same name, the one
    that ld.so should use comes last, and so wins in a dict.
    """
    for folder, listed_as in reversed(_directories(tree, architecture).items()):
        for name in _names(tree, folder):
            if _is_listed(tree, f"{folder}/{name}", architecture):
                yield name, f"{listed_as}/{name}"


def _is_listed(tree: Mapping[str, Node], path: str, architecture: Architecture) -> bool:
    real = real_path(tree, path)
    if not real or real not in tree or tree[real].kind is Kind.DIRECTORY:
        return False
    data = content(tree, real)
    if not data.startswith(b"\x7fELF"):
        return False
    info = read_elf(io.BytesIO(data), path)
    name = path.rpartition("/")[2]
    soname = info.soname or real.rpartition("/")[2]
    # ldconfig lists the soname, libz.so.1, and the link for compilers, libz.so, but not the file
    # libz.so.1.3.
    has_listed_name = name == soname or (name.endswith(".so") and soname.startswith(name))
    return has_listed_name and info.machine == _MACHINES[architecture]


def _default_directories(architecture: Architecture) -> dict[str, str]:
    """Map the default directories in the tree to their names in the cache: usr/lib to /lib."""
    return {f"usr{folder}": folder for folder in (f"/lib/{architecture.triplet}", "/lib")}


def _directories(tree: Mapping[str, Node], architecture: Architecture) -> dict[str, str]:
    """Map the real path of each library directory to its name in the cache, in search order."""
    defaults = _default_directories(architecture)
    found: dict[str, str] = {}
    for folder in _configured(tree, "etc/ld.so.conf"):
        if real := real_path(tree, folder):
            found.setdefault(real, defaults.get(real, folder))
    return found | defaults


def _configured(tree: Mapping[str, Node], path: str, parents: tuple[str, ...] = ()) -> list[str]:
    """Return the directories in a file like ld.so.conf, and in the files that it includes.

    `parents` are the files that include this one. They are not read again, which ends a cycle.
    """
    real = real_path(tree, path)
    if not real or real not in tree or real in parents or tree[real].kind is Kind.DIRECTORY:
        return []
    folders = []
    for line in content(tree, real).decode("utf-8", "replace").splitlines():
        match line.partition("#")[0].split():
            case ["include", *patterns]:
                for pattern in patterns:
                    whole = posixpath.join("/", posixpath.dirname(path), pattern).lstrip("/")
                    for included in sorted(other for other in tree if fnmatchcase(other, whole)):
                        folders += _configured(tree, included, (*parents, real))
            case [folder] if folder.startswith("/"):
                folders.append(folder.rstrip("/"))
    return folders


def _names(tree: Mapping[str, Node], folder: str) -> list[str]:
    """Return those names in a directory that a library can have."""
    below = (path.removeprefix(f"{folder}/") for path in tree if path.startswith(f"{folder}/"))
    return sorted(filter(_LIBRARY.fullmatch, below))


def encode(paths: Mapping[str, str], architecture: Architecture) -> bytes:
    """Return the cache for libraries by name. The format is in glibc's dl-cache.h."""
    entries = b""
    strings = b""
    start = _HEADER.size + _ENTRY.size * len(paths)
    for name in sorted(paths, key=_order, reverse=True):
        # An entry has the offsets of two strings: the library's name (the key) and its path (the
        # value). The name is the end of the path, so only the path is stored.
        value = start + len(strings)
        strings += f"{paths[name]}\0".encode()
        key = start + len(strings) - len(name.encode()) - 1
        entries += _ENTRY.pack(_FLAGS[architecture], key, value)
    header = _HEADER.pack(b"glibc-ld.so.cache1.1", len(paths), len(strings), _LITTLE_ENDIAN)
    return header + entries + strings


def _order(name: str) -> list[tuple[bool, int]]:
    """Return the sort key that ld.so's binary search expects.

    A run of digits is compared as a number, so libx.so.9 is less than libx.so.10. A number is
    greater than any other character.
    """
    parts = re.findall(r"[0-9]+|.", name)
    return [(True, int(part)) if part.isdigit() else (False, ord(part)) for part in parts]

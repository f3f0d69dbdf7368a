"""/etc/ld.so.cache, which libc-bin's trigger would create. `ldconfig -p` fails without it."""

from __future__ import annotations

import io
import re
import struct
from collections.abc import Iterator, Mapping
from pathlib import Path

from services.lib.proc import run
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.elf.reader import read_elf
from tools.image.tree.nodes import Kind, Node, content, file, real_path

CACHE = "etc/ld.so.cache"
_INPUTS = re.compile(r"lib|etc/ld\.so\.conf(\.d/[^/]+)?|usr/lib/([^/]+-linux-gnu/)?[^/]+\.so[^/]*")
_LIBRARY = re.compile(r"(lib|ld-)[^/]*\.so[^/]*")
_HEADER, _ENTRY = struct.Struct("<20s2IB19x"), struct.Struct("<3I12x")
_LITTLE_ENDIAN = 2
_FLAGS = {architectures.X86_64: 0x0303, architectures.ARM64: 0x0A03}
"""The kind of an entry: a glibc library for that ABI. See glibc's sysdeps/generic/ldconfig.h."""


def nodes(
    tree: Mapping[str, Node], scratch: Path, architecture: Architecture = architectures.DEFAULT
) -> Iterator[Node]:
    """Yield the cache, if the tree has glibc's ld.so.conf.

    Raises:
        ProgramError: ldconfig failed.
    """
    if "etc/ld.so.conf" not in tree:
        return
    if architecture != architectures.DEFAULT:  # ldconfig ignores other architectures' libraries.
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
    """Yield the name and path of the libraries in the default directories. A later one wins."""
    for folder in ("lib", f"lib/{architecture.triplet}"):
        for path in sorted(tree):
            parent, _, name = path.rpartition("/")
            if parent != f"usr/{folder}" or not _LIBRARY.fullmatch(name):
                continue
            real = real_path(tree, path)
            if not real or real not in tree or tree[real].kind is Kind.DIRECTORY:
                continue
            if (data := content(tree, real)).startswith(b"\x7fELF"):
                soname = read_elf(io.BytesIO(data), path).soname or real.rpartition("/")[2]
                if name == soname or (name.endswith(".so") and soname.startswith(name)):
                    yield name, f"/{folder}/{name}"


def encode(paths: Mapping[str, str], architecture: Architecture) -> bytes:
    """Return the cache for libraries by name. The format is in glibc's dl-cache.h."""
    entries, strings, start = b"", b"", _HEADER.size + _ENTRY.size * len(paths)
    for name in sorted(paths, key=_order, reverse=True):
        value = start + len(strings)
        strings += f"{paths[name]}\0".encode()
        key = start + len(strings) - len(name.encode()) - 1
        entries += _ENTRY.pack(_FLAGS[architecture], key, value)
    header = _HEADER.pack(b"glibc-ld.so.cache1.1", len(paths), len(strings), _LITTLE_ENDIAN)
    return header + entries + strings


def _order(name: str) -> list[tuple[bool, int]]:
    """Return the key of ld.so's binary search, in which numbers follow all other characters."""
    parts = re.findall(r"[0-9]+|.", name)
    return [(True, int(part)) if part.isdigit() else (False, ord(part)) for part in parts]

"""Builders of minimal ELF files and file trees, for tests of `tools.elf` and its users."""

from __future__ import annotations

import io
import os
import stat
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from tools.elf import reader
from tools.elf.tree import CAPABILITY_XATTR, Tree, TreeEntry

_TYPES = {"rel": 1, "exec": 2, "dyn": 3}
_BASE = 0x400000


@dataclass(frozen=True, slots=True)
class Sample:
    """The headers of an ELF file to build.

    `stack` holds the flags of PT_GNU_STACK. None omits that segment.
    """

    kind: str = "dyn"
    interpreter: str = ""
    soname: str = ""
    needed: Sequence[str] = ()
    rpath: str = ""
    runpath: str = ""
    flags: int = 0
    flags_1: int = 0
    textrel: bool = False
    relro: bool = True
    stack: int | None = 6
    machine: int = 62
    bits: int = 64


def build(sample: Sample) -> bytes:
    """Return a little-endian ELF file without sections."""
    is_64bit = sample.bits == 64
    strings, tags = _dynamic_tags(sample)
    count = 2 + bool(sample.interpreter) + sample.relro + (sample.stack is not None)
    header_size, segment_size = (64, 56) if is_64bit else (52, 32)
    interpreter = sample.interpreter.encode() + b"\0" if sample.interpreter else b""
    at_interpreter = header_size + count * segment_size
    at_strings = at_interpreter + len(interpreter)
    at_table = at_strings + len(strings)
    tags = [*tags, (reader.DT_STRTAB, _BASE + at_strings), (reader.DT_NULL, 0)]
    table = b"".join(struct.pack("<QQ" if is_64bit else "<II", *tag) for tag in tags)
    size = at_table + len(table)
    segments = [(1, 5, 0, size), (2, 6, at_table, len(table))]
    if interpreter:
        segments.append((3, 4, at_interpreter, len(interpreter)))
    if sample.relro:
        segments.append((0x6474E552, 4, at_table, len(table)))
    if sample.stack is not None:
        segments.append((0x6474E551, sample.stack, 0, 0))
    body = b"".join(_segment(is_64bit, *segment) for segment in segments)
    return _header(sample, is_64bit, count) + body + interpreter + strings + table


def _dynamic_tags(sample: Sample) -> tuple[bytes, list[tuple[int, int]]]:
    strings = bytearray(b"\0")
    tags: list[tuple[int, int]] = []

    def add(tag: int, text: str) -> None:
        tags.append((tag, len(strings)))
        strings.extend(text.encode() + b"\0")

    for name in sample.needed:
        add(reader.DT_NEEDED, name)
    for tag, text in (
        (reader.DT_SONAME, sample.soname),
        (reader.DT_RPATH, sample.rpath),
        (reader.DT_RUNPATH, sample.runpath),
    ):
        if text:
            add(tag, text)
    for tag, value in ((reader.DT_FLAGS, sample.flags), (reader.DT_FLAGS_1, sample.flags_1)):
        if value:
            tags.append((tag, value))
    if sample.textrel:
        tags.append((reader.DT_TEXTREL, 0))
    return bytes(strings), tags


def _header(sample: Sample, is_64bit: bool, count: int) -> bytes:
    ident = b"\x7fELF" + bytes([2 if is_64bit else 1, 1, 1]) + bytes(9)
    return ident + struct.pack(
        "<HHIQQQIHHHHHH" if is_64bit else "<HHIIIIIHHHHHH",
        _TYPES[sample.kind],
        sample.machine,
        1,
        0,
        64 if is_64bit else 52,
        0,
        0,
        64 if is_64bit else 52,
        56 if is_64bit else 32,
        count,
        0,
        0,
        0,
    )


def _segment(is_64bit: bool, kind: int, flags: int, offset: int, size: int) -> bytes:
    address = _BASE + offset
    if is_64bit:
        return struct.pack("<IIQQQQQQ", kind, flags, offset, address, address, size, size, 8)
    return struct.pack("<IIIIIIII", kind, offset, address, address, size, size, flags, 4)


class TreeError(StrakeError):
    """A directory cannot be read as a tree."""


def file_entry(data: bytes, permissions: int = 0o755, package: str = "") -> TreeEntry:
    """Return the entry of a regular file whose content is in memory."""
    return TreeEntry(stat.S_IFREG | permissions, lambda: io.BytesIO(data), package=package)


def link_entry(target: str) -> TreeEntry:
    """Return the entry of a symbolic link."""
    return TreeEntry(stat.S_IFLNK | 0o777, target=target)


def from_directory(root: Path) -> Tree:
    """Return the tree under a directory. Files are opened on demand.

    Raises:
        TreeError: `root` is not a directory.
    """
    if not root.is_dir():
        raise TreeError(f"no directory {root}")
    entries: dict[str, TreeEntry] = {}
    for folder, names, files in os.walk(root):
        for name in (*names, *files):
            path = Path(folder, name)
            entries["/" + path.relative_to(root).as_posix()] = _disk_entry(path)
    return Tree(entries)


def _disk_entry(path: Path) -> TreeEntry:
    info = path.lstat()
    regular = stat.S_ISREG(info.st_mode)
    return TreeEntry(
        info.st_mode,
        open=(lambda: path.open("rb")) if regular else None,
        target=os.readlink(path) if stat.S_ISLNK(info.st_mode) else "",
        owner=(info.st_uid, info.st_gid),
        capability=_read_capability(path) if regular else b"",
    )


def _read_capability(path: Path) -> bytes:
    try:
        return os.getxattr(path, CAPABILITY_XATTR)
    except OSError:  # The attribute is not set, or the file system has no xattrs.
        return b""

"""Writer for the cpio "newc" format of a Linux initramfs (the kernel's buffer-format.rst)."""

from __future__ import annotations

import stat
from collections.abc import Iterator
from dataclasses import dataclass

_MAGIC = b"070701"
_TRAILER = "TRAILER!!!"


@dataclass(frozen=True, slots=True)
class Member:
    """An archive member. `mode` includes the file type. The data of a symlink is its target."""

    path: str
    mode: int
    data: bytes = b""


def directory(path: str) -> Member:
    """Return a directory member with mode 0755."""
    return Member(path, stat.S_IFDIR | 0o755)


def encode(members: list[Member]) -> Iterator[bytes]:
    """Yield the archive in chunks. Members are sorted by path, owned by root and have mtime 0."""
    for inode, member in enumerate(sorted(members, key=lambda m: m.path), 1):
        yield _entry(inode, member)
    yield _entry(0, Member(_TRAILER, 0))


def _entry(inode: int, member: Member) -> bytes:
    name = member.path.encode() + b"\0"
    links = 2 if stat.S_ISDIR(member.mode) else 1
    fields = (
        inode,
        member.mode,
        *(0, 0),  # UID and GID
        links,
        0,  # mtime
        len(member.data),
        *(0, 0, 0, 0),  # two pairs of major and minor device numbers
        len(name),
        0,  # checksum
    )
    header = _MAGIC + b"".join(b"%08X" % value for value in fields) + name
    return _padded(header) + _padded(member.data)


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % 4)

"""Conversion between Unix file modes and Go's `fs.FileMode`, which BuildKit sends."""

from __future__ import annotations

import functools
import stat

_TYPES = {
    stat.S_IFDIR: 1 << 31,
    stat.S_IFLNK: 1 << 27,
    stat.S_IFCHR: 1 << 26 | 1 << 21,
    stat.S_IFBLK: 1 << 26,
    stat.S_IFIFO: 1 << 25,
}
"""Go's bits for each file type.

A character device has the bit of a block device too, so `from_go` must try it first.
"""
_FLAGS = {stat.S_ISUID: 1 << 23, stat.S_ISGID: 1 << 22, stat.S_ISVTX: 1 << 20}


@functools.cache
def to_go(mode: int) -> int:
    """Return Go's mode. A socket becomes a regular file, as it does with Docker's clients."""
    flags = sum(go for unix, go in _FLAGS.items() if mode & unix)
    return _TYPES.get(stat.S_IFMT(mode), 0) | flags | (mode & 0o777)


@functools.cache
def from_go(mode: int) -> int:
    """Return the Unix mode."""
    kind = next((unix for unix, go in _TYPES.items() if mode & go == go), stat.S_IFREG)
    flags = sum(unix for unix, go in _FLAGS.items() if mode & go)
    return kind | flags | (mode & 0o777)

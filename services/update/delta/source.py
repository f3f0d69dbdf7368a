"""Random-access readers for the files of a delta's source release."""

from __future__ import annotations

import os
import stat
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path

from services.update.delta.wire import corrupt_delta
from services.update.errors import IntegrityError

Read = Callable[[int, int], bytes]
"""A reader of old data, called with (offset, length). Raises IntegrityError if out of range."""

_READ_BUFFER_SIZE = 128 << 10
"""Size of the read buffer for an old file, in bytes."""
_LOOK_BEHIND = _READ_BUFFER_SIZE // 8
"""Bytes before the requested offset that are buffered too, because a patch can seek backwards."""


@dataclass(frozen=True, slots=True)
class ReleaseFiles:
    """The paths of a release that is available locally.

    Attributes:
        slot: the partition or image file of the root slot.
        root: the slot's file tree, read-only. `/` will not do, because `/etc` is mounted over.
        uki: the signed unified kernel image.
    """

    slot: Path
    root: Path
    uki: Path


def concatenated(ranges: Sequence[tuple[Read, int, int]]) -> Read:
    """Return a reader for the concatenation of ranges, each given as (reader, offset, length)."""
    starts = [0, *accumulate(length for _, _, length in ranges)]

    def read(at: int, length: int) -> bytes:
        parts = []
        end = at + length
        if at < 0 or end > starts[-1]:
            raise corrupt_delta("a patch reads outside the old data")
        while at < end:
            index = bisect_right(starts, at) - 1
            source, first, _ = ranges[index]
            step = min(end, starts[index + 1]) - at
            parts.append(source(first + at - starts[index], step))
            at += step
        return b"".join(parts)

    return read


def buffered(file: int, first: int, end: int) -> Read:
    """Return a buffered reader for the bytes of an open file from offset `first` to `end`."""
    data = b""
    data_start = 0

    def read(at: int, length: int) -> bytes:
        nonlocal data, data_start
        at += first
        if at < first or at + length > end:
            raise corrupt_delta("a patch reads outside the old data")
        if not data_start <= at <= at + length <= data_start + len(data):
            data_start = max(0, at - _LOOK_BEHIND)
            wanted = max(_READ_BUFFER_SIZE, at + length - data_start)
            data = read_exactly(file, data_start, min(end - data_start, wanted))
        return data[at - data_start : at - data_start + length]

    return read


def read_exactly(file: int, at: int, length: int) -> bytes:
    """Read exactly `length` bytes at an offset of an open file. Raises IntegrityError."""
    if at < 0:
        raise corrupt_delta("a read starts at a negative offset")
    data = os.pread(file, length, at)
    while len(data) < length:
        more = os.pread(file, length - len(data), at + len(data))
        if not more:
            raise IntegrityError("the old release is shorter than the delta expects")
        data += more
    return data


@contextmanager
def open_fd(path: Path) -> Iterator[int]:
    """Open a file or partition read-only, and yield its file descriptor."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        yield fd
    finally:
        os.close(fd)


@contextmanager
def old_file(root: Path, path: str) -> Iterator[Read]:
    """Yield a reader for a file under `root`.

    The path "" is an empty file. Raises IntegrityError.
    """
    if not path:
        yield concatenated([])
        return
    with _open_beneath(root, path) as fd:
        yield buffered(fd, 0, os.fstat(fd).st_size)


@contextmanager
def _open_beneath(root: Path, path: str) -> Iterator[int]:
    """Open a regular file under `root`, rejecting symlinks and `..` components."""
    names = path.split("/")
    if not all(names) or {".", ".."} & set(names) or "\0" in path:
        raise corrupt_delta(f"invalid path of an old file: {path!r:.80}")
    flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK
    with ExitStack() as stack:
        fd = stack.enter_context(open_fd(root))
        for name in names:
            try:
                fd = os.open(name, flags, dir_fd=fd)
            except OSError as error:
                raise IntegrityError(f"the old release has no file {path}") from error
            stack.callback(os.close, fd)
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            raise IntegrityError(f"{path} in the old release is not a regular file")
        yield fd

"""The *expanded* form of a UKI, in which the kernel is not compressed.

Two builds of a kernel have little in common once they are compressed, so their delta is made
between the expanded forms. That form is the kernel, then the UKI's bytes before it and after it,
then the lengths of the first two. It is used only if liblz4 compresses the kernel to the very
same bytes again.
"""

from __future__ import annotations

import mmap
import shutil
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO

from services.update.delta.apply import KERNEL_BLOCK_SIZE
from services.update.delta.lz4 import Lz4
from services.update.errors import IntegrityError
from services.update.history.reverse_delta import View
from services.update.space import RESERVED_BYTES, require_space

_MAGIC = struct.pack("<I", 0x184C2102)
"""The start of the legacy LZ4 format, in which each block follows its length."""
_LENGTH = struct.Struct("<I")
_TRAILER = struct.Struct("<II")
_LEVEL = 9
_STEP = 1 << 20
_MAX_RATIO = 3
"""An expanded UKI is at most this many times as large."""


@contextmanager
def expanded_pair(uki: View, base: View, directory: Path) -> Iterator[tuple[View, View] | None]:
    """Yield the expanded forms of two UKIs, or None if the delta is to be made without them.

    They are temporary files in `directory`. Raises UpdateError or OSError.
    """
    starts = _start(uki), _start(base)
    is_same = uki.read(starts[0], _STEP) == base.read(starts[1], _STEP)
    has_room = (
        shutil.disk_usage(directory).free > _MAX_RATIO * (uki.size + base.size) + RESERVED_BYTES
    )
    if not all(starts) or is_same or not has_room:
        yield None
        return
    with TemporaryFile(dir=directory) as one, TemporaryFile(dir=directory) as other:
        expanded = _expand(uki, one)
        yield (expanded, _expand(base, other)) if _is_reversible(expanded, uki) else None


def rebuild(
    base: View, decode: Callable[[View, IO[bytes]], View], target: IO[bytes], directory: Path
) -> View:
    """Apply a delta between expanded forms, write the UKI to an empty file, and return its view.

    Args:
        decode: applies the delta to a base, with a scratch file.
    """
    with TemporaryFile(dir=directory) as file, TemporaryFile(dir=directory) as scratch:
        require_space(directory, (_MAX_RATIO + 1) * base.size, "rebuilding a kernel")
        target.writelines(_compress(decode(_expand(base, file), scratch)))
    target.flush()
    return View.of(target)


def _expand(uki: View, target: IO[bytes]) -> View:
    """Write the expanded form to an empty file, and return a view of it. Raises UpdateError."""
    start = at = _start(uki)
    lz4, length = Lz4(), KERNEL_BLOCK_SIZE
    with mmap.mmap(-1, KERNEL_BLOCK_SIZE) as plain:
        while length == KERNEL_BLOCK_SIZE and at + _LENGTH.size < uki.size:
            (size,) = _LENGTH.unpack(uki.read(at, _LENGTH.size))
            if size > uki.size - at - _LENGTH.size:
                break  # the kernel's own size follows the last block
            block = uki.read(at + _LENGTH.size, size)
            if length := lz4.decompress(block, plain, 0, KERNEL_BLOCK_SIZE):
                target.writelines(_slices(plain, length))
                at += _LENGTH.size + size
    trailer = _TRAILER.pack(target.tell(), start)
    target.writelines((uki.read(0, start), uki.read(at, uki.size), trailer))
    target.flush()
    return View.of(target)


def _compress(expanded: View) -> Iterator[bytes]:
    """Yield the UKI of an expanded form. Raises UpdateError."""
    end = expanded.size - _TRAILER.size
    size, before = _TRAILER.unpack(expanded.read(end, _TRAILER.size))
    if size + before > end:
        raise IntegrityError("the expanded UKI is damaged")
    yield expanded.read(size, before)
    lz4 = Lz4()
    with mmap.mmap(-1, KERNEL_BLOCK_SIZE) as plain, mmap.mmap(-1, 2 * KERNEL_BLOCK_SIZE) as packed:
        for first in range(0, size, KERNEL_BLOCK_SIZE):
            length = min(KERNEL_BLOCK_SIZE, size - first)
            plain.seek(0)
            for at in range(0, length, _STEP):
                plain.write(expanded.read(first + at, min(_STEP, length - at)))
            written = lz4.compress(plain, length, packed, 0, _LEVEL)
            yield _LENGTH.pack(written)
            yield from _slices(packed, written)
    yield expanded.read(size + before, end - size - before)


def _is_reversible(expanded: View, uki: View) -> bool:
    """Return whether `_compress` gives the UKI, byte for byte."""
    at = 0
    for piece in _compress(expanded):
        if piece != uki.read(at, len(piece)):
            return False
        at += len(piece)
    return at == uki.size


def _start(uki: View) -> int:
    """Return the offset of the kernel's first block, or 0 if there is none."""
    found = uki.read(0, _STEP).find(_MAGIC)
    return 0 if found < 0 else found + len(_MAGIC)


def _slices(buffer: mmap.mmap, length: int) -> Iterator[bytes]:
    return (buffer[at : min(at + _STEP, length)] for at in range(0, length, _STEP))

"""liblz4, which this machine has: packs data as the tools did that made a release.

Nothing here is trusted. Who makes a difference compares the outcome with the real release and sends
what does not agree; who applies one checks the outcome against what was signed.
"""

from __future__ import annotations

import ctypes
import mmap
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from services.update.errors import UnsupportedError

BLOCK = 4096
LIBRARY = "liblz4.so.1"
_NEEDED = "libxxhash.so.0"
"""liblz4 asks for it, and must find the one of its own release."""
_LIBRARIES = ("usr/lib/x86_64-linux-gnu", "usr/lib/aarch64-linux-gnu", "usr/lib", "lib")

Room = bytearray | mmap.mmap
"""Memory that the library reads and writes."""


@dataclass(frozen=True, slots=True)
class Clusters:
    """How mkfs.erofs packs a file: `-zlz4hc,LEVEL -CCLUSTER`, in segments for its threads.

    `ahead` is how far the compressor looks beyond what it takes, and so how much of a file has to
    be in memory.
    """

    level: int = 6
    cluster: int = 16384
    segment: int = 16 << 20
    ahead: int = 1 << 20


class Lz4:
    """The functions of the library. Raises UnsupportedError where there is none."""

    def __init__(self, library: str = LIBRARY) -> None:
        try:
            self._lz4 = ctypes.CDLL(library)
        except OSError as error:
            raise UnsupportedError(
                "there is no liblz4 here: only whole root slots can be installed"
            ) from error
        state = self._lz4.LZ4_sizeofStateHC()
        self._state = (ctypes.c_uint64 * (state // 8 + 1))()

    def fill(
        self, source: int, length: int, target: ctypes.Array[ctypes.c_char], room: int, level: int
    ) -> tuple[int, int]:
        """Pack as much of `length` bytes at an address as fits: (bytes taken, bytes made)."""
        taken = ctypes.c_int(length)
        made = self._lz4.LZ4_compress_HC_destSize(
            self._state, ctypes.c_void_p(source), target, ctypes.byref(taken), room, level
        )
        return taken.value, made

    def pack(self, data: Room, length: int, target: Room, at: int, level: int) -> int:
        """Pack the first bytes of `data` as one block into `target`; its length, 0 without room."""
        room = len(target) - at
        made = self._lz4.LZ4_compress_HC_extStateHC(
            self._state, _at(data, 0), _at(target, at), length, room, level
        )
        return max(0, int(made))

    def unpack(self, packed: bytes, target: Room, at: int, most: int) -> int:
        """Put the first bytes of a block into `target`; how many, 0 when it is damaged."""
        most = min(most, len(target) - at)
        made = self._lz4.LZ4_decompress_safe_partial(
            packed, _at(target, at), len(packed), most, most
        )
        return max(0, int(made))


def library(root: Path) -> Lz4 | None:
    """The liblz4 of a release whose files are below `root`, if it has one."""
    for directory in _LIBRARIES:
        if (root / directory / LIBRARY).is_file():
            if (needed := root / directory / _NEEDED).is_file():
                ctypes.CDLL(os.fspath(needed), ctypes.RTLD_GLOBAL)
            return Lz4(os.fspath(root / directory / LIBRARY))
    return None


def _at(data: Room, at: int) -> ctypes.Array[ctypes.c_char]:
    return (ctypes.c_char * (len(data) - at)).from_buffer(data, at)


class Packer:
    """Packs files as mkfs.erofs does, one after the other, in a window of fixed size."""

    def __init__(self, lz4: Lz4, form: Clusters) -> None:
        self._lz4 = lz4
        self._form = form
        self._room = ctypes.create_string_buffer(form.cluster)
        self._data = bytearray(3 * form.ahead)
        self._base = ctypes.addressof(ctypes.c_char.from_buffer(self._data))
        self._view = memoryview(self._data)
        self.tail_at = 0

    def tail(self, data: bytes) -> bytes:
        """The last piece of a file as it lies among the inodes: packed, where that is shorter."""
        self._view[: len(data)] = data
        taken, made = self._fill(0, len(data), self._form.cluster)
        return self._room.raw[:made] if taken == len(data) and made < min(taken, BLOCK) else data

    def blocks(self, pieces: Iterator[bytes], size: int) -> Iterator[bytes]:
        """The blocks that hold a file of `size` bytes, given in pieces of at most `ahead` bytes.

        They end where the file's tail begins; `tail_at` then says where that is.
        """
        form, at, head, end = self._form, 0, 0, 0
        self.tail_at = 0
        while at < size:
            left = min(at // form.segment * form.segment + form.segment, size) - at
            last = at + left == size
            while end - head < min(left, form.ahead):
                piece = next(pieces, b"")
                if not piece:
                    return
                if end + len(piece) > len(self._data):
                    self._view[: end - head] = bytes(self._view[head:end])
                    head, end = 0, end - head
                self._view[end : end + len(piece)] = piece
                end += len(piece)
            taken, made = self._fill(head, min(left, end - head), form.cluster)
            whole = last and taken == left
            if whole and made < min(taken, BLOCK):
                return
            if -(-made // BLOCK) * BLOCK >= taken:  # nothing gained: whole blocks as they are
                if last and left < BLOCK:
                    return
                taken = taken // BLOCK * BLOCK or taken
                yield bytes(self._view[head : head + taken]) + bytes(-taken % BLOCK)
            else:
                if whole and made % BLOCK:
                    taken, made = self._without_tail(head, taken, made)
                yield bytes(-made % BLOCK) + self._room.raw[:made]
            at += taken
            head += taken
            self.tail_at = at

    def _without_tail(self, head: int, length: int, made: int) -> tuple[int, int]:
        """Whole blocks only, where the rest then fits among the inodes for less."""
        taken, shorter = self._fill(head, length, made // BLOCK * BLOCK)
        if shorter and shorter + length - taken < -(-made // BLOCK) * BLOCK:
            return taken, shorter
        return self._fill(head, length, self._form.cluster)

    def _fill(self, head: int, length: int, room: int) -> tuple[int, int]:
        return self._lz4.fill(self._base + head, length, self._room, room, self._form.level)

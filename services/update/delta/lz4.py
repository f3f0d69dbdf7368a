"""ctypes bindings for liblz4, used to reproduce the compression of a release bit for bit.

The library's output is not assumed to match. The delta generator compares it with the real release,
and includes in the delta whatever differs. The machine verifies the result against the signed
hashes.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import threading
from pathlib import Path

from services.update.errors import UnsupportedError

LIBRARY = "liblz4.so.1"
_NEEDED = "libxxhash.so.0"
"""A dependency of liblz4. It is preloaded so that both come from the same release."""
_LIBRARIES = ("usr/lib/x86_64-linux-gnu", "usr/lib/aarch64-linux-gnu", "usr/lib", "lib")

Buffer = bytearray | mmap.mmap
"""A writable buffer that can be passed to the library."""


class Lz4:
    """A thread-safe wrapper for liblz4. Raises UnsupportedError if the library cannot be loaded."""

    def __init__(self, library: str = LIBRARY) -> None:
        try:
            self._lz4 = ctypes.CDLL(library)
        except OSError as error:
            raise UnsupportedError("liblz4 is missing, so deltas cannot be applied") from error
        self._local = threading.local()

    @property
    def _state(self) -> object:
        """The calling thread's compressor state."""
        if not hasattr(self._local, "state"):
            self._local.state = (ctypes.c_uint64 * (self._lz4.LZ4_sizeofStateHC() // 8 + 1))()
        return self._local.state

    def compress_to_fit(self, data: bytes, capacity: int, level: int) -> tuple[int, bytes]:
        """Compress as much of `data` as fits in `capacity` bytes.

        Return (bytes consumed, output).
        """
        taken = ctypes.c_int(len(data))
        target = ctypes.create_string_buffer(capacity)
        written = self._lz4.LZ4_compress_HC_destSize(
            self._state, data, target, ctypes.byref(taken), capacity, level
        )
        return taken.value, target.raw[:written]

    def compress(self, data: Buffer, length: int, target: Buffer, at: int, level: int) -> int:
        """Compress `data[:length]` as one block into `target`. Return its size, or 0 if too big."""
        capacity = len(target) - at
        written = self._lz4.LZ4_compress_HC_extStateHC(
            self._state, _at(data, 0), _at(target, at), length, capacity, level
        )
        return max(0, int(written))

    def decompress(self, compressed: bytes, target: Buffer, at: int, limit: int) -> int:
        """Decompress up to `limit` bytes into `target`. Return the count, or 0 if corrupt."""
        limit = min(limit, len(target) - at)
        written = self._lz4.LZ4_decompress_safe_partial(
            compressed, _at(target, at), len(compressed), limit, limit
        )
        return max(0, int(written))


def library(root: Path) -> Lz4 | None:
    """Load the liblz4 of the release at `root`. Return None if the release has none."""
    for directory in _LIBRARIES:
        if (root / directory / LIBRARY).is_file():
            if (needed := root / directory / _NEEDED).is_file():
                ctypes.CDLL(os.fspath(needed), ctypes.RTLD_GLOBAL)
            return Lz4(os.fspath(root / directory / LIBRARY))
    return None


def _at(data: Buffer, at: int) -> ctypes.Array[ctypes.c_char]:
    return (ctypes.c_char * (len(data) - at)).from_buffer(data, at)

"""Writer for LZ4's legacy format (`lz4 -l -9`), in which the kernel reads an initrd.

For a delta update, the update agent decompresses the initrd in a UKI, patches it, and compresses it
again. The result must be bit-identical to the build's, so the agent and this module must use the
same level and block size; see docs/reference/update-format.md.
"""

from __future__ import annotations

import ctypes
from concurrent.futures import ThreadPoolExecutor
from functools import partial

LIBRARY = "liblz4.so.1"

_MAGIC = bytes.fromhex("02214c18")
_LEVEL = 9
_BLOCK_SIZE = 8 << 20
_END = bytes(4)
"""The format has no end mark. The kernel stops at a size of zero, and reads the next archive."""


def compress(data: bytes, jobs: int = 1, library: str = LIBRARY) -> bytes:
    """Return the stream, padded so that another archive can follow it."""
    pieces = (data[at : at + _BLOCK_SIZE] for at in range(0, len(data), _BLOCK_SIZE))
    with ThreadPoolExecutor(jobs) as pool:
        stream = b"".join([_MAGIC, *pool.map(partial(_block, ctypes.CDLL(library)), pieces), _END])
    return stream + bytes(-len(stream) % 4)


def _block(lz4: ctypes.CDLL, piece: bytes) -> bytes:
    buffer = ctypes.create_string_buffer(lz4.LZ4_compressBound(len(piece)))
    size: int = lz4.LZ4_compress_HC(piece, buffer, len(piece), len(buffer), _LEVEL)
    return size.to_bytes(4, "little") + buffer.raw[:size]

"""Writer for LZ4's legacy format (`lz4 -l -9`), in which the kernel reads an initrd.

The update agent can open one such stream in a UKI, patch what is in it, and compress it again. So
this uses the agent's own binding of liblz4, with its block size and the level that deltas state.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from services.update.delta.apply import KERNEL_BLOCK_SIZE
from services.update.delta.lz4 import LEGACY_LEVEL, LEGACY_MAGIC, Lz4

_END = bytes(4)
"""The format has no end mark. The kernel stops at a size of zero, and reads the next archive."""


def compress(data: bytes, lz4: Lz4, jobs: int = 1) -> bytes:
    """Return the stream, padded so that another archive can follow it."""
    pieces = (data[at : at + KERNEL_BLOCK_SIZE] for at in range(0, len(data), KERNEL_BLOCK_SIZE))
    with ThreadPoolExecutor(jobs) as pool:
        stream = b"".join([LEGACY_MAGIC, *pool.map(partial(_block, lz4), pieces), _END])
    return stream + bytes(-len(stream) % 4)


def _block(lz4: Lz4, piece: bytes) -> bytes:
    buffer = bytearray(2 * KERNEL_BLOCK_SIZE)
    size = lz4.compress(bytearray(piece), len(piece), buffer, 0, LEGACY_LEVEL)
    return size.to_bytes(4, "little") + buffer[:size]

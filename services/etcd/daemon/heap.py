"""Controls when glibc returns free memory to the kernel. With another libc, nothing changes."""

from __future__ import annotations

import ctypes
from contextlib import suppress

# Parameters of mallopt(3).
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3

_KEPT_BYTES = 16 << 20
"""How much free memory may stay at the top of the heap."""
_LARGEST_BUFFER_BYTES = 4 << 20
"""A larger allocation gets a mapping of its own, which goes back to the kernel when it is freed."""


def reuse_large_buffers() -> None:
    """Keep some freed memory. Otherwise, page faults are half the cost of a large response."""
    with suppress(OSError, AttributeError):
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_MMAP_THRESHOLD, _LARGEST_BUFFER_BYTES)
        mallopt(_M_TRIM_THRESHOLD, _KEPT_BYTES)


def release_free_memory() -> None:
    """Return all free memory now."""
    with suppress(OSError, AttributeError):
        ctypes.CDLL(None).malloc_trim(0)

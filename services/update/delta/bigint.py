"""Add byte strings as little-endian big integers, with GMP if it is available.

Converting between bytes and Python integers would take longer than the rest of applying a patch.
GMP adds the buffers without conversion. The fallback to Python integers gives the same result.
"""

from __future__ import annotations

import ctypes
import functools
import sys

_LIBRARY = "libgmp.so.10"
_LIMB = 8
"""The size in bytes of a limb, the word that GMP calculates with."""


def add_subtract(first: bytes, addend: bytes, subtrahend: bytes) -> bytes:
    """Return `first + addend - subtrahend`, truncated to the length of `first`.

    The other two operands must be at least as long as `first`.
    """
    size = len(first)
    gmp = _gmp()
    if min(len(addend), len(subtrahend)) < size:
        raise ValueError("an operand is shorter than the first")
    if gmp is None or not size:
        base, plus, minus = (
            int.from_bytes(data[:size], "little") for data in (first, addend, subtrahend)
        )
        return (base + plus - minus).to_bytes(size + 1, "little", signed=True)[:size]
    if size % _LIMB:
        padding = bytes(-size % _LIMB)  # up to a whole number of limbs
        padded = (data[:size] + padding for data in (first, addend, subtrahend))
        return add_subtract(*padded)[:size]
    result = bytearray(size)
    pointer = ctypes.byref(ctypes.c_char.from_buffer(result))
    limbs = ctypes.c_long(size // _LIMB)
    gmp.__gmpn_add_n(pointer, first, addend, limbs)
    gmp.__gmpn_sub_n(pointer, pointer, subtrahend, limbs)
    return bytes(result)


@functools.cache
def _gmp() -> ctypes.PyDLL | None:
    """Load GMP. PyDLL holds the GIL, because each call is shorter than reacquiring the GIL."""
    try:
        gmp = ctypes.PyDLL(_LIBRARY)
    except OSError:
        return None
    bits = ctypes.c_int.in_dll(gmp, "__gmp_bits_per_limb").value
    return gmp if (bits, sys.byteorder) == (8 * _LIMB, "little") else None

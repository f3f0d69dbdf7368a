"""ctypes bindings for libzstd's compression against a prefix, as in `zstd --patch-from`.

The output is a standard frame (RFC 8878), so the library of any other release can decompress it.
"""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from contextlib import contextmanager
from ctypes import c_char_p, c_int, c_size_t, c_void_p
from functools import cache
from typing import Any

from services.update.errors import IntegrityError, UnsupportedError

_LEVEL, _WINDOW_LOG, _HASH_LOG, _CHAIN_LOG, _MIN_MATCH = 100, 101, 102, 103, 105
"""Values of ZSTD_cParameter."""
_PARAMETERS = {_LEVEL: 7, _WINDOW_LOG: 22, _HASH_LOG: 20, _CHAIN_LOG: 20, _MIN_MATCH: 5}
"""The window covers a segment and its prefix. The tables take about 5 MiB."""
_TRANSFORM = (c_void_p, c_void_p, c_size_t, c_char_p, c_size_t)
_SIGNATURES: dict[str, tuple[Any, tuple[Any, ...]]] = {
    "ZSTD_createCCtx": (c_void_p, ()),
    "ZSTD_createDCtx": (c_void_p, ()),
    "ZSTD_freeCCtx": (c_size_t, (c_void_p,)),
    "ZSTD_freeDCtx": (c_size_t, (c_void_p,)),
    "ZSTD_CCtx_setParameter": (c_size_t, (c_void_p, c_int, c_int)),
    "ZSTD_CCtx_refPrefix": (c_size_t, (c_void_p, c_char_p, c_size_t)),
    "ZSTD_DCtx_refPrefix": (c_size_t, (c_void_p, c_char_p, c_size_t)),
    "ZSTD_compress2": (c_size_t, _TRANSFORM),
    "ZSTD_decompressDCtx": (c_size_t, _TRANSFORM),
    "ZSTD_compressBound": (c_size_t, (c_size_t,)),
    "ZSTD_isError": (c_int, (c_size_t,)),
    "ZSTD_getErrorName": (c_char_p, (c_size_t,)),
}


def compress(data: bytes, prefix: bytes) -> bytes:
    """Compress `data` into a frame that refers to `prefix`. Raises UpdateError."""
    library = _library()
    target = ctypes.create_string_buffer(library.ZSTD_compressBound(len(data)))
    with _context(library.ZSTD_createCCtx, library.ZSTD_freeCCtx) as context:
        for parameter, value in _PARAMETERS.items():
            _checked(library.ZSTD_CCtx_setParameter(context, parameter, value))
        _checked(library.ZSTD_CCtx_refPrefix(context, prefix, len(prefix)))
        size = _checked(library.ZSTD_compress2(context, target, len(target), data, len(data)))
    return ctypes.string_at(target, size)


def decompress(frame: bytes, prefix: bytes, size: int) -> bytes:
    """Decompress a frame into `size` bytes. Raises UpdateError."""
    library = _library()
    target = ctypes.create_string_buffer(size)
    with _context(library.ZSTD_createDCtx, library.ZSTD_freeDCtx) as context:
        _checked(library.ZSTD_DCtx_refPrefix(context, prefix, len(prefix)))
        _checked(library.ZSTD_decompressDCtx(context, target, size, frame, len(frame)))
    return target.raw


@contextmanager
def _context(create: Any, free: Any) -> Iterator[int]:
    context = create()
    if context is None:
        raise MemoryError
    try:
        yield context
    finally:
        free(context)


def _checked(result: int) -> int:
    if _library().ZSTD_isError(result):
        raise IntegrityError(f"zstd: {_library().ZSTD_getErrorName(result).decode()}")
    return result


@cache
def _library() -> ctypes.CDLL:
    try:
        library = ctypes.CDLL("libzstd.so.1")
    except OSError as error:
        raise UnsupportedError("libzstd is missing, so releases cannot be kept") from error
    for name, (result, arguments) in _SIGNATURES.items():
        function = getattr(library, name)
        function.restype = result
        function.argtypes = arguments
    return library

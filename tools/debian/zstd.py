"""A Zstandard (RFC 8878) reader on libzstd, because the Python 3.13 of build steps has none.

A brand's own .deb file may be compressed with zstd, which is the default of Ubuntu's dpkg-deb. The
library is used rather than the `zstd` program, because dpkg and systemd depend on the library. It
is therefore present in the build steps that read packages, and on hosts that lack the program.
"""

from __future__ import annotations

import ctypes
import functools
from collections.abc import Callable, Iterator

from tools.debian.errors import DebError

_CHUNK = 1 << 20


class ZstdError(Exception):
    """The compressed data is damaged."""


class _Buffer(ctypes.Structure):
    """ZSTD_inBuffer and ZSTD_outBuffer."""

    _fields_ = (("data", ctypes.c_void_p), ("size", ctypes.c_size_t), ("used", ctypes.c_size_t))


def decompress(read: Callable[[int], bytes]) -> Iterator[bytes]:
    """Yield the contents of all frames that `read` returns, in pieces.

    Raises:
        DebError: the library is missing.
        ZstdError: the data is damaged or incomplete.
    """
    library = _library()
    stream = library.ZSTD_createDStream()
    space = ctypes.create_string_buffer(_CHUNK)
    is_inside_frame = False
    try:
        while data := read(_CHUNK):
            source = _Buffer(ctypes.cast(ctypes.c_char_p(data), ctypes.c_void_p), len(data), 0)
            has_more_output = False
            while source.used < source.size or has_more_output:
                target = _Buffer(ctypes.addressof(space), _CHUNK, 0)
                result = library.ZSTD_decompressStream(stream, target, source)
                if library.ZSTD_isError(result):
                    raise ZstdError(library.ZSTD_getErrorName(result).decode())
                # The result is 0 at the end of a frame. Within a frame, a full output buffer means
                # that the library may have more output, even if all input is used.
                is_inside_frame = result != 0
                has_more_output = is_inside_frame and target.used == target.size
                yield ctypes.string_at(space, target.used)
    finally:
        library.ZSTD_freeDStream(stream)
    if is_inside_frame:
        raise ZstdError("it ends in the middle of compressed data")


@functools.cache
def _library() -> ctypes.CDLL:
    try:
        library = ctypes.CDLL("libzstd.so.1")
    except OSError as error:
        raise DebError(
            "a package is compressed with zstd, and this host has no libzstd",
            "install it, or build the package with `dpkg-deb -Zxz`",
        ) from error
    pointer = ctypes.c_void_p
    size = ctypes.c_size_t
    buffer = ctypes.POINTER(_Buffer)
    library.ZSTD_createDStream.restype = pointer
    library.ZSTD_freeDStream.argtypes = (pointer,)
    library.ZSTD_decompressStream.argtypes = (pointer, buffer, buffer)
    library.ZSTD_decompressStream.restype = size
    library.ZSTD_isError.argtypes = (size,)
    library.ZSTD_getErrorName.argtypes = (size,)
    library.ZSTD_getErrorName.restype = ctypes.c_char_p
    return library

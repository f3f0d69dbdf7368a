"""Decompresses gzip (RFC 1952) in pieces, so that a size limit applies before memory is used."""

from __future__ import annotations

import io
import zlib
from collections.abc import Generator, Iterator

from services.config.limits import RemainingLimit

MAGIC = b"\x1f\x8b"

_INPUT_BYTES = 1 << 14
_OUTPUT_BYTES = 1 << 20
_MAX_MEMBERS = 20_000
"""More than bgzip, which writes the most members, needs for the largest download."""


class GzipError(ValueError):
    """The data is not valid gzip."""


def measure(data: bytes, allowance: RemainingLimit, line: int = 1) -> None:
    """Count the decompressed size without keeping the result. Raises GzipError or LimitError."""
    for piece in _pieces(data):
        allowance.spend(len(piece), line)


def gunzip(data: bytes, allowance: RemainingLimit, line: int = 1) -> bytes:
    """Decompress one or more concatenated members. Raises GzipError or LimitError."""
    output = io.BytesIO()
    for piece in _pieces(data):
        allowance.spend(len(piece), line)
        output.write(piece)
    return output.getvalue()


def _pieces(data: bytes) -> Iterator[bytes]:
    if not data.startswith(MAGIC):
        raise GzipError("not compressed with gzip")
    offset = 0
    for _ in range(_MAX_MEMBERS):
        offset = yield from _member_pieces(data, offset)
        if not data.startswith(MAGIC, offset):
            return
    raise GzipError(f"compressed with gzip, but in more than {_MAX_MEMBERS} members")


def _member_pieces(data: bytes, offset: int) -> Generator[bytes, None, int]:
    """Yield the content of the member at `offset`, and return the offset of its end."""
    decompressor = zlib.decompressobj(zlib.MAX_WBITS | 16)  # 16 selects the gzip format.
    while not decompressor.eof:
        chunk = decompressor.unconsumed_tail
        if not chunk:
            chunk = data[offset : offset + _INPUT_BYTES]
            offset += len(chunk)
        try:
            piece = decompressor.decompress(chunk, _OUTPUT_BYTES)
        except zlib.error as error:
            raise GzipError("compressed with gzip, but corrupt: compress it again") from error
        if not (chunk or piece or decompressor.eof):
            raise GzipError(
                "compressed with gzip, but truncated: it may exceed the cloud's size limit"
            )
        yield piece
    return offset - len(decompressor.unused_data)

"""Finds the sections of a PE file, such as a unified kernel image (UKI)."""

from __future__ import annotations

import os
import struct
from dataclasses import dataclass
from typing import BinaryIO

BIOS_SECTION = ".bios"
"""The section with which the loader of a BIOS machine finds the kernel in a UKI."""

_PE_AT = 0x3C
"""Where the DOS header holds the offset of the PE signature and the COFF header."""
_SYMBOL_BYTES = 18
_MAX_NAME_BYTES = 64
_COFF = struct.Struct("<4sHHIIIHH")
_SECTION = struct.Struct("<8sIIIIIIHHI")


@dataclass(frozen=True, slots=True)
class Section:
    """A section. In memory, its `stored` bytes are padded with zeros to `size`."""

    offset: int
    stored: int
    size: int

    def read(self, image: BinaryIO) -> bytes:
        """Return the bytes that the file stores for this section."""
        image.seek(self.offset)
        return image.read(self.stored)


def sections(image: BinaryIO) -> dict[str, Section]:
    """Return the sections by name. Of several with one name, the first is returned.

    Raises:
        ValueError: the image is truncated, or is not a PE file.
    """
    try:
        image.seek(_PE_AT)
        (start,) = struct.unpack("<I", image.read(4))
        image.seek(start)
        coff = _COFF.unpack(image.read(_COFF.size))
        signature, _, section_count, _, symbols_at, symbol_count, optional_header_bytes, _ = coff
        if signature != b"PE\0\0":
            raise ValueError("not a PE file")
        image.seek(optional_header_bytes, os.SEEK_CUR)
        table = list(_SECTION.iter_unpack(image.read(section_count * _SECTION.size)))
    except struct.error as error:
        raise ValueError("truncated") from error
    strings_at = symbols_at + symbol_count * _SYMBOL_BYTES  # The string table follows the symbols.
    # The file pads a section to its alignment, so `stored` may exceed the real `size`.
    return {
        _name(name.rstrip(b"\0"), image, strings_at): Section(offset, min(size, stored), size)
        for name, size, _, stored, offset, *_ in reversed(table)
    }


def _name(field: bytes, image: BinaryIO, strings_at: int) -> str:
    """Decode a section's name. For a long one, `field` is `/OFFSET` into the string table."""
    if field[:1] == b"/" and field[1:].isdigit():
        image.seek(strings_at + int(field[1:]))
        field = image.read(_MAX_NAME_BYTES).partition(b"\0")[0]
    return field.decode("latin-1")

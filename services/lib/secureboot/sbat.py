"""Secure Boot Advanced Targeting (SBAT), as the shim's SBAT.md defines it.

A program lists its components in its section `.sbat`, each with a generation. The *level* lists the
lowest generations that the shim starts. With Secure Boot on, a shim stores its own level in the
firmware if that is newer than the stored one, and no older shim lowers it again.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import BinaryIO

from services.lib.disk import pe

_LEVEL_SECTION = ".sbatlevel"


def rows(image: BinaryIO) -> dict[str, list[str]]:
    """Return a program's rows by component: generation, vendor, package, version and URL."""
    return _parse(_section(image, ".sbat"))


def parse_level(text: bytes) -> dict[str, int]:
    """Return the generation of each component in a level."""
    return {name: int(fields[0]) for name, fields in _parse(text).items()}


def level_of(shim: BinaryIO) -> dict[str, int]:
    """Return the level that a shim applies by itself. Raises ValueError."""
    data = _section(shim, _LEVEL_SECTION)
    # Three 32-bit numbers come first: the format, which is 0, and the offsets of the automatic and
    # of the latest level. The offsets count from the end of the format's field.
    if len(data) < 12 or struct.unpack_from("<I", data) != (0,):
        raise ValueError("its SBAT level has an unknown format")
    (automatic_offset,) = struct.unpack_from("<I", data, 4)
    return parse_level(data[4 + automatic_offset :])


def revoked(image: BinaryIO, level: Mapping[str, int]) -> list[str]:
    """Describe the components of a program that a level revokes."""
    return [
        f"{name} has generation {fields[0]}, and needs {level[name]}"
        for name, fields in rows(image).items()
        if int(fields[0]) < level.get(name, 0)
    ]


def _section(image: BinaryIO, name: str) -> bytes:
    try:
        section = pe.sections(image).get(name)
    except ValueError:
        return b""
    return section.read(image) if section else b""


def _parse(text: bytes) -> dict[str, list[str]]:
    lines = text.partition(b"\0")[0].decode("ascii", "replace").splitlines()
    table = (line.split(",") for line in lines)
    return {row[0]: row[1:] for row in table if len(row) > 1 and row[1].isdigit()}

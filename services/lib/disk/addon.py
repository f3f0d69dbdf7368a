"""Writes and reads UKI add-ons: PE files whose `.cmdline` systemd-stub appends to the UKI's own."""

from __future__ import annotations

import io
import struct

from services.lib.disk import pe
from services.lib.release import architectures
from services.lib.release.architectures import Architecture

_SECTOR = 0x200
_PAGE = 0x1000
_PE_AT = 0x40
"""The offset of the PE header. It follows the DOS header, whose last four bytes hold this value."""
_OPTIONAL = struct.Struct("<H2x5IQ2I6H4I2H4Q2I128x")
"""The optional header of PE32+, with 16 empty data directories."""
_SECTION = struct.Struct("<8s4I12xI")
"""A section header: its name, its size and address in memory, then in the file, and its flags."""
_EXECUTABLE = 0x22
_PE32_PLUS = 0x20B
_EFI_APPLICATION = 10
_NX_COMPATIBLE = 0x100
_CODE = 0x60000020
_DATA = 0x40000040
"""`_CODE` and `_DATA` are the flags of a readable section of code, and of one of data."""
_MACHINES = {
    architectures.X86_64: (0x8664, bytes.fromhex("48b80300000000000080c3")),
    architectures.ARM64: (0xAA64, bytes.fromhex("600080d20000f0f2c0035fd6")),
}
"""The machine type, and an entry point that returns EFI_UNSUPPORTED. It is never started."""
_SBAT = (
    b"sbat,1,SBAT Version,sbat,1,https://github.com/rhboot/shim/blob/main/SBAT.md\n"
    b"uki-addon,1,UKI Addon,addon,1,https://uapi-group.org/specifications/\n"
)
"""The revocation metadata (SBAT) that the shim requires of a file that it verifies."""


def build(arguments: str, architecture: Architecture = architectures.DEFAULT) -> bytes:
    """Return an unsigned add-on. `arguments` must fit one page."""
    machine, code = _MACHINES[architecture]
    sections = (
        (b".text", code, _CODE),
        (b".cmdline", arguments.encode(), _DATA),
        (b".sbat", _SBAT, _DATA),
    )
    table = b""
    body = b""
    for number, (name, content, flags) in enumerate(sections, 1):
        stored = content + bytes(-len(content) % _SECTOR)
        address = number * _PAGE
        file_offset = _SECTOR + len(body)  # The headers take the first sector.
        table += _SECTION.pack(name, len(content), address, len(stored), file_offset, flags)
        body += stored
    optional = _OPTIONAL.pack(
        _PE32_PLUS,
        *(_SECTOR, len(body) - _SECTOR, 0),  # the sizes of code, data and uninitialised data
        *(_PAGE, _PAGE, 0),  # the addresses of the entry point, the code and the image
        *(_PAGE, _SECTOR),  # the alignment of sections in memory and in the file
        *[0] * 7,  # versions
        *((len(sections) + 1) * _PAGE, _SECTOR),  # the sizes of the image and the headers
        0,  # checksum
        _EFI_APPLICATION,
        _NX_COMPATIBLE,
        *[0] * 5,  # the sizes of stack and heap, and loader flags
        16,  # the number of data directories
    )
    coff = struct.pack("<4s2H12x2H", b"PE", machine, len(sections), len(optional), _EXECUTABLE)
    dos = b"MZ".ljust(_PE_AT - 4, b"\0") + struct.pack("<I", _PE_AT)
    return (dos + coff + optional + table).ljust(_SECTOR, b"\0") + body


def arguments_of(addon: bytes) -> str:
    """Return the kernel arguments of an add-on. Raises ValueError if it has none."""
    image = io.BytesIO(addon)
    sections = pe.sections(image)
    if ".cmdline" not in sections or ".linux" in sections:
        raise ValueError("not an add-on with kernel arguments")
    return sections[".cmdline"].read(image).rstrip(b"\0\n").decode()

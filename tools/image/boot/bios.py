"""The formats with which a BIOS boots the same disk, and the same UKIs, as UEFI firmware.

The loader: GRUB's boot sector is in the protective MBR, and the rest of GRUB is between the
partition table and the first partition. The GPT's first usable sector is behind it.

The map: GRUB cannot read a PE file. So a UKI has a GRUB environment block at a fixed offset, which
gives the sectors of the kernel and the initrd, and the arguments. The block is in a section that
is large enough to cover that offset whatever the size of the stub before it. Installed loaders are
never replaced, so the offset and the variables must stay as they are.
"""

from __future__ import annotations

import io
import shlex
import struct
from collections.abc import Mapping

from services.lib.disk import pe
from services.lib.disk.gpt import SECTOR
from tools.image.errors import ImageError

SECTION = pe.BIOS_SECTION
SECTION_BYTES = 160 << 10
MAP_OFFSET = 192 << 10
BLOCK_BYTES = 4096
MAP_SECTORS = f"{MAP_OFFSET // SECTOR}+{BLOCK_BYTES // SECTOR}"

BOOT_CODE_BYTES = 440
CORE_SECTOR = 64
"""The sector at which the *core*, which is all of GRUB but its boot sector, begins on the disk."""
END_SECTOR = 2048
"""The first sector after the space for the core."""

# Offsets in GRUB's boot.img, and in diskboot.img, the core's first sector. They are from
# include/grub/i386/pc/boot.h.
_KERNEL_SECTOR_AT = 0x5C
_DRIVE_CHECK_AT = 0x66
_BLOCK_LIST_AT = SECTOR - 12
_TWO_NOPS = b"\x90\x90"


def environment_block(variables: Mapping[str, str]) -> bytes:
    """Return a GRUB environment block. Raises ImageError if the variables do not fit."""
    lines = "".join(f"{name}={value}\n" for name, value in variables.items()).replace("\\", "\\\\")
    data = f"# GRUB Environment Block\n{lines}".encode()
    if len(data) > BLOCK_BYTES:
        raise ImageError(f"the variables for GRUB have more than {BLOCK_BYTES} bytes")
    return data.ljust(BLOCK_BYTES, b"#")


def with_map(uki: bytes, command_line: str) -> bytes:
    """Return an unsigned UKI with its map filled in. Raises ImageError if there is no room."""
    sections = pe.sections(io.BytesIO(uki))
    room = sections[SECTION]
    if not room.offset <= MAP_OFFSET <= room.offset + room.size - BLOCK_BYTES:
        raise ImageError(f"the section {SECTION} of the UKI does not cover the offset {MAP_OFFSET}")
    words = shlex.split(command_line)
    # GRUB splits a variable at its spaces, so the one argument that contains spaces is separate.
    # That is `dm-mod.create`, with the device-mapper table of the root.
    (table,) = (word for word in words if " " in word)
    variables = {"arguments": " ".join(word for word in words if word != table), "table": table}
    for variable, name in (("kernel", ".linux"), ("initrd", ".initrd")):
        if (section := sections.get(name)) is not None:
            variables[variable] = block_list(section)
    return uki[:MAP_OFFSET] + environment_block(variables) + uki[MAP_OFFSET + BLOCK_BYTES :]


def block_list(section: pe.Section) -> str:
    """Return the sectors of a UKI's section, in GRUB's notation `FIRST+COUNT`."""
    return f"{section.offset // SECTOR}+{-(-section.size // SECTOR)}"


def loader_image(boot_sector: bytes, core: bytes) -> bytes:
    """Return the start of a disk with GRUB installed, as grub-bios-setup would leave it.

    The bytes between the boot code and `CORE_SECTOR` are zero. They belong to the partition table.

    Raises:
        ImageError: GRUB does not fit before the first partition.
    """
    boot_code = bytearray(boot_sector[:BOOT_CODE_BYTES])
    patched_core = bytearray(core)
    # The boot code loads the first sector of the core, and that sector loads the others.
    struct.pack_into("<Q", boot_code, _KERNEL_SECTOR_AT, CORE_SECTOR)
    # This enables GRUB's workaround for a BIOS that reports a floppy as the boot drive.
    boot_code[_DRIVE_CHECK_AT : _DRIVE_CHECK_AT + len(_TWO_NOPS)] = _TWO_NOPS
    struct.pack_into("<Q", patched_core, _BLOCK_LIST_AT, CORE_SECTOR + 1)
    padding = bytes(-len(patched_core) % SECTOR)
    image = bytes(boot_code).ljust(CORE_SECTOR * SECTOR, b"\0") + patched_core + padding
    if len(image) > END_SECTOR * SECTOR:
        raise ImageError(f"GRUB has {len(core)} bytes, too many for the space before the ESP")
    return image


def installed(start: bytes, loader: bytes) -> bytes:
    """Return the first sectors of a disk, which hold its partition table, with the loader added."""
    return loader[:BOOT_CODE_BYTES] + start[BOOT_CODE_BYTES:] + loader[len(start) :]

"""Make the firmware start an installed system first (UEFI 2.10, sections 3.1 and 10.3)."""

from __future__ import annotations

import struct
from dataclasses import dataclass
from uuid import UUID

from services.lib.secureboot.firmware import GLOBAL, Firmware

_ACTIVE = 1
_MEDIA, _HARD_DRIVE, _FILE_PATH = 4, 1, 4
"""The type of a node in a device path, and the two subtypes that are used here."""
_GPT = 2
_END = b"\x7f\xff\x04\0"
"""The node that ends a device path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Esp:
    """The first partition of a GPT disk. `start` and `size` are in the disk's sectors."""

    uuid: UUID
    start: int
    size: int


def load_option(title: str, esp: Esp, program: str) -> bytes:
    """Return the value of a Boot#### variable for a program on an ESP."""
    # The partition's number, start, size and GUID, then the kinds of table and of signature.
    partition = struct.pack("<IQQ16sBB", 1, esp.start, esp.size, esp.uuid.bytes_le, _GPT, _GPT)
    file = _text("\\" + program.replace("/", "\\"))
    path = _node(_HARD_DRIVE, partition) + _node(_FILE_PATH, file) + _END
    return struct.pack("<IH", _ACTIVE, len(path)) + _text(title) + path


def put_first(firmware: Firmware, option: bytes) -> bool:
    """Put an entry first in the boot order, and select it for the next boot.

    `option` is the entry, from `load_option`. An existing Boot#### variable with the same value is
    reused, and otherwise the lowest free number is taken.

    Return False, and change nothing, if the entry was first already. The firmware has then booted
    the installer despite that order, and a reboot would only start the installer again.

    Raises:
        OSError: the firmware refuses a variable.
    """
    stored = firmware.read("BootOrder", GLOBAL)
    order = list(struct.unpack_from(f"<{len(stored) // 2}H", stored))
    # An earlier run may have left an entry that is not in the order, so low numbers are read too.
    values = {number: firmware.read(_name(number), GLOBAL) for number in (*order, *range(0x100))}
    existing_numbers = [number for number, value in values.items() if value == option]
    if existing_numbers and order[:1] == existing_numbers[:1]:
        return False
    unused = (number for number in range(0x10000) if not firmware.read(_name(number), GLOBAL))
    own_number = (
        existing_numbers[0]
        if existing_numbers
        else next(number for number in unused if number not in order)
    )
    if not existing_numbers:
        firmware.write(_name(own_number), GLOBAL, option)
    firmware.write("BootNext", GLOBAL, struct.pack("<H", own_number))
    order = [own_number, *(number for number in order if number != own_number)]
    firmware.write("BootOrder", GLOBAL, struct.pack(f"<{len(order)}H", *order))
    return True


def _name(number: int) -> str:
    return f"Boot{number:04X}"


def _node(subtype: int, data: bytes) -> bytes:
    return struct.pack("<BBH", _MEDIA, subtype, 4 + len(data)) + data


def _text(text: str) -> bytes:
    return f"{text}\0".encode("utf-16-le")

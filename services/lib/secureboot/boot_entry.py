"""Make the firmware start an installed system first (UEFI 2.10, sections 3.1 and 10.3)."""

from __future__ import annotations

import struct
from dataclasses import dataclass
from uuid import UUID

from services.lib.secureboot.firmware import GLOBAL, Firmware

_ACTIVE = 1
"""The attribute LOAD_OPTION_ACTIVE, without which the firmware skips an entry."""
_MEDIA, _HARD_DRIVE, _FILE_PATH = 4, 1, 4
"""The type of a node in a device path, and the two subtypes that are used here."""
_GPT = 2
"""The code both for a GPT as the kind of table and for a GUID as the kind of signature."""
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
    order = _order(firmware)
    own_number = _stored(firmware, option, order)
    if order[:1] == [own_number]:
        return False
    firmware.write("BootNext", GLOBAL, struct.pack("<H", own_number))
    _set_order(firmware, [own_number, *(number for number in order if number != own_number)])
    return True


def add(firmware: Firmware, esp: Esp, option: bytes) -> None:
    """Put an entry second in the boot order, unless that has one for `esp`. Raises OSError."""
    order = _order(firmware)
    if not any(esp.uuid.bytes_le in firmware.read(_name(number), GLOBAL) for number in order):
        _set_order(firmware, [*order[:1], _stored(firmware, option, order), *order[1:]])


def _order(firmware: Firmware) -> list[int]:
    stored = firmware.read("BootOrder", GLOBAL)
    return list(struct.unpack_from(f"<{len(stored) // 2}H", stored))


def _set_order(firmware: Firmware, order: list[int]) -> None:
    firmware.write("BootOrder", GLOBAL, struct.pack(f"<{len(order)}H", *order))


def _stored(firmware: Firmware, option: bytes, order: list[int]) -> int:
    """Return the number of an entry, and create it if there is none."""
    # An earlier run may have left an entry that is not in the order, so low numbers are read too.
    for number in (*order, *range(0x100)):
        if firmware.read(_name(number), GLOBAL) == option:
            return int(number)
    unused = (number for number in range(0x10000) if not firmware.read(_name(number), GLOBAL))
    own_number = next(number for number in unused if number not in order)
    firmware.write(_name(own_number), GLOBAL, option)
    return own_number


def _name(number: int) -> str:
    return f"Boot{number:04X}"


def _node(subtype: int, data: bytes) -> bytes:
    return struct.pack("<BBH", _MEDIA, subtype, 4 + len(data)) + data


def _text(text: str) -> bytes:
    return f"{text}\0".encode("utf-16-le")

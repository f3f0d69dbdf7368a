import struct
import zlib

import pytest

from tools.vm.first_boot import first_boot_variables
from tools.vm.uefivars import add_variables, variables
from tools.vm.uefivars_test import flash

DATA = {variable.name: variable.data for variable in first_boot_variables()}


def nodes(path: bytes) -> list[bytes]:
    """Split a device path into nodes, asserting that their lengths add up."""
    found = []
    while path:
        size = struct.unpack_from("<H", path, 2)[0]
        assert 4 <= size <= len(path)
        found.append(path[:size])
        path = path[size:]
    return found


def test_variables_round_trip_through_the_store() -> None:
    assert variables(add_variables(flash(), *first_boot_variables())) == first_boot_variables()


@pytest.mark.parametrize(("name", "consoles"), [("ConIn", 4), ("ConOut", 2), ("ErrOut", 2)])
def test_console_device_paths_are_terminated(name: str, consoles: int) -> None:
    ends = [node for node in nodes(DATA[name]) if node[0] == 0x7F]
    assert [node[1] for node in ends] == [0x01] * (consoles - 1) + [0xFF]


@pytest.mark.parametrize("name", ["Boot0000", "Boot0001", "Boot0002"])
def test_boot_entries_have_the_correct_path_length(name: str) -> None:
    option = DATA[name]
    size = struct.unpack_from("<H", option, 4)[0]
    text = 6
    while option[text : text + 2] != b"\0\0":
        text += 2
    assert nodes(option[text + 2 : text + 2 + size])[-1] == b"\x7f\xff\x04\x00"


def test_boot_order_lists_all_entries_with_the_disk_first() -> None:
    order = struct.unpack("<3H", DATA["BootOrder"])
    assert {f"Boot{number:04X}" for number in order} == {n for n in DATA if n.startswith("Boot0")}
    assert "UEFI Misc Device".encode("utf-16-le") in DATA[f"Boot{order[0]:04X}"]


@pytest.mark.parametrize("name", ["Key0000", "Key0001"])
def test_hotkeys_hold_the_checksum_of_their_boot_entry(name: str) -> None:
    _, checksum, number = struct.unpack_from("<IIH", DATA[name])
    assert checksum == zlib.crc32(DATA[f"Boot{number:04X}"])

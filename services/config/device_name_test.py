import pytest

from services.config.device_name import host_name, mac_address, serial_number


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.mark.parametrize(
    "placeholder",
    [
        *("To be filled by O.E.M.", "Default string", "System Serial Number", "Not Specified"),
        *("0123456789", "123456789", "00000000", "0", "1.0", "FFFFFFFF", "N/A", " ", "SN-unknown1"),
    ],
)
def test_a_placeholder_is_no_serial_number(tmp_path, placeholder):
    write(tmp_path / "class/dmi/id/product_serial", f"{placeholder}\n")
    assert serial_number(tmp_path) == ""
    write(tmp_path / "class/dmi/id/board_serial", "/7XK2 Q_91/\n")
    assert serial_number(tmp_path) == "7xk2-q-91"


def test_a_board_has_its_serial_number_in_the_device_tree(tmp_path):
    write(tmp_path / "firmware/devicetree/base/serial-number", "10000000a3c1f2e7\0")
    assert serial_number(tmp_path) == "10000000a3c1f2e7"


def test_the_address_is_that_of_a_built_in_adapter(tmp_path):
    def adapter(name, bus, address, kind="0"):
        write(tmp_path / f"class/net/{name}/address", f"{address}\n")
        write(tmp_path / f"class/net/{name}/addr_assign_type", f"{kind}\n")
        (tmp_path / bus).mkdir(exist_ok=True)
        (tmp_path / f"class/net/{name}/device").symlink_to(tmp_path / bus)

    adapter("can0", "pci", "")
    adapter("random", "pci", "00:00:00:00:00:01", kind="1")
    assert mac_address(tmp_path) == ""
    adapter("modem", "usb1", "00:00:00:00:00:02")
    assert mac_address(tmp_path) == "000000000002"
    adapter("a", "pci", "52:54:00:12:34:57")
    adapter("b", "pci", "52:54:00:12:34:56")
    assert mac_address(tmp_path) == "525400123456"


def test_a_name_fits_into_a_dns_label():
    assert host_name("gate", "7xk2") == "gate-7xk2"
    assert host_name("gate", "") == "gate"
    assert host_name("a" * 62, "7xk2") == "a" * 62
    long = host_name("gate", "vmware-" + "56-" * 30 + "e7")
    assert len(long) <= 63 and long.startswith("gate-") and long.endswith("-56-e7")

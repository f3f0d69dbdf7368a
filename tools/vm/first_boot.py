"""The UEFI variables that OVMF writes to an empty store on first boot, precomputed.

Flash writes are slow under emulation. With an empty store, OVMF spends almost a second writing
console, language and boot entry variables that are the same every time. Pre-populating the store
saves that time.

An unsuitable value is harmless, because the firmware overwrites it. The structures follow the UEFI
specification: load options (3.1.3), key options (3.1.5) and device paths (10.3).
"""

import struct
import uuid
import zlib

from tools.vm.uefivars import GLOBAL, NV_BS, Variable

# GUIDs of the firmware: the vendor of VarErrorFlag, the volume with the built-in applications, two
# of those applications, a type of terminal, and the mark of an automatically created boot entry.
_ERRORS = uuid.UUID("04b37fe8-f6ae-480b-bdd5-37d98c5e89aa")
_APPLICATIONS = uuid.UUID("7cb8bdc9-f8eb-4f34-aaea-3ee4af6516a1")
_SETUP = uuid.UUID("462caa21-7614-4503-836e-8ab6f4662331")
_SHELL = uuid.UUID("7c04a583-9e3e-4f1c-ad65-e05268d0b4d1")
_TERMINAL = uuid.UUID("ad15a0d6-8bec-4acf-a073-d01de77e2d88")
_AUTO_CREATED = uuid.UUID("8108ac4e-9f11-4d59-850e-e21a522c59b2")

_NV_BS_RT = NV_BS | 0x04  # non-volatile, and visible to boot services and at run time
_ACTIVE = 0x01
_HIDDEN = 0x08
_APPLICATION = 0x0100
_F2 = 0x0C
_ESCAPE = 0x17
# The nodes that end a device path, and one instance in a path that has several.
_END = b"\x7f\xff\x04\x00"
_NEXT = b"\x7f\x01\x04\x00"

# The type and subtype of each kind of node in a device path.
_PCI_NODE = (1, 1)
_ACPI_NODE = (2, 1)
_VENDOR_NODE = (3, 10)
_UART_NODE = (3, 14)
_USB_CLASS_NODE = (3, 15)
_FIRMWARE_FILE_NODE = (4, 6)
_FIRMWARE_VOLUME_NODE = (4, 7)

# The vendor "PNP" in its compressed form, and its product IDs.
_PNP = 0x41D0
_PS2_KEYBOARD = 0x0303
_SERIAL_PORT = 0x0501
_PCI_ROOT = 0x0A03


def first_boot_variables() -> tuple[Variable, ...]:
    """Return the variables for a machine with one disk and two serial ports, in OVMF's order."""
    setup = _option(_HIDDEN | _APPLICATION, "UiApp", _application(_SETUP))
    disk = _option(0, "UEFI Misc Device", _root() + _pci(2, 0), _AUTO_CREATED.bytes_le)
    shell = _option(0, "EFI Internal Shell", _application(_SHELL))
    serial = (_serial(0), _serial(1))
    return (
        _variable("Boot0000", setup),
        _variable("Timeout", struct.pack("<H", 0)),
        _variable("PlatformLang", b"en\0"),
        _variable("Lang", b"eng\0"),
        Variable(_ERRORS, "VarErrorFlag", _NV_BS_RT, b"\xff"),
        _variable("Key0000", _key(setup, _F2)),
        _variable("Key0001", _key(setup, _ESCAPE)),
        _variable("ConOut", _paths(*serial)),
        _variable("ConIn", _paths(_keyboard(), *serial, _usb_keyboard())),
        _variable("ErrOut", _paths(*serial)),
        _variable("Boot0001", disk),
        _variable("Boot0002", shell),
        _variable("BootOrder", struct.pack("<3H", 1, 0, 2)),
    )


def _variable(name: str, data: bytes) -> Variable:
    return Variable(GLOBAL, name, _NV_BS_RT, data)


def _option(attributes: int, name: str, path: bytes, optional: bytes = b"") -> bytes:
    """Encode an EFI_LOAD_OPTION."""
    path += _END
    header = struct.pack("<IH", attributes | _ACTIVE, len(path))
    return header + name.encode("utf-16-le") + b"\0\0" + path + optional


def _key(option: bytes, scan_code: int) -> bytes:
    """Encode an EFI_KEY_OPTION for a hotkey that boots Boot0000."""
    one_key = 1 << 30  # The top two bits hold the number of keys.
    boot_number = 0
    no_character = 0
    return struct.pack("<IIHHH", one_key, zlib.crc32(option), boot_number, scan_code, no_character)


def _paths(*instances: bytes) -> bytes:
    """Encode a multi-instance device path."""
    return _NEXT.join(instances) + _END


def _node(kind: int, subtype: int, data: bytes) -> bytes:
    return struct.pack("<BBH", kind, subtype, 4 + len(data)) + data


def _acpi(product: int, unit: int) -> bytes:
    """Encode the node ACPI(PNPxxxx, unit), where `product` is the four hex digits."""
    return _node(*_ACPI_NODE, struct.pack("<HHI", _PNP, product, unit))


def _root() -> bytes:
    return _acpi(_PCI_ROOT, 0)


def _pci(device: int, function: int) -> bytes:
    return _node(*_PCI_NODE, bytes((function, device)))


def _bridge() -> bytes:
    """Encode the path of the chipset's LPC bridge, to which the legacy devices are attached."""
    return _root() + _pci(0x1F, 0)


def _keyboard() -> bytes:
    return _bridge() + _acpi(_PS2_KEYBOARD, 0)


def _serial(unit: int) -> bytes:
    """Encode the path of a serial terminal at 115200 baud, 8N1."""
    line = _node(*_UART_NODE, struct.pack("<IQBBB", 0, 115200, 8, 1, 1))
    return _bridge() + _acpi(_SERIAL_PORT, unit) + line + _node(*_VENDOR_NODE, _TERMINAL.bytes_le)


def _usb_keyboard() -> bytes:
    """Encode a USB class node that matches any keyboard: class 3, subclass 1, protocol 1."""
    return _node(*_USB_CLASS_NODE, struct.pack("<HHBBB", 0xFFFF, 0xFFFF, 3, 1, 1))


def _application(name: uuid.UUID) -> bytes:
    """Encode the path of an application that is built into the firmware."""
    volume = _node(*_FIRMWARE_VOLUME_NODE, _APPLICATIONS.bytes_le)
    return volume + _node(*_FIRMWARE_FILE_NODE, name.bytes_le)

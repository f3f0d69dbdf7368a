"""Append the serial number or the MAC address to the brand's default host name, at each boot.

Nothing is stored, so a disk that is copied to another device gets that device's name.
"""

from __future__ import annotations

import platform
import re
import socket
import sys
from contextlib import suppress
from pathlib import Path

from services.lib.proc import run

_SUFFIX = Path("/usr/lib/hostname-suffix")
"""The brand's choice. With `serial`, the MAC address is used only if there is no serial number."""
_SERIALS = (
    "class/dmi/id/product_serial",
    "class/dmi/id/board_serial",
    "firmware/devicetree/base/serial-number",
)
_PLACEHOLDER = re.compile(
    r"[a-z-]*|(.)(\1|-)*|\D*0?123456.*|[0-9]{1,3}|[0-9]-[0-9]"
    r"|.*(serial|default|filled|unknown).*"
)
"""What firmware has in place of a serial number, after `serial_number` has normalized it.

The alternatives match, in order: `not-specified`, `00000000`, `0123456789`, a number of up to three
digits, a version such as `1-0`, and a text such as `sn-unknown1`.
"""
_PERMANENT = "0"
"""The `addr_assign_type` of an address that is stored in the adapter."""
_LABEL_LENGTH = 63
"""The maximum length of a DNS label."""


def serial_number(sysfs: Path) -> str:
    """Return the firmware's serial number in the characters of a host name, or ""."""
    for name in _SERIALS:
        with suppress(OSError):
            words = re.findall(rb"[a-z0-9]+", (sysfs / name).read_bytes().lower())
            serial = b"-".join(words).decode()
            if not _PLACEHOLDER.fullmatch(serial):
                return serial
    return ""


def mac_address(sysfs: Path) -> str:
    """Return the lowest permanent address, or "".

    An adapter on USB counts last, because it may be unplugged.
    """
    candidates = []
    for device in sysfs.glob("class/net/*/device"):
        with suppress(OSError):
            address = device.with_name("address").read_text().strip().replace(":", "")
            kind = device.with_name("addr_assign_type").read_text().strip()
            if kind == _PERMANENT and address.strip("0"):
                is_usb = "/usb" in str(device.resolve())
                candidates.append((is_usb, address))
    _, lowest = min(candidates, default=(False, ""))
    return lowest


def host_name(default: str, suffix: str) -> str:
    """Return `DEFAULT-SUFFIX`. A long suffix keeps its end, where serial numbers differ."""
    room = _LABEL_LENGTH - len(f"{default}-")
    if not suffix or room < 1:
        return default
    return f"{default}-{suffix[-room:].lstrip('-')}"


def main() -> int:
    """Set the kernel's host name, which a config or DHCP can replace."""
    sysfs = Path("/sys")
    suffix = serial_number(sysfs) if _SUFFIX.read_text().strip() == "serial" else ""
    if not suffix:
        run(["udevadm", "settle", "--timeout=30"], check=False)  # The drivers are still loading.
        suffix = mac_address(sysfs)
    socket.sethostname(host_name(platform.freedesktop_os_release()["DEFAULT_HOSTNAME"], suffix))
    return 0


if __name__ == "__main__":
    sys.exit(main())

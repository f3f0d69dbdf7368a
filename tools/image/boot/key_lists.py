"""The signed key lists that systemd-boot enrolls in setup mode (UEFI 2.10, 8.2.6).

The brand's certificate is the platform key, a key exchange key and an entry of `db`.
"""

from __future__ import annotations

import base64
import re
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from uuid import UUID

from services.lib.secureboot import boot_files, firmware, signature_lists
from tools.image.disk import derive

ATTRIBUTES = 0x27
"""Non-volatile, visible before and after the boot, and written only with a dated signature."""
TIME = struct.pack("<HBB12x", 2000, 1, 1)
"""The date of all lists. Firmware that has keys takes only a list that is newer than its own, so
nobody can use these published lists to replace a machine's keys."""
VENDORS = {"PK": firmware.GLOBAL, "KEK": firmware.GLOBAL, "db": firmware.DATABASES}
"""The UEFI variables that hold the lists, each with its vendor GUID."""

_MICROSOFT = Path(__file__).with_name("microsoft")
_MICROSOFT_OWNER = UUID("77fa9abd-0359-4d32-bd60-28f4e78f784b")
_PKCS7 = UUID("4aafd29d-68df-49ee-8aa9-347d375665a7")
_HEADER = struct.Struct("<IHH16s")
"""The header of a WIN_CERTIFICATE_UEFI_GUID, which precedes the signature."""
_REVISION = 0x0200
_TYPE_EFI_GUID = 0x0EF1
_PEM = re.compile(r"-----BEGIN CERTIFICATE-----(.*?)-----END", re.S)


def own_list(certificate: bytes) -> bytes:
    """Return the signature list with the brand's DER certificate alone."""
    return signature_lists.encode([certificate], derive.uuid(certificate.hex(), "owner").bytes_le)


def microsoft(variable: str) -> list[bytes]:
    """Return Microsoft's DER certificates for `db` or `KEK`."""
    text = (_MICROSOFT / f"{variable}.pem").read_text()
    return [base64.b64decode(body) for body in _PEM.findall(text)]


def contents(certificate: bytes) -> Iterator[tuple[str, str, bytes]]:
    """Yield the path on the ESP, the variable and the value of each list."""
    own = own_list(certificate)
    for variable in VENDORS:
        others = () if variable == "PK" else microsoft(variable)
        microsofts = signature_lists.encode(others, _MICROSOFT_OWNER.bytes_le)
        yield boot_files.key_list(boot_files.WITH_MICROSOFT, variable), variable, own + microsofts
        yield boot_files.key_list(boot_files.WITHOUT_MICROSOFT, variable), variable, own


def authenticated(variable: str, value: bytes, signed_data: Callable[[bytes], bytes]) -> bytes:
    """Return a `.auth` file. `signed_data` returns the PKCS#7 SignedData of its argument."""
    name = variable.encode("utf-16-le") + UUID(VENDORS[variable]).bytes_le
    signature = signed_data(name + struct.pack("<I", ATTRIBUTES) + TIME + value)
    length = _HEADER.size + len(signature)
    header = _HEADER.pack(length, _REVISION, _TYPE_EFI_GUID, _PKCS7.bytes_le)
    return TIME + header + signature + value

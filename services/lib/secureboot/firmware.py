"""The firmware's variables, as Linux shows them in efivarfs. Any user can read them."""

from __future__ import annotations

import contextlib
import fcntl
import struct
from pathlib import Path
from typing import BinaryIO, Final, Literal, NamedTuple

from services.lib.secureboot import sbat, signature_lists, signed
from services.lib.secureboot.signature_lists import Database

GLOBAL: Final = "8be4df61-93ca-11d2-aa0d-00e098032b8c"
DATABASES: Final = "d719b2cb-3d3a-4596-a3bc-dad00e67656f"
SHIM: Final = "605dab50-e046-4300-abb6-3dd810dd8b23"
LOADER: Final = "4a67b082-0a4c-41cf-b6c7-440b29bb8c4f"
"""The vendors of variables: UEFI itself, its `db` and `dbx`, the shim, and systemd-boot."""

State = Literal["on", "off", "setup", "unsupported"]
"""In setup mode, the firmware has no platform key: Secure Boot is off, and takes new keys."""

_DIRECTORY = "sys/firmware/efi/efivars"
_STORED = struct.pack("<I", 7)
"""The attributes of a variable that is non-volatile, and visible before and after the boot.

In efivarfs, every file has four bytes of attributes in front of the value.
"""
_FS_IOC_SETFLAGS = 0x40086602


class Firmware(NamedTuple):
    """The firmware of the machine under `root`. A BIOS has no variables."""

    root: Path = Path("/")

    @property
    def state(self) -> State:
        """The state of Secure Boot in this boot."""
        value = self.read("SecureBoot", GLOBAL)
        if value == b"\1":
            return "on"
        if not value:
            return "unsupported"
        return "setup" if self.read("SetupMode", GLOBAL) == b"\1" else "off"

    @property
    def has_shim(self) -> bool:
        """Whether this boot went through a shim."""
        return bool(self.read("MokListRT", SHIM))

    @property
    def db(self) -> Database:
        """What the firmware trusts."""
        return signature_lists.parse(self.read("db", DATABASES))

    @property
    def owner_keys(self) -> Database:
        """What the shim trusts in addition. It is empty after a boot without the shim."""
        return self._mirrored("MokListRT")

    @property
    def sbat_level(self) -> dict[str, int]:
        """The SBAT level that the shim has enforced in this boot."""
        return sbat.parse_level(self.read("SbatLevelRT", SHIM))

    def where(self, certificate: bytes) -> Literal["db", "mok"] | None:
        """Return whether this very DER certificate is in `db`, or is a machine owner key (MOK)."""
        if certificate in self.db.certificates:
            return "db"
        return "mok" if certificate in self.owner_keys.certificates else None

    def accepts(self, program: BinaryIO, *, by_shim: bool) -> bool:
        """Return whether the firmware, or the shim, would start a program with Secure Boot on."""
        allowed = [self.db]
        forbidden = [signature_lists.parse(self.read("dbx", DATABASES))]
        if by_shim:
            allowed.append(self.owner_keys)
            forbidden.append(self._mirrored("MokListXRT"))
        if not any(signed.is_listed(program, database) for database in allowed):
            return False
        return not any(signed.is_listed(program, database) for database in forbidden)

    def read(self, name: str, vendor: str) -> bytes:
        """Return the value of a variable, which is empty if there is none."""
        try:
            return self._path(name, vendor).read_bytes()[len(_STORED) :]
        except FileNotFoundError:
            return b""

    def read_text(self, name: str, vendor: str) -> str:
        """Return the value of a variable that holds UTF-16 text."""
        return self.read(name, vendor).decode("utf-16-le", "replace").rstrip("\0")

    def write(self, name: str, vendor: str, value: bytes) -> None:
        """Set a variable, or delete it if the value is empty. Raises OSError."""
        path = self._path(name, vendor)
        if path.exists():
            # Clear the immutable flag, which efivarfs sets on most variables. If that fails, the
            # write or the deletion below raises the error.
            with path.open("rb") as file, contextlib.suppress(OSError):
                fcntl.ioctl(file, _FS_IOC_SETFLAGS, bytes(8))
        if not value:
            path.unlink(missing_ok=True)
            return
        # The old value stays if the firmware refuses the write. efivarfs ignores the truncation.
        with path.open("wb", buffering=0) as variable:
            variable.write(_STORED + value)  # it must be a single write

    def _mirrored(self, name: str) -> Database:
        """Read a list of the shim, which continues a long one in NAME1, NAME2 and so on."""
        parts = [self.read(name, SHIM)]
        while parts[-1]:
            parts.append(self.read(f"{name}{len(parts)}", SHIM))
        return signature_lists.parse(b"".join(parts))

    def _path(self, name: str, vendor: str) -> Path:
        return self.root / _DIRECTORY / f"{name}-{vendor}"

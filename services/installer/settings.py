"""The settings of an unattended installation, and their place in an ISO 9660 image (ECMA-119).

They are in the file INSTALL.TAR, which has a fixed size and only zeros in a released ISO.
`./strake installer` overwrites it with a tar archive of `settings.json` and `config`.
"""

from __future__ import annotations

import hashlib
import io
import json
import struct
import tarfile
from dataclasses import dataclass
from typing import BinaryIO

from services.lib.errors import StrakeError

FORMAT = 1
_FILE = b"INSTALL.TAR"
_SECTOR = 2048
_PRIMARY_DESCRIPTOR = 16 * _SECTOR
_ROOT_RECORD = 156
"""The offset of the root directory's record in the primary volume descriptor."""
_RECORD = struct.Struct("<BxI4xI18xB")
"""A directory record up to the name: its length, the file's sector and size, the name's length."""
_MAX_BYTES = 16 << 20


class SettingsError(StrakeError):
    """An ISO cannot take settings, or those that it has are damaged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """What to install on which disk.

    Attributes:
        disks: device paths. The first one that the machine has is the target.
        erase: whether the target may have data.
        config: the new machine's config, or b"" for none.
    """

    disks: tuple[str, ...]
    erase: bool = False
    config: bytes = b""

    def encode(self, size: int = 0) -> bytes:
        """Return the archive, padded to `size`. Raises SettingsError if it is larger than that.

        With a `size` of 0, there is neither padding nor a limit.
        """
        fields = {"version": FORMAT, "disks": self.disks, "erase": self.erase}
        fields["config_sha256"] = hashlib.sha256(self.config).hexdigest()
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w", format=tarfile.USTAR_FORMAT) as tar:
            for name, data in (
                ("settings.json", json.dumps(fields).encode()),
                ("config", self.config),
            ):
                member = tarfile.TarInfo(name)
                member.size = len(data)
                tar.addfile(member, io.BytesIO(data))
        if 0 < size < len(archive.getvalue()):
            raise SettingsError(
                f"the config has {len(self.config)} bytes, but there is space for about {size}",
                "put large files into the image",
            )
        return archive.getvalue().ljust(size, b"\0")


def read(iso: BinaryIO) -> Settings | None:
    """Return the settings in an ISO, or None if it has none. Raises SettingsError."""
    offset, size = locate(iso)
    iso.seek(offset)
    data = iso.read(size)
    if not data.strip(b"\0"):
        return None
    try:
        with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as tar:
            members = {
                member.name: file.read() for member in tar if (file := tar.extractfile(member))
            }
        fields, config = json.loads(members["settings.json"]), members["config"]
        if fields["version"] != FORMAT:
            raise ValueError(f"they have format {fields['version']}, not {FORMAT}")
        if hashlib.sha256(config).hexdigest() != fields["config_sha256"]:
            raise ValueError("the config does not match its digest")
        return Settings(disks=tuple(fields["disks"]), erase=fields["erase"] is True, config=config)
    except (tarfile.TarError, KeyError, TypeError, ValueError) as error:
        raise SettingsError(f"the settings of the installation are unreadable: {error}") from error


def locate(iso: BinaryIO) -> tuple[int, int]:
    """Return the offset and the size of the settings. Raises SettingsError."""
    iso.seek(_PRIMARY_DESCRIPTOR)
    descriptor = iso.read(_SECTOR)
    if len(descriptor) < _SECTOR or not descriptor.startswith(b"\x01CD001"):
        raise SettingsError("it is not an ISO image")
    _, sector, size, _ = _RECORD.unpack_from(descriptor, _ROOT_RECORD)
    iso.seek(sector * _SECTOR)
    records, at = iso.read(min(size, _MAX_BYTES)), 0
    while at + _RECORD.size <= len(records):
        length, sector, size, name_length = _RECORD.unpack_from(records, at)
        name = records[at + _RECORD.size :][:name_length]
        if length and name.partition(b";")[0] == _FILE and size <= _MAX_BYTES:
            return sector * _SECTOR, size
        # No record crosses the end of a sector, so the rest of a sector may be zeros. A length of 0
        # therefore means that the next record is at the start of the next sector.
        at += length or _SECTOR - at % _SECTOR
    raise SettingsError(
        "it cannot install unattended", "use the ISO of a release with a newer base"
    )

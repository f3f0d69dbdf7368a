"""The settings of an unattended installation, and their place in an ISO 9660 image (ECMA-119).

They are in the file INSTALL.TAR, which has a fixed size and only zeros in a released ISO.
`./strake installer` overwrites it with a tar archive of `settings.json`, `config`, and the files
for /oem below `factory/`.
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

_FORMAT = 1
_EXTENDED_FORMAT = 2
"""Used with mirrors or factory files, so that a release that would ignore them refuses instead."""
_FACTORY = "factory/"
_FILE = b"INSTALL.TAR"
_SECTOR = 2048
_PRIMARY_DESCRIPTOR = 16 * _SECTOR
_ROOT_RECORD = 156
"""The offset of the root directory's record in the primary volume descriptor."""
_RECORD = struct.Struct("<BxI4xI18xB")
"""A directory record up to the name: its length, the file's sector and size, the name's length."""
MAX_BYTES = 16 << 20


class SettingsError(StrakeError):
    """An ISO cannot take settings, or those that it has are damaged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """What to install on which disk.

    Attributes:
        disks: device paths. The first one that the machine has is the target.
        mirrors: the disks that mirror the target. The target itself may be among them.
        erase: whether these disks may have data.
        config: the new machine's config, or b"" for none.
        factory: the path, mode and content of each file for /oem.
    """

    disks: tuple[str, ...]
    mirrors: tuple[str, ...] = ()
    erase: bool = False
    config: bytes = b""
    factory: tuple[tuple[str, int, bytes], ...] = ()

    def encode(self, size: int = 0) -> bytes:
        """Return the archive, padded to `size`. Raises SettingsError if it is larger than that.

        With a `size` of 0, there is neither padding nor a limit.
        """
        fields = {"version": _FORMAT, "disks": self.disks, "erase": self.erase}
        if self.factory:
            digests = [hashlib.sha256(data).hexdigest() for *_, data in self.factory]
            fields |= {"version": _EXTENDED_FORMAT, "factory_sha256": digests}
        if self.mirrors:
            fields |= {"version": _EXTENDED_FORMAT, "mirrors": self.mirrors}
        fields["config_sha256"] = hashlib.sha256(self.config).hexdigest()
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w", format=tarfile.PAX_FORMAT) as tar:
            for name, mode, data in (
                ("settings.json", 0o644, json.dumps(fields).encode()),
                ("config", 0o644, self.config),
                *((_FACTORY + path, mode, data) for path, mode, data in self.factory),
            ):
                member = tarfile.TarInfo(name)
                member.size = len(data)
                member.mode = mode
                tar.addfile(member, io.BytesIO(data))
        if 0 < size < len(archive.getvalue()):
            subject = (
                "the config and the factory's files have" if self.factory else "the config has"
            )
            needed = len(self.config) + sum(len(data) for *_, data in self.factory)
            raise SettingsError(
                f"{subject} {needed} bytes, but there is space for about {size}",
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
        return _decode(data)
    except (tarfile.TarError, KeyError, TypeError, ValueError) as error:
        raise SettingsError(f"the settings of the installation are unreadable: {error}") from error


def _decode(archive: bytes) -> Settings:
    with tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as tar:
        members = {member.name: file.read() for member in tar if (file := tar.extractfile(member))}
        factory = tuple(
            (member.name.removeprefix(_FACTORY), member.mode, members[member.name])
            for member in tar
            if member.name.startswith(_FACTORY)
        )
    fields = json.loads(members["settings.json"])
    config = members["config"]
    if fields["version"] not in (_FORMAT, _EXTENDED_FORMAT):
        raise ValueError(f"they have format {fields['version']}, which is of a newer release")
    digests = [hashlib.sha256(data).hexdigest() for *_, data in factory]
    if digests != fields.get("factory_sha256", []):
        raise ValueError("the factory's files do not match their digests")
    if hashlib.sha256(config).hexdigest() != fields["config_sha256"]:
        raise ValueError("the config does not match its digest")
    return Settings(
        disks=tuple(fields["disks"]),
        mirrors=tuple(fields.get("mirrors", ())),
        erase=fields["erase"] is True,
        config=config,
        factory=factory,
    )


def locate(iso: BinaryIO) -> tuple[int, int]:
    """Return the offset and the size of the settings. Raises SettingsError."""
    iso.seek(_PRIMARY_DESCRIPTOR)
    descriptor = iso.read(_SECTOR)
    if len(descriptor) < _SECTOR or not descriptor.startswith(b"\x01CD001"):
        raise SettingsError("it is not an ISO image")
    _, sector, size, _ = _RECORD.unpack_from(descriptor, _ROOT_RECORD)
    iso.seek(sector * _SECTOR)
    records = iso.read(min(size, MAX_BYTES))
    position = 0
    while position + _RECORD.size <= len(records):
        length, sector, size, name_length = _RECORD.unpack_from(records, position)
        name = records[position + _RECORD.size :][:name_length]  # It may end in a version, `;1`.
        if length and name.partition(b";")[0] == _FILE and size <= MAX_BYTES:
            return sector * _SECTOR, size
        # No record crosses the end of a sector, so the rest of a sector may be zeros. A length of 0
        # therefore means that the next record is at the start of the next sector.
        position += length or (_SECTOR - position % _SECTOR)
    raise SettingsError(
        "it cannot install unattended", "use the ISO of a release with a newer base"
    )

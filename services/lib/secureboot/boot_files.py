"""The files that a release has for the ESP besides its UKI, and their places there.

They travel in the UKI's section `.loaders`, an xz-compressed tar archive. So whatever verifies the
UKI verifies them too, and an update needs no further download.
"""

from __future__ import annotations

import io
import lzma
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass
from typing import BinaryIO, Final

from services.lib.disk import pe
from services.lib.release.architectures import Architecture
from services.lib.secureboot import signed

SECTION: Final = ".loaders"
CERTIFICATE: Final = "secure-boot.cer"
"""The brand's certificate, in the ESP's top directory, where MokManager's file list begins."""
WITH_MICROSOFT: Final = "with-microsoft"
WITHOUT_MICROSOFT: Final = "without-microsoft"
"""The two sets of key lists. Neither is named `auto`, which systemd-boot would enroll unasked."""
ADDONS: Final = "loader/addons"
UKIS: Final = "EFI/Linux"

_KEYS = "loader/keys"
_PROGRAMS = ("shim.efi", "mm.efi", "systemd-boot.efi")
_TEST_KEY = "test-key"


def key_list(name: str, variable: str) -> str:
    """Return the path on the ESP from which systemd-boot enrolls PK, KEK or db."""
    return f"{_KEYS}/{name}/{variable}.auth"


@dataclass(frozen=True, slots=True)
class Places:
    """The paths of the programs on the ESP."""

    architecture: Architecture

    @property
    def first(self) -> str:
        """What the firmware starts: the shim, or else systemd-boot."""
        return self.architecture.boot_file

    @property
    def second(self) -> str:
        """What the shim starts. Debian's shim has this name built in, but it is systemd-boot."""
        return f"EFI/BOOT/grub{self.architecture.uefi}.efi"

    @property
    def manager(self) -> str:
        """MokManager, with which the owner confirms a machine owner key."""
        return f"EFI/BOOT/mm{self.architecture.uefi}.efi"

    @property
    def loader(self) -> str:
        """The usual place of systemd-boot, which `bootctl` and owners' boot entries know."""
        return f"EFI/systemd/systemd-boot{self.architecture.uefi}.efi"


@dataclass(frozen=True, slots=True)
class BootFiles:
    """The boot files of one release.

    Attributes:
        certificate: the brand's certificate, in DER.
        key_lists: the signed lists for setup mode, by their paths on the ESP.
        test_key: whether the brand's private key is public.
    """

    shim: bytes
    manager: bytes
    loader: bytes
    certificate: bytes
    key_lists: Mapping[str, bytes]
    test_key: bool = False

    @property
    def signs_shim(self) -> bool:
        """Whether the brand has signed the shim too, so that `db` needs no key of Microsoft."""
        return self.certificate in signed.certificates(io.BytesIO(self.shim))

    @property
    def keys(self) -> dict[str, bytes]:
        """The files for enrolling the brand's key, by their paths on the ESP."""
        return {CERTIFICATE: self.certificate, **self.key_lists}

    def programs(self, places: Places, *, with_shim: bool) -> dict[str, bytes]:
        """Return the programs by their paths, each before the program that starts it."""
        if not with_shim:
            return {places.loader: self.loader, places.first: self.loader}
        return {
            places.loader: self.loader,
            places.second: self.loader,
            places.manager: self.manager,
            places.first: self.shim,
        }

    def for_esp(self, places: Places, *, with_shim: bool) -> dict[str, bytes]:
        """Return all files of a new ESP, by their paths."""
        return self.keys | self.programs(places, with_shim=with_shim)

    def pack(self) -> bytes:
        """Return the content of the UKI's section. It depends on nothing but these files."""
        members = dict(zip(_PROGRAMS, (self.shim, self.manager, self.loader), strict=True))
        members |= self.keys | ({_TEST_KEY: b""} if self.test_key else {})
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w", format=tarfile.USTAR_FORMAT) as archive:
            for name, data in members.items():
                member = tarfile.TarInfo(name)
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))
        return lzma.compress(buffer.getvalue(), preset=3)


def of(uki: BinaryIO) -> BootFiles | None:
    """Return the boot files in a UKI, or None for an older release's UKI. Raises ValueError."""
    section = pe.sections(uki).get(SECTION)
    if section is None:
        return None
    try:
        with tarfile.open(fileobj=io.BytesIO(lzma.decompress(section.read(uki)))) as archive:
            streams = ((member.name, archive.extractfile(member)) for member in archive)
            members = {name: stream.read() for name, stream in streams if stream}
        shim, manager, loader = (members[name] for name in _PROGRAMS)
        paths = (
            key_list(name, variable)
            for name in (WITH_MICROSOFT, WITHOUT_MICROSOFT)
            for variable in ("PK", "KEK", "db")
        )
        lists = {path: members[path] for path in paths}
        return BootFiles(shim, manager, loader, members[CERTIFICATE], lists, _TEST_KEY in members)
    except (lzma.LZMAError, tarfile.TarError, KeyError) as error:
        raise ValueError(f"its section {SECTION} is damaged") from error

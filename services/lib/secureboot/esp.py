"""Reads the boot chain that is installed on an EFI system partition (ESP)."""

from __future__ import annotations

import contextlib
import io
import re
from pathlib import Path
from typing import Literal, NamedTuple

from services.lib.disk import pe
from services.lib.secureboot import boot_files, sbat
from services.lib.secureboot.boot_files import Places

Chain = Literal["shim", "direct", "other"]
"""What the firmware starts: Debian's shim, systemd-boot, or something that the owner installed."""

_LOADER_VERSION = re.compile(rb"#### LoaderInfo: systemd-boot ([!-~]+) ####")
_ON_TRIAL = re.compile(r"\+(\d+-\d+|0*[1-9]\d*)\.efi$", re.I)


class Esp(NamedTuple):
    """A mounted ESP. Only root can read it."""

    path: Path
    places: Places

    def read(self, name: str) -> bytes:
        """Return a file, which is empty if it is missing."""
        try:
            return (self.path / name).read_bytes()
        except FileNotFoundError:
            return b""

    @property
    def chain(self) -> Chain:
        """The way in which the machine boots next."""
        first = self.read(self.places.first)
        if shim_version(first):
            return "shim" if loader_version(self.read(self.places.second)) else "other"
        return "direct" if loader_version(first) else "other"

    @property
    def shim(self) -> bytes:
        """The shim, which is empty if the chain has none."""
        return self.read(self.places.first) if self.chain == "shim" else b""

    @property
    def loader(self) -> bytes:
        """The copy of systemd-boot that the chain uses."""
        return self.read(self.places.second if self.chain == "shim" else self.places.first)

    @property
    def ukis(self) -> list[Path]:
        """The UKIs of all installed releases."""
        return sorted(self.path.glob(f"{boot_files.UKIS}/*.efi"))

    @property
    def addons(self) -> list[Path]:
        """The add-ons with kernel arguments, in the order in which they are loaded."""
        return sorted(self.path.glob(f"{boot_files.ADDONS}/*.addon.efi"))


def running_uki(esp: Path, cmdline: bytes) -> Path | None:
    """Return the UKI on an ESP whose command line the running kernel has."""
    for uki in sorted(esp.glob(f"{boot_files.UKIS}/*.efi")):
        with contextlib.suppress(ValueError, KeyError), uki.open("rb") as image:
            own = pe.sections(image)[".cmdline"].read(image).strip(b"\0\n ")
            if own and own + b" " in cmdline.strip() + b" ":
                return uki
    return None


def running_boot_files(root: Path) -> boot_files.BootFiles | None:
    """Return the boot files of the release that the machine under `root` has booted from a disk."""
    with contextlib.suppress(FileNotFoundError, ValueError):
        if uki := running_uki(root / "boot", (root / "proc/cmdline").read_bytes()):
            with uki.open("rb") as image:
                return boot_files.of(image)
    return None


def is_on_trial(uki: Path) -> bool:
    """Return whether the boot loader still counts the attempts of a UKI."""
    return bool(_ON_TRIAL.search(uki.name))


def shim_version(program: bytes) -> str:
    """Return the version of Debian's shim, or an empty string for any other program."""
    return "".join(sbat.rows(io.BytesIO(program)).get("shim.debian", [])[3:4])


def loader_version(program: bytes) -> str:
    """Return the version of systemd-boot, or an empty string for any other program."""
    found = _LOADER_VERSION.search(program)
    return found[1].decode() if found else ""

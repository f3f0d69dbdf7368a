"""Reads the boot chain that is installed on an EFI system partition (ESP), and replaces files."""

from __future__ import annotations

import contextlib
import hashlib
import io
import os
import re
from pathlib import Path
from typing import Literal, NamedTuple

from services.lib import files
from services.lib.disk import pe
from services.lib.secureboot import boot_files, sbat
from services.lib.secureboot.boot_files import Places

Chain = Literal["shim", "direct", "other"]
"""What the firmware starts: Debian's shim, systemd-boot, or something that the owner installed."""

_LOADER_VERSION = re.compile(rb"#### LoaderInfo: systemd-boot ([!-~]+) ####")
_ON_TRIAL = re.compile(r"\+(\d+-\d+|0*[1-9]\d*)\.efi$", re.I)
"""A boot counter at the end of a UKI's name: `+LEFT-DONE.efi`, or `+LEFT.efi` with tries left."""
_SBAT_VERSION_FIELD = 3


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
            # Add-ons may add arguments. The spaces keep the last word from matching a longer one.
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
    row = sbat.rows(io.BytesIO(program)).get("shim.debian", [])
    return row[_SBAT_VERSION_FIELD] if len(row) > _SBAT_VERSION_FIELD else ""


def loader_version(program: bytes) -> str:
    """Return the version of systemd-boot, or an empty string for any other program."""
    found = _LOADER_VERSION.search(program)
    return found[1].decode() if found else ""


def replace_file(path: Path, data: bytes) -> None:
    """Replace a file on FAT, so that a power failure leaves the old content or the new one.

    A rename onto a file only rewrites that file's directory entry, which is within one sector. The
    entry reaches the disk when the renamed file is synced. The old file stays open until then, so
    that its clusters are not freed while the entry points to them. The directory is synced before
    the file, so that the draft's entry is gone and no two entries share the new clusters.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_name(f"{hashlib.sha256(data).hexdigest()[:8]}.new")
    try:
        with draft.open("wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
    except OSError:
        draft.unlink(missing_ok=True)
        raise
    with draft.open("rb") as new, contextlib.ExitStack() as old:
        if path.exists():
            old.enter_context(path.open("rb"))
        draft.replace(path)
        files.sync_directory(path.parent)
        os.fsync(new.fileno())
    files.sync_directory(path.parent)

"""What Secure Boot depends on: the firmware, an ESP, and the release that it boots."""

from __future__ import annotations

import io
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from services.config.errors import ConfigError
from services.lib.release import architectures
from services.lib.secureboot import boot_files, signed
from services.lib.secureboot.boot_files import BootFiles, Places
from services.lib.secureboot.esp import Esp, replace_file, running_uki
from services.lib.secureboot.firmware import Firmware


@dataclass(frozen=True, slots=True)
class Host:
    """The machine under `root`, with an ESP that boots the release of `uki` and `files`."""

    root: Path
    esp: Esp
    uki: Path
    files: BootFiles

    @classmethod
    def of(cls, root: Path, esp: Path, uki: Path) -> Host:
        """Read a release's boot files. Raises ConfigError."""
        try:
            with uki.open("rb") as image:
                carried = boot_files.of(image)
        except ValueError as error:
            raise ConfigError(f"cannot use {uki}: {error}") from error
        if carried is None:
            raise ConfigError(f"{uki} carries no shim and no key lists", "use a newer release")
        return cls(root, Esp(esp, Places(architectures.running())), uki, carried)

    @classmethod
    def running(cls, root: Path) -> Host | None:
        """Return the machine as it runs, or None if it was not booted from a disk."""
        cmdline = (root / "proc/cmdline").read_bytes()
        # Only a kernel that boots from a disk has this argument, which holds the dm-verity table.
        uki = running_uki(root / "boot", cmdline) if b"dm-mod.create=" in cmdline else None
        return cls.of(root, root / "boot", uki) if uki else None

    @property
    def firmware(self) -> Firmware:
        """The firmware's variables."""
        return Firmware(self.root)

    @property
    def is_signed(self) -> bool:
        """Whether the brand's key has signed the release."""
        with self.uki.open("rb") as image:
            return self.files.certificate in signed.certificates(image)

    def accepts(self, program: bytes, *, by_shim: bool) -> bool:
        """Return whether the firmware, or the shim, would start a program with Secure Boot on."""
        return self.firmware.accepts(io.BytesIO(program), by_shim=by_shim)

    def write(self, contents: Mapping[str, bytes]) -> None:
        """Write the files that differ to the ESP, in their order. Raises ConfigError."""
        for name, data in contents.items():
            try:
                if self.esp.read(name) != data:
                    replace_file(self.esp.path / name, data)
            except OSError as error:
                raise ConfigError(
                    f"cannot write {self.esp.path / name}: {error.strerror}",
                    "the machine still boots; see what uses the space",
                    command="sudo du -a /boot",
                ) from error

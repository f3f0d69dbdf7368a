"""Stores added kernel arguments on the ESP, for both systemd-stub and GRUB.

As with Ignition, this happens before the rest of a config is applied, and the machine reboots. It
reboots only if a file has changed, so an add-on that the firmware refuses causes no reboot loop.

An *add-on* is an EFI file on the ESP (EFI system partition) whose arguments systemd-stub appends to
the kernel's command line.
"""

from __future__ import annotations

import io
import os
from pathlib import Path

from services.config.desired import KernelArguments
from services.config.errors import ConfigError
from services.config.esp import mounted_esp
from services.config.kernel import arguments
from services.lib import files
from services.lib.disk import addon
from services.lib.errors import StrakeError
from services.lib.release import architectures
from services.lib.secureboot import pcr7, signed
from services.lib.secureboot.esp import running_uki
from services.lib.secureboot.firmware import Firmware

_ADDONS = "loader/addons"
_OWN = f"{_ADDONS}/zz-config.addon.efi"
"""Add-ons are applied in the order of their names, and this one must come last."""
_FOR_GRUB = "loader/bios-arguments.env"


def prepare(config: KernelArguments, cmdline: str, root: Path) -> bool:
    """Store the arguments of a config. Return whether they still need a reboot.

    Raises:
        ConfigError: this machine cannot get the arguments.
    """
    missing, surplus = _differences(config, cmdline)
    if not (missing or surplus or config.addons):
        return False
    try:
        if (root / "run/strake/volatile").exists():
            raise ConfigError("this machine keeps no state: put them on its boot command line")
        with mounted_esp(root) as esp:
            contents = _contents(config, cmdline, esp, root)
            changed = [_store(esp / name, data) for name, data in contents.items()]
        # If the files were there already, this boot should have had the arguments.
        if (missing or surplus) and not any(changed):
            raise ConfigError(
                f"the boot loader has not applied {' '.join(missing or surplus)}; "
                "with Secure Boot, the firmware must trust the key of an add-on"
            )
    except (ConfigError, OSError) as error:
        reason = error.message if isinstance(error, ConfigError) else error.strerror
        raise ConfigError(f"cannot set the kernel arguments: {reason}") from error
    return bool(missing or surplus)


def _differences(config: KernelArguments, cmdline: str) -> tuple[list[str], list[str]]:
    """Return the arguments that the running kernel lacks, and those that it should not have."""
    running = cmdline.split()
    wanted = (*config.wanted, *_supplied(config))
    missing = [word for word in dict.fromkeys(wanted) if word not in running]
    return missing, [word for word in config.unwanted if word in running and word not in wanted]


def _supplied(config: KernelArguments) -> list[str]:
    """Return the arguments in the config's own add-ons."""
    return [word for _, data in config.addons for word in addon.arguments_of(data).split()]


def _contents(config: KernelArguments, cmdline: str, esp: Path, root: Path) -> dict[str, bytes]:
    """Return the files that the ESP should have. An empty one is to be deleted.

    The config's own add-ons are stored as they are. The other arguments go both into the unsigned
    add-on `_OWN` and into a file for GRUB. With Secure Boot, neither of those is written.
    """
    supplied = _supplied(config)
    stored = _stored(esp)
    is_uefi = (root / "sys/firmware/efi").exists()
    if not is_uefi:  # GRUB reads no add-ons
        config = KernelArguments((*supplied, *config.wanted), config.unwanted)
        supplied = []
    words = arguments.to_add(config, stored, [*arguments.fixed(cmdline), *supplied])
    contents = {f"{_ADDONS}/{name}": data for name, data in config.addons}
    if Firmware(root).state == "on":
        if unsigned := [word for word in config.wanted if word in words]:
            raise ConfigError(f"with Secure Boot, {' '.join(unsigned)} needs a signed add-on")
        _require_consent(contents, cmdline, esp, root)
        return contents
    if len(" ".join(words)) > arguments.MAX_BYTES:
        raise ConfigError(f"with the earlier ones, they exceed {arguments.MAX_BYTES} bytes")
    line = " ".join((arguments.MARKER, *words))
    # GRUB's environment file has this header line, and is padded with `#`.
    block = f"# GRUB Environment Block\nadded={line}\n".encode().ljust(4096, b"#")
    return contents | {
        _FOR_GRUB: block if words else b"",
        _OWN: addon.build(line, architectures.running()) if words else b"",
    }


def _stored(esp: Path) -> list[str]:
    try:
        return addon.arguments_of((esp / _OWN).read_bytes()).split()[1:]  # without the marker
    except (FileNotFoundError, ValueError):
        return []


def _require_consent(contents: dict[str, bytes], cmdline: str, esp: Path, root: Path) -> None:
    """Raise ConfigError if the new add-ons would change PCR 7 without the owner's consent.

    The firmware measures into PCR 7 each certificate that verifies an add-on, unless that
    certificate has already verified the UKI.
    """
    before = {f"{_ADDONS}/{file.name}": file.read_bytes() for file in esp.glob(f"{_ADDONS}/*.efi")}
    uki = running_uki(esp, cmdline.encode())
    uki_signer = signed.certificates(io.BytesIO(uki.read_bytes() if uki else b""))

    def measured(addons: dict[str, bytes]) -> list[tuple[bytes, ...]]:
        signers = (signed.certificates(io.BytesIO(addons[name])) for name in sorted(addons))
        return [signer for signer in dict.fromkeys(signers) if signer and signer != uki_signer]

    if measured(before) != measured(before | contents):
        pcr7.extend_consent(root)
        try:
            pcr7.require_consent(root, "an add-on with another key")
        except StrakeError as error:  # Provisioning shows only messages.
            raise ConfigError(f"{error.message}; {error.hint}") from error


def _store(path: Path, data: bytes) -> bool:
    """Write a file, or delete it if there is no data. Return whether that changed anything."""
    if data == (path.read_bytes() if path.exists() else b""):
        return False
    if data:
        path.parent.mkdir(parents=True, exist_ok=True)
        draft = path.with_suffix(".new")
        draft.write_bytes(data)
        _sync(draft)
        _sync(draft.replace(path))  # on FAT, the new name gets the file's size only now
    else:
        path.unlink()
    files.sync_directory(path.parent)
    return True


def _sync(path: Path) -> None:
    with path.open("rb") as file:
        os.fsync(file.fileno())

"""Makes the firmware trust the brand's key. The firmware does so itself, during the next boot.

In setup mode, systemd-boot enrolls the key lists. Otherwise the key becomes a machine owner key
(MOK), which the owner confirms in the shim's MokManager. The *shim* is a first-stage boot loader
that Microsoft has signed, and `db` is the firmware's list of trusted keys.
"""

from __future__ import annotations

import hashlib
import io
import secrets
import struct
from dataclasses import dataclass
from typing import Literal
from uuid import UUID

from services.config.errors import ConfigError
from services.config.secureboot import updates
from services.config.secureboot.host import Host
from services.lib.machine import virtualization
from services.lib.secureboot import boot_files, signature_lists, signed
from services.lib.secureboot.firmware import LOADER, SHIM, Firmware

Method = Literal["mok", "key lists"]

FIRMWARE_SETUP = "sudo systemctl reboot --firmware-setup"
_ONE_SHOT = "LoaderEntryOneShot"
_KEYS_ENTRY = "secure-boot-keys-"
_WAIT_S = 120
"""How long MokManager waits for the owner. It then drops the request, and the boot goes on."""
_LETTERS = "cbdefghijklnrtuv"
"""The letters of the one-time password. They are in the same place on most keyboard layouts."""


@dataclass(frozen=True, slots=True)
class Plan:
    """What an enrollment does.

    Attributes:
        method: None if the key is trusted already.
        lists: the set of key lists, for setup mode.
        files: what to write to the ESP first.
        changes_chain: whether the shim is added or taken out.
    """

    method: Method | None
    certificate: bytes
    lists: str
    files: dict[str, bytes]
    changes_chain: bool


def plan(host: Host, certificate: bytes | None = None, *, with_microsoft: bool = True) -> Plan:
    """Choose the way to enroll a certificate, by default the brand's. Raises ConfigError."""
    state = host.firmware.state
    new = host.files
    esp = host.esp
    _require_possible(host, is_own=certificate is None, with_microsoft=with_microsoft)
    certificate = certificate or new.certificate
    had_shim = bool(esp.shim)
    lists = boot_files.WITH_MICROSOFT if with_microsoft else boot_files.WITHOUT_MICROSOFT
    method, with_shim = _choose_method(host, certificate, lists)
    files = new.keys if certificate == new.certificate else {}
    if with_shim != had_shim:
        if with_shim and (obstacle := updates.shim_obstacle(host, new.loader)):
            reason, hint = obstacle
            raise ConfigError(f"cannot install the shim: {reason}", hint)
        files |= new.programs(esp.places, with_shim=with_shim)
    elif state != "on" and new.certificate not in signed.certificates(io.BytesIO(esp.loader)):
        # The installed loader is not signed with the brand's key, so only it is replaced.
        programs = new.programs(esp.places, with_shim=with_shim)
        files |= {path: data for path, data in programs.items() if data == new.loader}
    return Plan(method, certificate, lists, files, changes_chain=with_shim != had_shim)


def _choose_method(host: Host, certificate: bytes, lists: str) -> tuple[Method | None, bool]:
    """Return the method, and whether the machine boots through the shim afterwards.

    If `db` has the key, or gets it from the key lists, no shim is needed, and an installed one is
    kept only if `db` trusts it. Otherwise the key must be a MOK, which needs the shim.
    """
    had_shim = bool(host.esp.shim)
    shim = host.esp.shim or host.files.shim
    if host.firmware.state == "setup":
        db = signature_lists.parse_signed(host.files.key_lists[boot_files.key_list(lists, "db")])
        return "key lists", had_shim and signed.is_listed(io.BytesIO(shim), db)
    if any(signed.vouches(entry, certificate) for entry in host.firmware.db.certificates):
        return None, had_shim and host.accepts(shim, by_shim=False)
    if host.accepts(shim, by_shim=False):
        return (None if host.firmware.where(certificate) else "mok"), True
    raise ConfigError(
        "the firmware trusts neither this key nor the shim",
        "in the firmware's setup, allow Microsoft's third-party UEFI CA, or add"
        f" {boot_files.CERTIFICATE} on the ESP to db, or enter setup mode",
        command=FIRMWARE_SETUP,
    )


def is_measured(host: Host, chosen: Plan) -> bool:
    """Return whether an enrollment may change PCR 7.

    With Secure Boot on, a further machine owner key is measured only once a program uses it. That
    happens at the next boot if the key has signed an add-on (a file with kernel arguments) on the
    ESP, which has been ignored so far.
    """
    if chosen.changes_chain:
        return True
    if not chosen.method:
        return False
    key = signature_lists.Database((chosen.certificate,))
    return host.firmware.state != "on" or any(
        signed.is_listed(io.BytesIO(addon.read_bytes()), key) for addon in host.esp.addons
    )


def request(firmware: Firmware, chosen: Plan) -> str:
    """Ask the firmware to enroll at the next boot. Return what the owner has to do then."""
    try:
        if chosen.method == "key lists":
            entry = f"{_KEYS_ENTRY}{chosen.lists}\0"
            firmware.write(_ONE_SHOT, LOADER, entry.encode("utf-16-le"))
            return "At the next boot, the boot loader enrolls the keys, which turns Secure Boot on."
        password = _request_owner_key(firmware, chosen.certificate)
    except OSError as error:
        raise ConfigError(f"the firmware does not store the request: {error.strerror}") from error
    steps = [
        f"Reboot, and press a key within {_WAIT_S // 60} minutes when the console offers"
        " MOK management.",
        'Choose "Enroll MOK", "Continue" and "Yes". "View key" shows the fingerprint\n'
        f"   {fingerprint(chosen.certificate)}",
        f'Type the one-time password {password} and choose "Reboot".',
    ]
    if firmware.state != "on":
        steps.append("Before the system boots, turn Secure Boot on in the firmware's setup.")
    return "\n".join(f"{number}. {step}" for number, step in enumerate(steps, 1))


def pending(firmware: Firmware) -> Method | None:
    """Return the enrollment that the next boot will begin."""
    if firmware.read_text(_ONE_SHOT, LOADER).startswith(_KEYS_ENTRY):
        return "key lists"
    return "mok" if firmware.read("MokNew", SHIM) else None


def cancel(firmware: Firmware) -> bool:
    """Withdraw the pending requests. Return whether there was one."""
    method = pending(firmware)
    if method == "key lists":
        firmware.write(_ONE_SHOT, LOADER, b"")
    if firmware.read("MokNew", SHIM):
        for name in ("MokAuth", "MokNew", "MokTimeout"):
            firmware.write(name, SHIM, b"")
    return method is not None


def fingerprint(certificate: bytes) -> str:
    """Return the SHA-1 fingerprint of a certificate, as MokManager shows it."""
    return hashlib.sha1(certificate, usedforsecurity=False).digest().hex(" ").upper()


def _require_possible(host: Host, *, is_own: bool, with_microsoft: bool) -> None:
    """Raise ConfigError if no enrollment can work. `is_own` means that the key is the brand's."""
    state = host.firmware.state
    if state == "unsupported":
        raise ConfigError("this machine's firmware has no Secure Boot", "it needs to boot by UEFI")
    if host.esp.chain == "other":
        raise ConfigError(
            f"{host.esp.places.first} on the ESP is not this system's boot loader",
            f"add {boot_files.CERTIFICATE} with the tools of your own boot loader",
        )
    if not host.is_signed:
        raise ConfigError("this build is not signed for Secure Boot", "use a release that was cut")
    if is_own and host.files.test_key and virtualization.is_physical():
        raise ConfigError(
            "this release is signed with a test key, so enrolling it would let anybody sign",
            "use a release whose brand has a Secure Boot key of its own",
        )
    if state != "setup" and not with_microsoft:
        raise ConfigError(
            "only firmware in setup mode takes new key lists",
            "delete the platform key in the firmware's setup",
            command=FIRMWARE_SETUP,
        )
    if state == "setup" and not is_own:
        raise ConfigError(
            "firmware in setup mode takes only the brand's key lists",
            "enroll those first",
            command="sudo strakectl secure-boot enroll",
        )


def _request_owner_key(firmware: Firmware, certificate: bytes) -> str:
    """Write the variables that MokManager reads. Return the password that it will ask for."""
    earlier = signature_lists.parse(firmware.read("MokNew", SHIM)).certificates
    keys = signature_lists.encode(dict.fromkeys((*earlier, certificate)), UUID(SHIM).bytes_le)
    password = "".join(secrets.choice(_LETTERS) for _ in range(8))
    # MokAuth must never be there without MokNew: that is a request to delete all keys.
    firmware.write("MokAuth", SHIM, b"")
    firmware.write("MokNew", SHIM, keys)
    firmware.write("MokAuth", SHIM, hashlib.sha256(keys + password.encode("utf-16-le")).digest())
    firmware.write("MokTimeout", SHIM, struct.pack("<i", _WAIT_S))
    return password

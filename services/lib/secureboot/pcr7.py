"""Finds the encrypted volumes that a change of the TPM's PCR 7 would lock.

PCR 7 records the state of Secure Boot, the key databases, the shim's SBAT level, and each
certificate that has verified a program of this boot. Nothing here predicts its value. Whatever may
change it calls `require_consent` first. The owner consents with `strakectl encryption
allow-change`, which adds key slots without PCR 7 until the next boot, and notes them in `RECORD`.
"""

from __future__ import annotations

import base64
import json
import struct
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Final, NamedTuple

from services.lib import files
from services.lib.disk import luks
from services.lib.errors import StrakeError
from services.lib.machine import mounts
from services.lib.release import architectures
from services.lib.runtime import locks
from services.lib.secureboot.firmware import Firmware

PCR: Final = 7
STATE: Final = "STATE"
RECORD: Final = "state/tpm-change.json"
ALLOW: Final = "sudo strakectl encryption allow-change"

_CREDENTIAL_IV_SIZE_AT = 24
_CREDENTIAL_IV_AT = 32
"""Offsets in the header of an encrypted credential of systemd-creds."""


class ConsentError(StrakeError):
    """A change would lock an encrypted volume, and the owner has not allowed it."""


class Binding(NamedTuple):
    """What a key slot of the TPM depends on: PCR values, and the key of a signed policy."""

    pcrs: tuple[int, ...]
    policy_key: str = ""
    """In the form of the LUKS2 token: PEM, encoded in base64."""

    @classmethod
    def of(cls, token: Mapping[str, Any]) -> Binding:
        """Return the binding of a `systemd-tpm2` token."""
        return cls(tuple(sorted(token.get("tpm2-pcrs", ()))), token.get("tpm2_pubkey", ""))

    def with_pcr(self, has_it: bool) -> Binding:
        """Return the same binding, with or without PCR 7."""
        others = [pcr for pcr in self.pcrs if pcr != PCR]
        return self._replace(pcrs=tuple(sorted([*others, PCR] if has_it else others)))


class Consent(NamedTuple):
    """The content of `RECORD`.

    Attributes:
        boot: the ID of the boot in which it was given. It ends in any other boot.
        volumes: the temporary bindings of each volume. A volume has none if only its owner can
            bind it again.
    """

    boot: str
    volumes: dict[str, list[Binding]]


def devices(root: Path) -> dict[str, Path]:
    """Return the devices of the encrypted STATE and of the volumes in crypttab, by name."""
    state = luks.state_partition(root / luks.ENCRYPTED_STATE.relative_to("/"))
    sources = {STATE: str(state)} if state else {}
    crypttab = root / mounts.CRYPTTAB[1:]
    if crypttab.exists():
        rows = mounts.table(crypttab.read_text(errors="surrogateescape"))
        sources = {name: mounts.device_path(source) for name, source, *_ in rows} | sources
    return {name: root / device.lstrip("/") for name, device in sources.items()}


def at_risk(root: Path) -> list[str]:
    """Return the volumes that need the present PCR 7, and for which the owner has not consented."""
    consent = read(root)
    volumes = consent.volumes if consent else {}
    # A volume with temporary bindings has a key slot without PCR 7, which `_needs` sees.
    accepted = {name for name, bindings in volumes.items() if not bindings}
    return [name for name, path in devices(root).items() if name not in accepted and _needs(path)]


def require_consent(root: Path, change: str, *, command: str = ALLOW) -> None:
    """Raise ConsentError if a change, which is described by a noun, would lock a volume."""
    if names := at_risk(root):
        raise ConsentError(
            f"{change} changes what the TPM measures, so it would not unlock {', '.join(names)}",
            "allow that for the next boot",
            command=command,
        )


def is_transient(root: Path) -> bool:
    """Return whether PCR 7 has a value that the next boot will not have.

    That is so if the shim has started MokManager, because it verifies that with Debian's key.
    """
    log = root / "sys/kernel/security/tpm0/binary_bios_measurements"
    if Firmware(root).state != "on" or not log.exists():
        return False
    return f"mm{architectures.running().uefi}.efi".encode("utf-16-le") in log.read_bytes().lower()


def boot_id(root: Path) -> str:
    """Return the ID of this boot."""
    return (root / "proc/sys/kernel/random/boot_id").read_text().strip()


def locked(root: Path) -> AbstractContextManager[int]:
    """Hold the lock under which the boot chain, the record and its key slots change."""
    return locks.held(root / "run/strake/boot-chain.lock", create=0o600)


def read(root: Path) -> Consent | None:
    """Return the owner's consent, if there is one. Raises StrakeError."""
    try:
        stored = json.loads((root / RECORD).read_bytes())
        volumes = {
            name: [Binding(tuple(binding["pcrs"]), binding["policy_key"]) for binding in bindings]
            for name, bindings in stored["volumes"].items()
        }
        return Consent(stored["boot"], volumes)
    except FileNotFoundError:
        return None
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        hint = "delete it, and bind STATE again"
        command = "sudo strakectl encryption bind"
        raise StrakeError(f"{root / RECORD} is damaged", hint, command=command) from error


def write(root: Path, consent: Consent) -> None:
    """Store a consent. One without volumes is deleted."""
    path = root / RECORD
    if consent.volumes:
        volumes = {
            name: [binding._asdict() for binding in bindings]
            for name, bindings in consent.volumes.items()
        }
        files.write(path, json.dumps({"boot": consent.boot, "volumes": volumes}).encode())
    elif path.exists():
        path.unlink()
        files.sync_directory(path.parent)


def extend_consent(root: Path) -> None:
    """Renew a consent from the previous boot, so that it also holds for the next one.

    This is for a change that provisioning makes only now, one boot after the owner allowed it.
    """
    if read(root):
        with locked(root):
            if consent := read(root):
                write(root, consent._replace(boot=boot_id(root)))


def _needs(device: Path) -> bool:
    """Return whether the TPM unlocks a volume only with the present value of PCR 7."""
    try:
        bindings = [Binding.of(token) for token in luks.tokens(device, luks.TPM_TOKEN)]
        clevis_tokens = luks.tokens(device, "clevis")
    except StrakeError:  # It is not attached, or is not LUKS2.
        return False
    # Each token of systemd is a key slot of its own, so one without PCR 7 is enough to unlock. With
    # Clevis, any share that depends on PCR 7 counts, whatever the threshold.
    if bindings:
        return all(PCR in binding.pcrs for binding in bindings)
    try:
        masks = (mask for token in clevis_tokens for mask in _masks(token["jwe"]["protected"]))
        return any(mask & (1 << PCR) for mask in masks)
    except (ValueError, LookupError, TypeError, struct.error):
        return False


def _masks(header: str) -> Iterator[int]:
    """Yield the PCRs, as bit masks, of the TPM's shares in the header of a Clevis JWE."""
    config = json.loads(base64.urlsafe_b64decode(header + "=="))["clevis"]
    pin = config[config["pin"]]
    # The pin `sss` splits the key into shares. Each is a JWE, whose header ends at its first dot.
    for share in pin.get("jwe", ()):
        yield from _masks(share.partition(".")[0])
    if "credential" in pin:  # of systemd-creds, in which the mask follows the IV
        credential = base64.b64decode(pin["credential"])
        (iv_bytes,) = struct.unpack_from("<I", credential, _CREDENTIAL_IV_SIZE_AT)
        padding = -iv_bytes % 8
        (mask,) = struct.unpack_from("<Q", credential, _CREDENTIAL_IV_AT + iv_bytes + padding)
        yield mask

"""Refuses a release that Secure Boot would not start, or after which the TPM would not unlock.

The TPM measures Secure Boot's state and keys into PCR 7, so changing them locks the volumes that
are bound to it. With the owner's *consent*, such a volume gets a temporary key slot that ignores
PCR 7. The next boot is to remove that slot again.
"""

from __future__ import annotations

import contextlib
import io
from pathlib import Path

from services.lib.disk import pe
from services.lib.release.version import Version
from services.lib.secureboot import boot_files, pcr7, sbat, signed
from services.lib.secureboot.esp import Esp
from services.lib.secureboot.firmware import Firmware
from services.update.errors import UnsupportedError


def require_accepted(
    firmware: Firmware, esp: Esp, uki: Path, running: Path | None, version: Version
) -> None:
    """Check a release's UKI against the firmware, the shim on the ESP and the running UKI.

    Raises:
        UnsupportedError: it would not boot without an operator. The message gives the cause.
    """
    if firmware.state != "on":
        _require_end_of_change(firmware.root, uki, version)
        return
    refusal = f"{version} cannot boot this machine: Secure Boot is on, and"
    signers = _signers(uki)
    is_new_key = running is None or signers != _signers(running)
    with uki.open("rb") as image:
        # The running release's key is not checked: it has booted, even if in a way that `accepts`
        # does not know.
        if is_new_key and not firmware.accepts(image, by_shim=firmware.has_shim):
            if not signers:
                hint = "use a release that was cut"
                raise UnsupportedError(f"{refusal} that build is not signed", hint)
            raise UnsupportedError(
                f"{refusal} the key that signed that release is not enrolled",
                "if its vendor has a new Secure Boot key, enroll that key",
                command="sudo strakectl secure-boot enroll --certificate CERTIFICATE",
            )
        # An SBAT level is the shim's list of revoked components.
        levels = [firmware.sbat_level]
        with contextlib.suppress(ValueError):  # A shim may have been installed in this boot.
            levels.append(sbat.level_of(io.BytesIO(esp.shim)))
        for level in levels:
            for revoked in sbat.revoked(image, level):
                message = f"{refusal} the shim has revoked that release: {revoked}"
                raise UnsupportedError(message, "use a newer release")
    if is_new_key:
        _require_consent(firmware.root, f"the other Secure Boot key of {version}")
    else:
        _require_end_of_change(firmware.root, uki, version)


def _require_consent(root: Path, change: str) -> None:
    """Require that the owner has allowed, in this boot, a change of what the TPM measures."""
    try:
        pcr7.require_consent(root, change)
    except pcr7.ConsentError as error:
        raise UnsupportedError(error.message, error.advice, command=error.command) from error
    if (consent := pcr7.read(root)) and consent.boot != pcr7.boot_id(root):
        raise UnsupportedError(
            f"{change} changes what the TPM measures, and the consent from an earlier boot is"
            " about to end",
            "allow that for the next boot",
            command=pcr7.ALLOW,
        )


def _require_end_of_change(root: Path, uki: Path, version: Version) -> None:
    """Refuse a release without boot files, if a change of Secure Boot was allowed in this boot.

    The boot files are the boot loaders in a section of the UKI. A release without them is too old
    to remove the temporary key slots, which `consent.volumes` lists for each volume.
    """
    consent = pcr7.read(root)
    if not consent or consent.boot != pcr7.boot_id(root) or not any(consent.volumes.values()):
        return
    with uki.open("rb") as image:
        if boot_files.SECTION not in pe.sections(image):
            raise UnsupportedError(
                f"{version} is too old to end the allowed change of Secure Boot, so the TPM would"
                " go on unlocking in any state",
                "reboot first",
            )


def _signers(uki: Path) -> tuple[bytes, ...]:
    with uki.open("rb") as image:
        return signed.certificates(image)

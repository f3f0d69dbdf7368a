"""Refuses a release that could not unlock this machine's encrypted disks."""

from __future__ import annotations

from pathlib import Path

from services.lib.disk import luks, pcr_policy, pe
from services.lib.release.version import Version
from services.update.errors import UnsupportedError

CRYPTTAB = Path("/etc/crypttab")


def require_unlockable(
    uki: Path, version: Version, flag: Path = luks.ENCRYPTED_STATE, crypttab: Path = CRYPTTAB
) -> None:
    """Check that the release with this UKI can boot the machine without an operator.

    Raises:
        UnsupportedError: it cannot. The message gives the cause.
    """
    state = luks.state_partition(flag)
    volumes = ["STATE"] if state else _required_volumes(crypttab)
    if not volumes:
        return
    refusal = f"{version} cannot boot this machine: {', '.join(volumes)} is encrypted, and"
    with uki.open("rb") as image:
        # This section is for the public key of the UKI's signed TPM policy.
        if ".pcrpkey" not in pe.sections(image):
            raise UnsupportedError(
                f"{refusal} that release does not support disk encryption", "use a newer release"
            )
    # Only STATE's key is checked. Each of its TPM tokens gives the fingerprint of the key that must
    # have signed the policy, or None if the token needs no signed policy.
    enrolled = luks.policy_keys(state) if state else []
    if not enrolled or None in enrolled:  # the owner has chosen another way to unlock it
        return
    key = pcr_policy.signing_key(uki)
    if key is None:
        raise UnsupportedError(
            f"{refusal} that build has no signed TPM policy", "use a release that was cut"
        )
    if pcr_policy.fingerprint(key) not in enrolled:
        raise UnsupportedError(
            f"{refusal} the TPM policy of that release is signed with another key",
            "if its vendor has a new Secure Boot key, trust that key",
            command="sudo strakectl encryption bind --also CERTIFICATE",
        )


def _required_volumes(crypttab: Path) -> list[str]:
    """Return the names in crypttab(5) that the boot waits for."""
    try:
        lines = crypttab.read_text(errors="replace").splitlines()
    except FileNotFoundError:
        return []
    names = []
    for line in lines:
        fields = line.split()  # name, device, key file, options
        if not fields or fields[0].startswith("#"):
            continue
        options = fields[3].split(",") if len(fields) > 3 else []
        if "noauto" not in options and "nofail" not in options:
            names.append(fields[0])
    return names

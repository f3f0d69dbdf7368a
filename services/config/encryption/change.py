"""Keeps the volumes that are bound to PCR 7 unlocking by themselves across one change of it.

PCR 7 is the TPM's register for the state of Secure Boot. A `Consent` is the record of the volumes
that may unlock without it. It lists each volume's temporary `Binding`s, which are the TPM policies
of its key slots without PCR 7. The list is empty if only the owner can renew the volume's binding.

`allow` adds a key slot that leaves PCR 7 out. At the next boot, `finish` binds to the new value and
removes that slot. After a power failure at any point, the TPM unlocks every volume, and the record
names every temporary slot. The caller holds `pcr7.locked`.
"""

from __future__ import annotations

import base64
from contextlib import ExitStack
from pathlib import Path

from services.config.commands import run
from services.config.encryption import cryptsetup
from services.config.encryption.state import State
from services.config.errors import ConfigError
from services.lib.disk import luks, pcr_policy
from services.lib.secureboot import pcr7
from services.lib.secureboot.pcr7 import Binding, Consent


def allow(root: Path) -> dict[str, bool]:
    """Prepare the volumes at risk. Return for each whether it will unlock by itself.

    Raises:
        StrakeError: a key slot cannot be added.
    """
    earlier = pcr7.read(root)
    devices = pcr7.devices(root)
    volumes = earlier.volumes if earlier else {}
    volumes |= {name: _temporary(name, devices[name]) for name in pcr7.at_risk(root)}
    pcr7.write(root, Consent(pcr7.boot_id(root), volumes))
    for name, bindings in volumes.items():
        if name not in devices or not devices[name].exists():
            continue
        for binding in bindings:
            if not _slots(devices[name], binding):
                _enroll(root, name, devices[name], binding)
    return {name: bool(bindings) for name, bindings in volumes.items()}


def finish(root: Path) -> list[str]:
    """End a consent from an earlier boot. Return the volumes that are bound to PCR 7 again.

    Raises:
        StrakeError: a volume cannot be bound. It keeps its temporary slot.
    """
    consent = pcr7.read(root)
    devices = pcr7.devices(root)
    bound = []
    # Wait for a later boot than the consent's, and for one whose PCR 7 the next boot will repeat.
    if consent is None or consent.boot == pcr7.boot_id(root) or pcr7.is_transient(root):
        return []
    for name, bindings in list(consent.volumes.items()):
        device = devices.get(name)
        if device and bindings and not device.exists():
            continue  # until it is attached again
        for binding in bindings:
            if device and _slots(device, binding):
                _make_permanent(root, name, device, binding)
                bound.append(name)
        del consent.volumes[name]
        pcr7.write(root, consent)
    return list(dict.fromkeys(bound))


def _make_permanent(root: Path, name: str, device: Path, temporary: Binding) -> None:
    permanent = temporary.with_pcr(True)
    # systemd-cryptenroll would keep a slot with the same policy, even of another TPM.
    _wipe(device, permanent)
    _enroll(root, name, device, permanent)
    _wipe(device, temporary)


def describe(volumes: dict[str, bool]) -> str:
    """Say what `allow` has done."""
    kept = ", ".join(name for name, is_kept in volumes.items() if is_kept)
    lines = []
    if kept:
        lines.append(
            f"Until the next boot is complete, the TPM unlocks {kept} whatever the state of "
            "Secure\nBoot is. So until then, encryption does not protect against theft of the "
            "whole machine."
        )
    lines += [
        f"warning: {name} has a TPM binding that only you can renew: have another key at hand"
        for name, is_kept in volumes.items()
        if not is_kept
    ]
    return "\n".join(lines)


def _temporary(name: str, device: Path) -> list[Binding]:
    """Return a volume's TPM bindings without PCR 7.

    Return none if only the owner can renew one: it has a PIN, a pcrlock or another signed policy.
    """
    tokens = luks.tokens(device, luks.TPM_TOKEN)
    for token in tokens:
        # Of the signed policies, only the one that the releases sign for STATE can be renewed.
        is_ours = name == pcr7.STATE and token.get("tpm2_pubkey_pcrs") == [pcr_policy.PCR]
        if token.get("tpm2-pin") or token.get("tpm2_pcrlock"):
            return []
        if token.get("tpm2_pubkey") and not is_ours:
            return []
    return list(dict.fromkeys(Binding.of(token).with_pcr(False) for token in tokens))


def _slots(device: Path, binding: Binding) -> list[str]:
    tokens = luks.tokens(device, luks.TPM_TOKEN)
    return [slot for token in tokens if Binding.of(token) == binding for slot in token["keyslots"]]


def _wipe(device: Path, binding: Binding) -> None:
    if slots := _slots(device, binding):
        run("systemd-cryptenroll", f"--wipe-slot={','.join(slots)}", device)


def _enroll(root: Path, name: str, device: Path, binding: Binding) -> None:
    pcrs = "+".join(f"{pcr}:sha256" for pcr in binding.pcrs)
    options = ["--tpm2-device=auto", f"--tpm2-pcrs={pcrs}", "--tpm2-pcrlock="]
    with ExitStack() as stack:
        if name == pcr7.STATE:  # The TPM does not release its key to the running system.
            key = stack.enter_context(cryptsetup.key_file(State(root).recovery_key()))
            options.append(f"--unlock-key-file={key}")
        else:
            options.append("--unlock-tpm2-device=auto")
        if binding.policy_key:
            path = stack.enter_context(cryptsetup.key_file(base64.b64decode(binding.policy_key)))
            options += [f"--tpm2-public-key={path}", f"--tpm2-public-key-pcrs={pcr_policy.PCR}"]
        try:
            run("systemd-cryptenroll", *options, device)
        except ConfigError as error:
            raise ConfigError(
                f"cannot bind {name} to the TPM: {error.message}",
                "see how it is unlocked",
                command="sudo strakectl encryption status",
            ) from error
    if not _slots(device, binding):
        raise ConfigError(f"systemd-cryptenroll has added no key slot to {name}")

"""Creates and opens the LUKS2 volumes of additional disks, and lists them in /etc/crypttab.

A *bound* volume is unlocked at boot by the TPM or by Tang, a key server on the network. Any other
is unlocked by a key file in /etc/luks.
"""

from __future__ import annotations

import json
import secrets
from functools import partial
from pathlib import Path

from services.config.commands import run, succeeds
from services.config.desired import Luks, Remote
from services.config.encryption import cryptsetup
from services.config.errors import ConfigError
from services.config.machine import Volume
from services.lib import files
from services.lib.disk import luks

LUKS = "crypto_LUKS"
UNFINISHED = "unfinished"
"""The subsystem label of a volume until it has all its keys. Until then it holds no data."""

KEYS = "etc/luks"
_CRYPTTAB = "etc/crypttab"


class UnavailableError(ConfigError):
    """Too few of a volume's Tang servers helped to unlock it."""


def obstacle(volume: Luks, found: Volume | None) -> str:
    """Return why a device cannot become or remain this volume, or ""."""
    if found is None or found.system:
        reason = "is on the system disk" if found else "does not exist on this machine"
        return f"{volume.device} {reason}"
    if _needs_format(volume, found):
        return ""
    if found.kind != LUKS:
        content = f"{found.kind} {found.label!r}" if found.kind else "partitions"
        return f"{volume.device} contains {content}; set `wipe_volume` to replace it"
    wanted_uuid = (volume.uuid or found.uuid).lower()
    if volume.label not in (None, found.label) or wanted_uuid != found.uuid:
        return (
            f"{volume.device} is a LUKS volume with the label {found.label!r} and the UUID "
            f"{found.uuid}; correct the config to keep its data, or set `wipe_volume` to erase it"
        )
    return ""


def ensure(volume: Luks, found: Volume | None, root: Path) -> None:
    """Create the volume, unless the config's keys unlock an existing one, and open it.

    Raises:
        ConfigError: that failed. An existing volume is unchanged, unless it was to be wiped.
    """
    reason = obstacle(volume, found)
    if reason or found is None:
        raise ConfigError(reason)
    if _needs_format(volume, found):
        _create(volume, root)
    else:
        _reuse(volume, found, root)


def register(volume: Luks, root: Path, *, required: bool = True) -> None:
    """Write the volume's line in /etc/crypttab, so that systemd opens it at boot."""
    uuid = run("cryptsetup", "luksUUID", volume.device).decode().strip()
    key = "none" if volume.is_bound else f"/{KEYS}/{volume.name}"
    # Without `headless`, a volume that stays locked would block the boot before anyone can log in.
    options = ["luks", "headless=true"]
    if not required:
        options.append("nofail")
    if volume.tang:
        options.append("_netdev")
    elif volume.tpm:
        options.append("tpm2-device=auto")
    path = root / _CRYPTTAB
    lines = path.read_text().splitlines() if path.exists() else []
    lines = [line for line in lines if line.split()[:1] != [volume.name]]
    lines.append(f"{volume.name} UUID={uuid} {key} {','.join(options)}")
    files.write(path, "".join(f"{line}\n" for line in lines).encode(), mode=0o600)


def network_key(device: str) -> bytes:
    """Get a volume's key from its Tang servers. Raises StrakeError."""
    # Imported lazily, as in `_network_token`.
    from services.config.encryption import clevis, jwe

    failure = ConfigError(f"{device} is not bound to a Tang server")
    for token in luks.tokens(Path(device), clevis.TOKEN):
        try:
            return clevis.decrypt(jwe.from_json(token["jwe"]))
        except ConfigError as error:
            failure = UnavailableError(error.message)
    raise failure


def is_open(name: str) -> bool:
    """Return whether a mapping with this name exists."""
    return Path("/dev/mapper", name).exists()


def _needs_format(volume: Luks, found: Volume) -> bool:
    is_empty = not (found.kind or found.partitions)
    return volume.wipe or is_empty or (found.kind, found.subsystem) == (LUKS, UNFINISHED)


def _create(volume: Luks, root: Path) -> None:
    """Format the device. After a power cut at any point, the next attempt starts over."""
    device = volume.device
    given = _downloaded(volume.key)
    key = given or secrets.token_hex(32).encode()
    token = _network_token(volume) if volume.tang else None  # it may fail, so before the wipe
    if is_open(volume.name):
        run("cryptsetup", "close", volume.name)
    if volume.wipe:
        run("/usr/lib/strake/release-disk", device)
        run("wipefs", "--all", "--quiet", device)
    options = ["--type=luks2", f"--subsystem={UNFINISHED}", "--key-slot=0", "--key-file=-"]
    if token:
        options.append("--luks2-metadata-size=64k")
    sets_derivation = any(word.startswith(("--pbkdf", "--iter", "-i")) for word in volume.options)
    if not given and not sets_derivation:
        options += cryptsetup.FAST_KEY_DERIVATION
    options += cryptsetup.format_options(volume)
    run("cryptsetup", "luksFormat", "--batch-mode", *options, device, stdin=key)
    _bind(volume, key, token, root)
    _open(volume, key)
    if volume.is_bound and not given:  # the random key in slot 0 is stored nowhere
        run("cryptsetup", "luksKillSlot", "--batch-mode", device, "0")
    # Remove the label UNFINISHED.
    run("cryptsetup", "config", "--subsystem=", f"--label={volume.label or ''}", device)


def _reuse(volume: Luks, found: Volume, root: Path) -> None:
    """Open an existing volume, and make sure that later boots can unlock it.

    If there is no key file, its TPM or Tang binding must open it. If there is one, it must be
    valid, and it is used to renew a binding that is missing or no longer works.
    """
    device = volume.device
    stored = root / KEYS / volume.name
    key = _downloaded(volume.key) or (stored.read_bytes() if stored.exists() else None)
    kind = "clevis" if volume.tang else luks.TPM_TOKEN
    has_binding = bool(luks.tokens(Path(device), kind)) and volume.is_bound
    if key is None and has_binding:
        key = network_key(device) if volume.tang else None  # without a key, `_open` asks the TPM
    elif key is None or not cryptsetup.accepts(device, key):
        raise ConfigError(
            f"{device} is a LUKS volume, and the config has no key that unlocks it; give its "
            "`key_file` to keep its data, or set `wipe_volume` to erase it"
        )
    elif not (has_binding and _unlocks_by_itself(volume)):
        _bind(volume, key, _network_token(volume) if volume.tang else None, root)
    mapping = f"/dev/disk/by-id/dm-uuid-CRYPT-LUKS2-{found.uuid.replace('-', '')}-{volume.name}"
    if not Path(mapping).exists():
        _open(volume, key)


def _unlocks_by_itself(volume: Luks) -> bool:
    if not volume.tang:
        return succeeds("cryptsetup", "open", "--test-passphrase", "--token-only", volume.device)
    try:
        return cryptsetup.accepts(volume.device, network_key(volume.device))
    except ConfigError:
        return False


def _bind(volume: Luks, key: bytes, token: tuple[bytes, str] | None, root: Path) -> None:
    """Arrange for the volume to be unlocked at boot. `token` is from `_network_token`."""
    device = volume.device
    if token:
        passphrase, sealed = token
        slot = luks.free_slot(Path(device))
        options = (f"--new-key-slot={slot}", *cryptsetup.FAST_KEY_DERIVATION)
        cryptsetup.add_key(device, key, passphrase, *options)
        content = {"type": "clevis", "keyslots": [str(slot)], "jwe": json.loads(sealed)}
        run("cryptsetup", "token", "import", device, stdin=json.dumps(content).encode())
    elif volume.tpm:
        cryptsetup.bind_to_tpm(device, key, volume.pcrs)
    else:
        (root / KEYS).mkdir(mode=0o700, exist_ok=True)
        files.write(root / KEYS / volume.name, key, mode=0o600)
        files.sync_directory((root / KEYS).parent)


def _network_token(volume: Luks) -> tuple[bytes, str]:
    """Return a new passphrase, and its JWE in JSON.

    The JWE is decrypted once as a test of the servers, unless one of them is marked `offline`.
    """
    # Imported lazily: the cryptography library is large, and only Tang needs it.
    from services.config.encryption import clevis, jwe, tang

    holders: list[clevis.Encrypt] = [partial(clevis.seal, volume.pcrs)] if volume.tpm else []
    holders += [
        partial(
            tang.encrypt, server.url, server.thumbprint, _downloaded(server.advertisement) or b""
        )
        for server in volume.tang
    ]
    passphrase = secrets.token_hex(32).encode()
    sealed = clevis.split(passphrase, holders, volume.threshold)
    if not any(server.offline for server in volume.tang):
        clevis.decrypt(sealed)
    return passphrase, json.dumps(jwe.to_json(sealed))


def _open(volume: Luks, key: bytes | None) -> None:
    """Open the volume with a key, or else with the TPM."""
    options = ("--key-file=-" if key else "--token-only", *cryptsetup.open_options(volume))
    run("cryptsetup", "open", *options, volume.device, volume.name, stdin=key or b"")


def _downloaded(content: bytes | Remote | None) -> bytes | None:
    assert not isinstance(content, Remote), "remote content is fetched before planning"
    if content == b"":
        raise ConfigError("the key file or the Tang advertisement is empty")
    return content

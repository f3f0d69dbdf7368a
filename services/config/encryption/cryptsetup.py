"""Options and keys for cryptsetup. Keys never appear in a program's arguments."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.config.commands import run, succeeds
from services.config.desired import Luks

TPM = Path("/dev/tpmrm0")
NO_TPM = "this machine has no TPM 2.0"
FAST_KEY_DERIVATION = ("--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000")
"""A random key of 256 bits cannot be guessed, so a slow derivation would only delay the boot."""

_MEMORY = "/run"


def accepts(device: str | Path, key: bytes) -> bool:
    """Return whether a key unlocks a device. Left alone, cryptsetup would first ask the TPM."""
    options = ("--test-passphrase", "--disable-external-tokens", "--key-file=-")
    return succeeds("cryptsetup", "open", *options, device, stdin=key)


@contextmanager
def key_file(key: bytes) -> Iterator[str]:
    """Yield the path of a file in memory that holds `key`, and that only root can read."""
    with tempfile.NamedTemporaryFile(dir=_MEMORY, prefix="luks-") as file:
        file.write(key)
        file.flush()
        yield file.name


def add_key(device: str | Path, existing: bytes, new: bytes, *options: str) -> None:
    """Add a key slot. Raises ConfigError."""
    with key_file(new) as path:
        run("cryptsetup", "luksAddKey", "--key-file=-", *options, device, path, stdin=existing)


def bind_to_tpm(device: str | Path, key: bytes, pcrs: str) -> None:
    """Replace the TPM's key slots, and try the new one. Raises ConfigError."""
    # systemd-cryptenroll keeps a binding that has the same policy, even if it is another TPM's.
    run("systemd-cryptenroll", "--wipe-slot=tpm2", device)
    with key_file(key) as path:
        tpm = ("--tpm2-device=auto", f"--tpm2-pcrs={pcrs}")
        run("systemd-cryptenroll", f"--unlock-key-file={path}", *tpm, device)
    run("cryptsetup", "open", "--test-passphrase", "--token-only", device)


def format_options(volume: Luks) -> list[str]:
    """Return the options of `cryptsetup luksFormat` that a config asks for."""
    named = {"label": volume.label, "uuid": volume.uuid}
    return [*(f"--{name}={value}" for name, value in named.items() if value), *volume.options]


def open_options(volume: Luks) -> list[str]:
    """Return the options of `cryptsetup open` that store a config's flags in the header."""
    return ["--persistent", *(["--allow-discards"] if volume.discard else []), *volume.open_options]

"""Gets an additional disk back with its recovery key, after its TPM or its key file is gone."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from services.config.commands import run, succeeds
from services.config.encryption import cryptsetup
from services.config.errors import ConfigError
from services.lib import files
from services.lib.disk import luks
from services.lib.errors import StrakeError
from services.lib.machine import mounts
from services.lib.systemd import systemctl
from services.lib.text import textfile

_CLEVIS_TOKEN = "clevis"
_KEY_DIRECTORY = "/etc/cryptsetup-keys.d"


@dataclass(frozen=True, slots=True)
class DataVolume:
    """A line of /etc/crypttab, on the machine under `root`. Its methods raise StrakeError."""

    name: str
    source: str
    key_file: str
    options: tuple[str, ...]
    root: Path = Path("/")

    @property
    def device(self) -> Path:
        """The encrypted device."""
        return Path(os.path.realpath(self._path(self.source)))

    @property
    def state(self) -> str:
        """`unlocked`, `locked`, or `missing` if the disk is not attached."""
        if self._path(f"/dev/mapper/{self.name}").exists():
            return "unlocked"
        return "locked" if self.device.exists() else "missing"

    @property
    def method(self) -> str:
        """What should unlock it at boot: `tpm`, `tang`, `key file` or `passphrase`."""
        if any(option.startswith("tpm2-device=") for option in self.options):
            return "tpm"
        if self.key_file:
            return "key file"
        if self._tokens(_CLEVIS_TOKEN):
            return "tang"
        return "tpm" if self._tokens(luks.TPM_TOKEN) else "passphrase"

    def unlocks_at_boot(self) -> bool | None:
        """Try the TPM or the key file. The result is None if that cannot be tried here."""
        test = ("cryptsetup", "open", "--test-passphrase")
        if not self.device.exists():
            return None
        match self.method:
            case "tpm":
                return succeeds(*test, "--token-only", self.device)
            case "key file" if not self.key_file.startswith("/dev/") and not self._is_custom:
                key = self._path(self.key_file)
                return key.is_file() and cryptsetup.accepts(self.device, key.read_bytes())
        return None

    def accepted_key(self, given: bytes) -> bytes:
        """Return the key in a text that was typed, pasted or saved by an editor."""
        if not self.device.exists():
            raise ConfigError(f"the disk of {self.name} is missing", f"attach {self.source}")
        if key := self._first_accepted(given, given.removesuffix(b"\n")):
            return key
        refusal = f"that key does not unlock {self.name} as it is, and cannot be read as text"
        text = textfile.decode(given, refusal, ConfigError).strip()
        if key := self._first_accepted(text.encode(), text.lower().encode()):
            return key
        raise ConfigError(
            f"that key does not unlock {self.name}" if given.strip() else "no key was given",
            "give the key that `strakectl disk format` printed, or the config's key_file; STATE's"
            " recovery key is another one",
        )

    def _first_accepted(self, *keys: bytes) -> bytes | None:
        distinct = dict.fromkeys(filter(None, keys))
        return next((key for key in distinct if cryptsetup.accepts(self.device, key)), None)

    def bind(self, key: bytes) -> None:
        """Make the next boot unlock it again. `key` has been accepted, and stays valid."""
        if self.method == "tpm":
            self._bind_to_tpm(key)
        elif not self.unlocks_at_boot():
            path = self._path(self.key_file)
            path.parent.mkdir(0o700, parents=True, exist_ok=True)
            if path.exists():  # It may be another volume's key, so it is enrolled and not replaced.
                cryptsetup.add_key(self.device, key, path.read_bytes())
            else:
                files.write(path, key, mode=0o600)
        if not self.unlocks_at_boot():
            raise ConfigError(f"the {self.method} still does not unlock {self.name}")

    def require_bindable(self) -> None:
        """Raise ConfigError if `bind` cannot work, before a key is asked for."""
        is_known = self.method == "tpm" or (self.method == "key file" and not self._is_custom)
        if not is_known or self.key_file.startswith("/dev/"):
            raise ConfigError(
                f"{self.name} is not unlocked by the TPM alone or by a plain key file",
                "for Tang, apply its config again; to unlock it until the next boot",
                command=f"sudo strakectl encryption open {self.name} --ask",
            )
        if self.method == "tpm" and not self._path(str(cryptsetup.TPM)).exists():
            hint = "to unlock it until the next boot"
            command = f"sudo strakectl encryption open {self.name}"
            raise ConfigError(cryptsetup.NO_TPM, hint, command=command)

    def open(self, key: bytes) -> list[str]:
        """Unlock it, and mount what is configured on it. Return those mount points."""
        if self.state != "unlocked":
            flags = ["--allow-discards"] if "discard" in self.options else []
            options = ("--key-file=-", "--disable-external-tokens", *flags)
            run("cryptsetup", "open", *options, self.device, self.name, stdin=key)
        unit = run("systemd-escape", "--template=systemd-cryptsetup@.service", "--", self.name)
        # Start the volume's unit, so that systemd knows that it is open. With Tang, that unit is
        # still waiting for the servers, and notices by itself.
        if self.method != "tang":
            systemctl.run("start", "--", unit.decode().strip(), check=False)
        mapping = self._path(f"/dev/mapper/{self.name}")
        run("udevadm", "wait", "--timeout=120", mapping)
        paths = [
            mount.target
            for mount in mounts.configured(self.root)
            if self._path(mount.source).resolve() == mapping.resolve()
        ]
        if paths:
            systemctl.run("start", "--", *paths)
        return paths

    def _bind_to_tpm(self, key: bytes) -> None:
        tokens = self._tokens(luks.TPM_TOKEN)
        if any(token.get("tpm2-pin") or token.get("tpm2_pubkey") for token in tokens):
            raise ConfigError(
                f"{self.name} has a TPM binding of your own, with a PIN or a signed policy",
                "repeat your enrolment after `systemd-cryptenroll --wipe-slot=tpm2`",
            )
        pcr_lists = (token.get("tpm2-pcrs") for token in tokens)
        earlier_pcrs: list[object] = next(
            (pcrs for pcrs in pcr_lists if isinstance(pcrs, list)), []
        )
        cryptsetup.bind_to_tpm(self.device, key, "+".join(map(str, earlier_pcrs)))

    @property
    def _is_custom(self) -> bool:
        """Whether its line asks for more than a LUKS volume with a whole file as the key.

        A key file with a colon, as in `FILE:DEVICE`, is on another device.
        """
        prefixes = ("keyfile-", "header=", "plain", "tcrypt", "bitlk")
        return ":" in self.key_file or any(option.startswith(prefixes) for option in self.options)

    def _tokens(self, kind: str) -> list[dict[str, object]]:
        try:
            return luks.tokens(self.device, kind)
        except StrakeError:  # It is missing, or not LUKS2.
            return []

    def _path(self, path: str) -> Path:
        return self.root / path.lstrip("/")


def listed(root: Path = Path("/")) -> list[DataVolume]:
    """Return the volumes in /etc/crypttab."""
    try:
        text = (root / mounts.CRYPTTAB[1:]).read_text(errors="surrogateescape")
    except FileNotFoundError:
        return []
    found = []
    for words in mounts.table(text):
        name, source, key, options, *_ = [*words, "", ""]  # the key and the options may be missing
        implied = f"{_KEY_DIRECTORY}/{name}.key"
        if key in ("", "-", "none"):
            key = implied if (root / implied[1:]).exists() else ""
        device = mounts.device_path(source)
        found.append(DataVolume(name, device, key, tuple(options.split(",")), root))
    return found


def find(name: str, root: Path = Path("/")) -> DataVolume:
    """Return a volume by its name or its device. Raises ConfigError."""
    for volume in listed(root):
        is_device = name.startswith("/") and (root / name[1:]).resolve() == volume.device
        if is_device or name.removeprefix("/dev/mapper/") == volume.name:
            return volume
    raise ConfigError(
        f"{mounts.CRYPTTAB} has no volume named {name}",
        "to list the volumes",
        command="sudo strakectl encryption status",
    )

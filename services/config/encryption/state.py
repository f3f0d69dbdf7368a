"""Requests the encryption of STATE, and manages the keys of an encrypted STATE.

STATE is in use when a config is read, and the TPM releases its key only before systemd starts. So
provisioning leaves a request and reboots, before it has stored anything of the config. preinit
carries out the request with /usr/lib/strake/crypt-state, and the config is then applied.

STATE is the partition at /state, and the ESP is the EFI system partition, which is not encrypted.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from services.config.commands import run
from services.config.desired import DesiredState, Luks
from services.config.encryption import cryptsetup
from services.config.errors import ConfigError
from services.config.esp import mounted_esp
from services.lib import files
from services.lib.disk import luks, pcr_policy
from services.lib.secureboot import pcr7
from services.lib.secureboot.esp import running_uki
from services.lib.text.sizes import mebibytes

CRYPT_STATE = "/usr/lib/strake/crypt-state"
_RECOVERED = "/run/strake/recovered"
_BOUND_SINCE = "/run/strake/recovered-and-bound"
_HEADROOM = 64 << 20
"""The space for the LUKS2 header and the metadata of the new file system."""


@dataclass(frozen=True, slots=True)
class State:
    """The STATE partition of the machine under `root`. Its methods raise StrakeError."""

    root: Path = Path("/")

    @property
    def partition(self) -> Path | None:
        """The partition, if it is encrypted."""
        return luks.state_partition(self._path(luks.ENCRYPTED_STATE))

    @property
    def was_recovered(self) -> bool:
        """Whether a key was typed at this boot, and the TPM has not been bound since."""
        return self._path(_RECOVERED).exists()

    @property
    def key_was_typed(self) -> bool:
        """Whether a key was typed at this boot."""
        return self.was_recovered or self._path(_BOUND_SINCE).exists()

    def prepare(self, desired: DesiredState, *, at_boot: bool) -> bool:
        """Check that the machine can encrypt what a config asks for. Return whether to reboot."""
        if not self._path(cryptsetup.TPM).exists():
            for volume in desired.volumes:
                if volume.tpm:
                    raise ConfigError(f"cannot encrypt {volume.device}: {cryptsetup.NO_TPM}")
        if desired.state_volume is None or self.partition:
            return False
        try:
            if not at_boot:
                raise ConfigError("only a config that is applied at boot can do that")
            self._request(desired.state_volume)
        except (ConfigError, OSError) as error:
            reason = error.message if isinstance(error, ConfigError) else error.strerror
            raise ConfigError(f"cannot encrypt STATE: {reason}") from error
        return True

    def configure(self, volume: Luks) -> None:
        """Add a config's key file to the encrypted STATE, and store its flags in the header."""
        device = self._device
        key = volume.key
        if key == b"":
            raise ConfigError("the key file is empty")
        if isinstance(key, bytes) and not cryptsetup.accepts(device, key):
            cryptsetup.add_key(device, self.recovery_key(), key)
        if volume.discard or volume.open_options:
            options = ("--key-file=-", "--disable-keyring", *cryptsetup.open_options(volume))
            run("cryptsetup", "refresh", *options, "state", stdin=self.recovery_key())

    def erase_applied_config(self, is_applied: Callable[[bytes], bool]) -> list[str]:
        """Erase the applied config from the ESP, which is not encrypted. Return the problems."""
        copy = self._path("/run/strake/boot/user-data")
        if not (self.partition and copy.exists() and is_applied(copy.read_bytes())):
            return []
        try:
            with mounted_esp(self.root) as esp:
                if (esp / "user-data").exists():
                    run("shred", "--iterations=0", "--zero", "--remove=unlink", esp / "user-data")
                    files.sync_directory(esp)
        except (ConfigError, OSError):
            return ["the config in /boot/user-data is not encrypted, and cannot be erased"]
        return []

    def recovery_key(self) -> bytes:
        """Return the stored recovery key."""
        try:
            return self._key_file.read_bytes().strip()
        except FileNotFoundError:
            raise ConfigError(
                f"{self._key_file} is missing", "write your copy of the recovery key to that file"
            ) from None

    def reveal_recovery_key(self) -> str:
        """Return the recovery key after checking it, and end the reminder to store it."""
        key = self.recovery_key()
        if not cryptsetup.accepts(self._device, key):
            raise ConfigError(
                f"the key in {self._key_file} no longer unlocks STATE",
                "write a key that does to that file, and then replace it",
                command="sudo strakectl encryption recovery-key --renew",
            )
        with suppress(OSError):  # STATE may be full
            self._key_file.with_suffix(".shown").touch()
        if not self.was_recovered:
            self._reminder.unlink(missing_ok=True)
        return key.decode()

    def renew_recovery_key(self) -> None:
        """Replace the recovery key. The stored key is valid at every point."""
        device = self._device
        old_slots = self._recovery_slots()
        with cryptsetup.key_file(self.recovery_key()) as path:
            new_key = run(
                "systemd-cryptenroll", f"--unlock-key-file={path}", "--recovery-key", device
            )
        try:
            files.write(self._key_file, new_key.strip(), mode=0o600)
        except OSError as error:
            # Take the new slot away again, unless its key has reached the file despite the error.
            added = [slot for slot in self._recovery_slots() if slot not in old_slots]
            is_stored = self.recovery_key() == new_key.strip()
            if is_stored or not added:
                raise
            run("systemd-cryptenroll", f"--wipe-slot={','.join(added)}", device)
            raise ConfigError(
                f"cannot store a new recovery key: {error.strerror}",
                "the old key is still the only one; free some space, and try again",
            ) from error
        if old_slots:
            run("systemd-cryptenroll", f"--wipe-slot={','.join(old_slots)}", device)

    def bind(self, other_keys: list[bytes]) -> None:
        """Bind STATE to this TPM and its present PCR 7, in place of all earlier bindings.

        Args:
            other_keys: policy keys (PEM) to trust in addition to that of the running release.
        """
        device = self._device
        self._require_measured_boot()
        if pcr7.is_transient(self.root):
            raise ConfigError(
                "MokManager has run in this boot, so the TPM will measure the next one differently",
                "reboot first; if that boot asks for the recovery key, bind STATE then",
            )
        with mounted_esp(self.root) as esp:
            keys = dict.fromkeys((self._policy_key(esp), *other_keys))
        self.reveal_recovery_key()  # This checks the key before the TPM's slots are wiped.
        # systemd-cryptenroll keeps a binding that has the same policy, even if it is another TPM's.
        run("systemd-cryptenroll", "--wipe-slot=tpm2", device)
        try:
            for key in keys:
                with cryptsetup.key_file(key) as path:
                    run(CRYPT_STATE, "bind", device, self._key_file, path)
        except ConfigError as error:
            hint = "until this command succeeds, the next boot may ask for the recovery key"
            raise ConfigError(f"cannot bind STATE to the TPM: {error.message}", hint) from error
        if self.was_recovered:
            self._path(_RECOVERED).rename(self._path(_BOUND_SINCE))
        self._reminder.unlink(missing_ok=True)

    def _recovery_slots(self) -> list[str]:
        tokens = luks.tokens(self._device, luks.RECOVERY_TOKEN)
        return [slot for token in tokens for slot in token["keyslots"]]

    def _request(self, volume: Luks) -> None:
        """Check that STATE can be encrypted, and leave the request in /state/encrypt.

        Its files are first copied to an encrypted file on the ESP, so they must fit there.
        """
        if self._path("/state/var.device").exists():
            raise ConfigError("the separate /var would stay unencrypted")
        # preinit leaves these files, with the reason, if there is no STATE or an attempt failed.
        for flag in ("volatile", "encryption-failed"):
            if (path := self._path(f"/run/strake/{flag}")).exists():
                raise ConfigError(" ".join(path.read_text(errors="replace").split()))
        self._require_measured_boot()
        with mounted_esp(self.root) as esp:
            key = self._policy_key(esp)
            esp_free_bytes = shutil.disk_usage(esp).free
        usage = shutil.disk_usage(self._path("/state"))
        limit = min(esp_free_bytes, usage.total) - _HEADROOM
        if usage.used > limit:
            raise ConfigError(
                f"it holds {mebibytes(usage.used)}, and at most {mebibytes(max(limit, 0))} can be "
                "moved; delete data, or erase it all with `strakectl reset`"
            )
        request = self._path("/state/encrypt")
        draft = self._path("/state/encrypt.new")
        draft.mkdir(exist_ok=True)
        options = "".join(f"{option}\n" for option in cryptsetup.format_options(volume))
        files.write(draft / "options", options.encode())
        files.write(draft / "policy-key.pem", key)
        shutil.rmtree(request, ignore_errors=True)
        draft.rename(request)
        files.sync_directory(request.parent)

    def _require_measured_boot(self) -> None:
        if not self._path(cryptsetup.TPM).exists():
            raise ConfigError(cryptsetup.NO_TPM)
        # The kernel image's EFI stub sets this variable once it has measured the image.
        if not any(self._path("/sys/firmware/efi/efivars").glob("StubPcrKernelImage-*")):
            raise ConfigError("the boot was not measured: it needs UEFI firmware with TPM support")

    def _policy_key(self, esp: Path) -> bytes:
        """Return the key that signed the TPM policy of the running release."""
        uki = running_uki(esp, self._path("/proc/cmdline").read_bytes())
        if uki and (key := pcr_policy.signing_key(uki)):
            return key
        raise ConfigError("this build has no signed TPM policy: use a release that was cut")

    @property
    def _device(self) -> Path:
        if self.partition is None:
            hint = "provision the machine with `boot_device: {luks: {tpm2: true}}`"
            raise ConfigError("STATE is not encrypted", hint)
        return self.partition

    @property
    def _key_file(self) -> Path:
        return self._path("/state/recovery-key")

    @property
    def _reminder(self) -> Path:
        return self._path("/run/motd.d/56-encryption")

    def _path(self, path: str | Path) -> Path:
        return self.root / str(path).lstrip("/")

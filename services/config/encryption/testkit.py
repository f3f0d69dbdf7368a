"""A mock of systemd-cryptenroll, which edits the tokens in a header file."""

from __future__ import annotations

import base64
import itertools
from pathlib import Path

from services.lib.disk import luks
from services.lib.secureboot import testkit


class PowerCutError(Exception):
    """The machine has lost its power."""


class Cryptenroll:
    """Stands for `commands.run`. A token remembers the value of PCR 7 that it was sealed to.

    Attributes:
        calls_left: the number of calls after which the power fails.
    """

    def __init__(self) -> None:
        self.pcr = "first value"
        self.calls_left = -1

    def unlocks(self, device: Path) -> bool:
        """Return whether the TPM would unlock a device now."""
        tokens = luks.tokens(device, luks.TPM_TOKEN)
        return any(
            7 not in t["tpm2-pcrs"] or t.get("pcr", "first value") == self.pcr for t in tokens
        )

    def __call__(self, _program: str, *arguments: str | Path) -> bytes:
        if not self.calls_left:
            raise PowerCutError
        self.calls_left -= 1
        device = Path(arguments[-1])
        options = dict(str(each).split("=", 1) for each in arguments[:-1])
        tokens = {each["keyslots"][0]: each for each in luks.tokens(device, luks.TPM_TOKEN)}
        if wiped := options.get("--wipe-slot"):
            tokens = {slot: each for slot, each in tokens.items() if slot not in wiped.split(",")}
        else:
            assert "--unlock-key-file" in options or self.unlocks(device)
            slot = next(str(number) for number in itertools.count() if str(number) not in tokens)
            pcrs = [int(each.split(":")[0]) for each in options["--tpm2-pcrs"].split("+") if each]
            tokens[slot] = {"type": luks.TPM_TOKEN, "keyslots": [slot], "tpm2-pcrs": pcrs}
            tokens[slot]["pcr"] = self.pcr
            if key := options.get("--tpm2-public-key"):
                encoded = base64.b64encode(Path(key).read_bytes()).decode()
                tokens[slot] |= {"tpm2_pubkey": encoded, "tpm2_pubkey_pcrs": [11]}
        testkit.write_tokens(device, tokens)
        return b""

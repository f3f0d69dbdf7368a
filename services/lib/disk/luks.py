"""Reads the tokens of a LUKS2 header, which say how its key slots are unlocked."""

from __future__ import annotations

import base64
import itertools
import json
import struct
from pathlib import Path
from typing import Any

from services.lib.disk import pcr_policy
from services.lib.errors import StrakeError

ENCRYPTED_STATE = Path("/run/strake/encrypted")
"""Exists if STATE is encrypted, and holds the path of its partition."""

TPM_TOKEN = "systemd-tpm2"
RECOVERY_TOKEN = "systemd-recovery"

_HEADER = struct.Struct(">6sHQ")
"""The magic, the version, and the size of the binary header plus the JSON area that follows it."""
_BINARY_HEADER_BYTES = 4096
_MAX_HEADER_BYTES = 4 << 20


def state_partition(flag: Path = ENCRYPTED_STATE) -> Path | None:
    """Return the partition of this machine's STATE if it is encrypted."""
    try:
        return Path(flag.read_text().strip())
    except FileNotFoundError:
        return None


def tokens(device: Path, kind: str) -> list[dict[str, Any]]:
    """Return the tokens of a type that are assigned to a key slot. Raises StrakeError."""
    found = _metadata(device)["tokens"].values()
    return [token for token in found if token["type"] == kind and token["keyslots"]]


def free_slot(device: Path) -> int:
    """Return the lowest unused key slot. Raises StrakeError."""
    used = _metadata(device)["keyslots"]
    return next(number for number in itertools.count() if str(number) not in used)


def _metadata(device: Path) -> dict[str, Any]:
    try:
        with device.open("rb") as file:
            magic, version, size = _HEADER.unpack_from(file.read(_BINARY_HEADER_BYTES))
            is_luks2 = (magic, version) == (b"LUKS\xba\xbe", 2)
            if not is_luks2 or not _BINARY_HEADER_BYTES < size <= _MAX_HEADER_BYTES:
                raise ValueError("there is none")
            return dict(json.loads(file.read(size - _BINARY_HEADER_BYTES).partition(b"\0")[0]))
    except (OSError, ValueError, struct.error) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise StrakeError(f"cannot read the LUKS2 header of {device}: {reason}") from error


def policy_keys(device: Path) -> list[str | None]:
    """Return the fingerprint of each TPM token's policy key, or None for a token without one."""
    keys = (token.get("tpm2_pubkey") for token in tokens(device, TPM_TOKEN))
    return [pcr_policy.fingerprint(base64.b64decode(key)) if key else None for key in keys]

"""One-time login tokens.

Each token is a file in a directory that only root can access. The file is named after the token's
SHA-256 digest, so the directory reveals no token. It is in /run, so a reboot revokes all tokens.
"""

from __future__ import annotations

import hashlib
import json
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from services.lib import files

LIFETIME_S = 300


def _uptime() -> float:
    """Return a time that setting the clock does not change, and that includes suspension."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


@dataclass(frozen=True, slots=True)
class Tokens:
    """The tokens that this machine has issued."""

    directory: Path = Path("/run/strake/console-tokens")
    clock: Callable[[], float] = _uptime

    def issue(self, user: str) -> str:
        """Return a new token for a user, and delete expired ones. Raises OSError."""
        self.directory.parent.mkdir(exist_ok=True)
        self.directory.mkdir(mode=0o700, exist_ok=True)
        for path in self.directory.glob("[!.]*"):  # A hidden file is still being written.
            if self._holder(path) is None:
                path.unlink(missing_ok=True)
        token = secrets.token_hex(24)
        record = {"user": user, "expires": self.clock() + LIFETIME_S}
        files.write(self._path(token.encode()), json.dumps(record).encode(), mode=0o600)
        return token

    def redeem(self, user: str, token: bytes) -> bool:
        """Use up a token, and return whether it was valid for the user.

        Of several logins with one token, only the one that deletes the file succeeds.
        """
        path = self._path(token)
        holder = self._holder(path)
        try:
            path.unlink()
        except OSError:
            return False
        return holder == user

    def _path(self, token: bytes) -> Path:
        return self.directory / hashlib.sha256(token).hexdigest()

    def _holder(self, path: Path) -> str | None:
        """Return the user of a token's file, or None if it is missing, damaged or expired."""
        try:
            record = json.loads(path.read_bytes())
            return str(record["user"]) if self.clock() < record["expires"] else None
        except (OSError, ValueError, KeyError, TypeError):
            return None

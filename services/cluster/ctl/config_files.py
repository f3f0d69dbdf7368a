"""Local config files, for the `config` commands. The server decodes and validates them."""

from __future__ import annotations

import gzip
import io
import sys
import zlib

from services.cluster.group_config.model import MAX_CONFIG_BYTES, too_large
from services.fleet.client.errors import FleetError
from services.lib.text import textfile

_GZIP = b"\x1f\x8b"
_MAX_TEXT_BYTES = 64 << 20


def label(name: str) -> str:
    """Return what messages call a file."""
    return "standard input" if name == "-" else name


def read(name: str) -> bytes:
    """Read a file, or standard input for `-`. Raises FleetError."""
    try:
        if name == "-":
            data = sys.stdin.buffer.read(MAX_CONFIG_BYTES + 1)
        else:
            with open(name, "rb") as file:
                data = file.read(MAX_CONFIG_BYTES + 1)
    except OSError as error:
        raise FleetError(f"{label(name)}: cannot be read: {error.strerror}") from error
    if len(data) > MAX_CONFIG_BYTES:
        message, hint = too_large(count=1)
        raise FleetError(f"{label(name)}: {message}", hint)
    return data


def to_text(data: bytes) -> str:
    """Return a config for display, whatever its compression and line endings. Raises FleetError."""
    if data.startswith(_GZIP):
        try:
            data = gzip.GzipFile(fileobj=io.BytesIO(data)).read(_MAX_TEXT_BYTES)
        except (OSError, EOFError, zlib.error) as error:
            raise FleetError(f"the config cannot be decompressed: {error}") from error
    return textfile.decode(data, "the config", FleetError)

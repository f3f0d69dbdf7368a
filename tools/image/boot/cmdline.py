"""The kernel command line, rendered from the argument templates in `cmdline.toml`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from services.lib.disk.verity import BLOCK
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.text import toml
from tools.image.errors import DataError

MAX_BYTES = 2047
"""The limit of x86 and arm64 kernels: COMMAND_LINE_SIZE minus the terminating NUL."""

_SECTORS_PER_BLOCK = BLOCK // 512
_ARCHITECTURE = toml.StringFormat("|".join(architectures.NAMES), " or ".join(architectures.NAMES))
_UNFILLED = re.compile(r"[{}]")


def parse(
    text: str, name: str, architecture: Architecture = architectures.DEFAULT
) -> tuple[str, ...]:
    """Return an architecture's argument templates. `name` identifies the file in error messages.

    Raises:
        DataError: the TOML is invalid, or an entry lacks `text` or `reason`.
    """
    with toml.parse(text, name, DataError) as top:
        rows = [
            (row.fields("text", "reason"), row.string("architecture", _ARCHITECTURE, ""))
            for row in top.table_array("argument", "text", required=True)
        ]
    return tuple(row["text"] for row, only in rows if only in ("", architecture.name))


def fill(
    arguments: tuple[str, ...], slot: Mapping[str, object], version: str, hostname: str
) -> str:
    """Return the kernel command line for a root slot. `slot` is the content of slot.json.

    Raises:
        DataError: a placeholder is unknown or malformed, or the result is too long or contains a
            newline.
    """
    blocks = slot["data_blocks"]
    assert isinstance(blocks, int)
    values = {
        "partition": f"PARTUUID={slot['partition_uuid']}",
        "sectors": str(blocks * _SECTORS_PER_BLOCK),
        "block": str(BLOCK),
        "blocks": str(blocks),
        "hash_start": str(slot["hash_start"]),
        "root_hash": str(slot["root_hash"]),
        "salt": str(slot["salt"]),
        "version": version,
        "hostname": hostname,
    }
    try:
        line = " ".join(argument.format_map(values) for argument in arguments)
    except (KeyError, ValueError, IndexError) as error:
        raise DataError(f"kernel arguments: invalid placeholder: {error}") from error
    if len(line.encode()) > MAX_BYTES or _UNFILLED.search(line) or "\n" in line:
        raise DataError(
            f"kernel arguments: expected one line of at most {MAX_BYTES} bytes and no braces,"
            f" got {len(line)} bytes"
        )
    return line

"""Decides whether ignoring an unknown key would destroy data or write the wrong content.

Ignition only warns about an unknown key, and so does this parser if what remains of the entry is
harmless. Otherwise the config is rejected before anything is written.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

_CONTENT_KEYS = frozenset({"append", "contents", "data", "inline", "local", "remote", "source"})
_SOURCES = frozenset({"inline", "local", "source"})
_INTEGRITY_KEYS = frozenset({"compression", "hash", "verification"})
_DISK_KINDS = frozenset({"Create", "Disk", "Filesystem", "Mount", "Partition"})
_ENCRYPTION_KINDS = frozenset({"BootDevice", "BootLuks", "Clevis", "Luks", "Pin", "Tang"})
_ERASING_KEYS = frozenset({"force", "resize", "wipefilesystem", "wipepartitionentry", "wipetable"})


def danger(
    kind: str, key: str, intended: str, entry: Mapping[str, Any], version: tuple[int, int]
) -> str:
    """Return why `key` cannot be ignored in an object of the type `kind`, or "".

    `intended` is the known key that it resembles, of any spec version, or "". `entry` has the
    object's valid keys, in Ignition's or in Butane's spelling.
    """
    meaning = _plain(intended or key)
    if kind in ("Reference", "Resource") and not _SOURCES & entry.keys():
        return "source is required: without it, there is no content"
    if kind == "File" and meaning in _CONTENT_KEYS and not entry.keys() & {"append", "contents"}:
        result = "the file would be empty"
    elif kind == "File" and version < (3, 0) and meaning in ("append", "overwrite"):
        result = "an existing file would be replaced"
    elif kind == "File" and meaning == "contents":
        result = "the file would lack its content"
    elif kind == "Verification" or (
        kind in ("Reference", "Resource") and meaning in _INTEGRITY_KEYS
    ):
        result = "the content would not be decompressed or verified as intended"
    elif meaning in ("bootdevice", "luks") or kind in _ENCRYPTION_KINDS:
        result = "data would not be encrypted as the config intends"
    elif meaning == "shouldexist" and kind in ("Group", "Partition", "User"):
        result = f"a {kind.lower()} that is to be deleted would be created"
    elif (kind == "Partition" and intended) or (kind in _DISK_KINDS and _erases(entry)):
        if meaning in _ERASING_KEYS:  # Ignoring a permission to erase destroys nothing.
            return ""
        result = "a disk would be changed in a way that the config does not intend"
    else:
        return ""
    return f"{key} cannot be ignored: {result}"


def _plain(key: str) -> str:
    return key.replace("_", "").lower()


def _erases(entry: Mapping[str, Any]) -> bool:
    return any(value is True and _plain(key) in _ERASING_KEYS for key, value in entry.items())

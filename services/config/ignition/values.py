"""Validators for single values. Each `*_problem` function returns an error message or ""."""

from __future__ import annotations

import posixpath
import re

from services.config.validators import is_plausible_mode, path_length_problem
from services.lib.systemd import unit_file

MAX_MODE = 0o7777
_MAX_TIMEOUT_S = 1 << 31

_GUID = re.compile(r"(?:[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12})?")
_UNITS = frozenset(
    "service socket device mount automount swap target path timer snapshot slice scope".split()
)
_NETWORK = frozenset({"link", "netdev", "network"})
_INSTANCE = re.compile(r"([^@]++)@(.+)\.(\w++)")
MAX_LABELS = {"btrfs": 256, "ext4": 16, "swap": 15, "vfat": 11, "xfs": 12}
"""The maximum label length of each filesystem type."""


def path_problem(path: str) -> str:
    """Check that a path is absolute and has no `..`, `//` or trailing slash."""
    if not path:
        return "path not specified"
    if not path.startswith("/"):
        return "path not absolute"
    if problem := path_length_problem(path):
        return problem
    clean = normalize(path)
    return "" if path == clean else f"path is not fully simplified: {path} is {clean}"


def normalize(path: str) -> str:
    """Return the normalized absolute path."""
    return posixpath.normpath("/" + path.lstrip("/"))


def mode_problem(mode: int) -> str:
    """Check that a file mode is in range."""
    return "" if 0 <= mode <= MAX_MODE else "illegal file mode"


def decimal_mode(mode: int) -> int | None:
    """Return the intended mode if octal digits were written as decimal (644 for 0644), or None."""
    digits = str(mode)
    if len(digits) not in (3, 4) or set(digits) & {"8", "9"}:
        return None
    intended = int(digits, 8)
    return intended if is_plausible_mode(intended) and not is_plausible_mode(mode) else None


def timeout_problem(seconds: int) -> str:
    """Check a timeout."""
    return "" if 0 <= seconds < _MAX_TIMEOUT_S else "invalid timeout: want seconds, or 0 for none"


def label_problem(label: str) -> str:
    """Check a partition label. Ignition rejects colons, because sgdisk uses them as separators."""
    if len(label.encode("utf-16-le")) > 72:
        return "partition labels may not exceed 36 characters"
    return "partition label will be truncated to text before the colon" if ":" in label else ""


def guid_problem(guid: str) -> str:
    """Check a partition GUID or type GUID. An empty GUID selects the default."""
    form = "01234567-89AB-CDEF-EDCB-A98765432101"
    return "" if _GUID.fullmatch(guid) else f'doesn\'t match the form "{form}"'


def unit_name_problem(name: str) -> str:
    """Check the name of a systemd unit."""
    return _name_problem(name, _UNITS, "invalid systemd unit extension")


def network_name_problem(name: str) -> str:
    """Check the name of a systemd-networkd file."""
    return _name_problem(name, _NETWORK, "invalid networkd unit extension")


def dropin_name_problem(name: str) -> str:
    """Check the name of a systemd drop-in."""
    return _name_problem(name, frozenset({"conf"}), "invalid systemd drop-in extension")


def network_dropin_problem(name: str) -> str:
    """Check the name of a systemd-networkd drop-in."""
    return _name_problem(name, frozenset({"conf"}), "invalid networkd drop-in extension")


def _name_problem(name: str, extensions: frozenset[str], problem: str) -> str:
    if "/" in name:
        return f'invalid name "{name}": it is a file name, not a path'
    if name.rpartition(".")[2] in extensions and "." in name:
        return ""
    allowed = ", ".join(sorted(f".{extension}" for extension in extensions))
    return f'{problem} of "{name}": want {allowed}'


def template_of(name: str) -> tuple[str, str]:
    """Split a unit name into template and instance: `a@b.service` gives (`a@.service`, `b`).

    Return ("", "") if the unit is not an instance.
    """
    match = _INSTANCE.fullmatch(name)
    return (f"{match[1]}@.{match[3]}", match[2]) if match else ("", "")


def unit_problem(text: str) -> str:
    """Check the syntax of a unit file."""
    for entry in unit_file.entries(text):
        where = f"invalid unit content: line {entry.line_number}"
        if entry.kind is unit_file.Kind.BAD_SECTION:
            what = "garbage after section name" if "]" in entry.line else "no end of section"
            return f"{where}: found {what}: {entry.line}"
        if entry.kind is unit_file.Kind.BAD_ASSIGNMENT and entry.section:
            return f"{where}: want NAME=VALUE, found {entry.line[:40]!r}"
    return ""

"""The version of the release that a machine is running."""

from __future__ import annotations

from pathlib import Path

_ARGUMENT = "strake.version="
_PLACES = (("proc/cmdline", _ARGUMENT), ("usr/lib/os-release", "VERSION_ID="))


def running(root: Path = Path("/")) -> str:
    """Return the version on the kernel command line or, in a container, in os-release, or ""."""
    for path, key in _PLACES:
        try:
            text = (root / path).read_text("utf-8", "replace")
        except OSError:
            continue
        if version := _last_value(text, key):
            return version
    return ""


def booted_version(command_line: str) -> str:
    """Return the version on a kernel command line, which the signed UKI sets, or ""."""
    return _last_value(command_line, _ARGUMENT)


def _last_value(text: str, key: str) -> str:
    words = [word for word in text.split() if word.startswith(key)]
    return words[-1].removeprefix(key).strip("\"'") if words else ""

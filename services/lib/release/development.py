"""Detect whether `./strake push` has modified a machine, so that it no longer runs a release.

There are two kinds of modification. A *development image* is recognized by an argument on its own
kernel command line. *Pushed files* are a system extension in /run, which is recognized by its own
release file. No separate flag is stored, so a machine cannot look modified after the image or the
files are gone.
"""

from __future__ import annotations

from pathlib import Path

ARGUMENT = "strake.development=1"
EXTENSION = "PUSHED"
"""The name of the extension with the pushed files.

systemd stacks extensions in the order of their names. This name sorts first, so the files of other
extensions take precedence over pushed files, as they do over those of the image.
"""
RELEASE_FILE = f"usr/lib/extension-release.d/extension-release.{EXTENSION}"

IMAGE = "image"
FILES = "files"


def is_image(command_line: str) -> bool:
    """Return whether a kernel command line boots a development image."""
    return ARGUMENT in command_line.split()


def modification(root: Path = Path("/")) -> str:
    """Return `IMAGE`, or `FILES` for pushed files over a release, or "" if there is neither."""
    try:
        if is_image((root / "proc/cmdline").read_text(errors="replace")):
            return IMAGE
    except OSError:
        pass  # A root without /proc is not a running system, so it runs no development image.
    return FILES if (root / RELEASE_FILE).exists() else ""


def describe(kind: str) -> tuple[str, str]:
    """Return a message and a hint for a result of `modification`."""
    if kind == IMAGE:
        return (
            "this machine is modified, and runs a development image",
            "to return to the channel: sudo strakectl update && sudo systemctl reboot",
        )
    return (
        "this machine is modified by pushed files",
        "to remove them: sudo systemctl reboot",
    )

"""The two marks that `./strake push` leaves on a machine, which then runs no release.

A *development image* says so on its kernel command line. *Pushed files* are a system extension in
/run. Neither mark is stored apart from what it marks, so neither can outlast it.
"""

from __future__ import annotations

from pathlib import Path

ARGUMENT = "strake.development=1"
EXTENSION = "PUSHED"
"""systemd stacks extensions by name. This one sorts first, so the others still cover it."""
RELEASE_FILE = f"usr/lib/extension-release.d/extension-release.{EXTENSION}"

IMAGE, FILES = "image", "files"


def is_image(command_line: str) -> bool:
    """Return whether a kernel command line boots a development image."""
    return ARGUMENT in command_line.split()


def modification(root: Path = Path("/")) -> str:
    """Return `IMAGE`, or `FILES` for pushed files over a release, or "" if there is neither."""
    try:
        if is_image((root / "proc/cmdline").read_text(errors="replace")):
            return IMAGE
    except OSError:
        pass  # A system without /proc has booted no image.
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

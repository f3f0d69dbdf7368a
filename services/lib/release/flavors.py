"""The flavors of a release: builds of one version with different kernels.

The code, files, protocols and JSON use a flavor's *stored name*, which no release may change.
People read and write its *label*. The two differ for one flavor: `lean` is stored as `default`.
"""

from __future__ import annotations

from pathlib import Path

LEAN = "default"
"""Only for virtual machines. Its kernel is built from source, and has no modules."""
METAL = "metal"
"""For any machine. It has Debian's kernel, firmware and tools for storage."""
ALL = (LEAN, METAL)
LABELS = (METAL, "lean")

_ARGUMENT = "strake.flavor="


def label(flavor: str) -> str:
    """Return the name for people of a flavor. Any other name is returned as it is."""
    return "lean" if flavor == LEAN else flavor


def stored(name: str) -> str:
    """Return the stored name of a flavor that a person has named by either of its names."""
    return LEAN if name == "lean" else name


def of_command_line(command_line: str) -> str:
    """Return the flavor that a kernel command line boots."""
    words = [word for word in command_line.split() if word.startswith(_ARGUMENT)]
    return words[0].removeprefix(_ARGUMENT) if words else LEAN


def running(root: Path = Path("/")) -> str:
    """Return the flavor of this machine. Any other system counts as the lean flavor."""
    try:
        return of_command_line((root / "proc/cmdline").read_text(errors="replace"))
    except OSError:
        return LEAN


def qualified(name: str, flavor: str) -> str:
    """Return a flavor's name for a kind of artifact or a build target, such as `metal-slot`."""
    return name if flavor == LEAN else f"{flavor}-{name}"


def suffixed(text: str, flavor: str) -> str:
    """Return a part of a flavor's file name, such as `324.0.0-metal` for a version."""
    return text if flavor == LEAN else f"{text}-{flavor}"

"""The host that gear runs on: its directories, its systemd and its podman.

`paths` says where things are, and `files` lists what gear needs besides its own code. `systemd`,
`local_images`, `network` and `conntrack` drive and observe the host.
"""

from __future__ import annotations

import sys

_IMAGE_PYTHON_PATH = "/usr/lib/strake/python/"


def is_image() -> bool:
    """Return whether this is the OS image's own gear, as opposed to an installed package."""
    return __file__.startswith(_IMAGE_PYTHON_PATH)


def gear_command() -> list[str]:
    """Return the words that run this gear from a unit or from sshd."""
    if is_image():
        return ["/usr/bin/gear"]
    return [sys.executable, "-P", "-m", "services.containers.cli"]

"""A new installation, as seen from the machine that runs the installer."""

from __future__ import annotations

from dataclasses import dataclass

from services.config.desired import BOOT_DISK
from services.config.machine import Node, Volume
from services.config.predict.simulation import LowerLayer

_OWN = ("/run/strake/", "/state/")
"""The boot records and the state of the installer's machine, which a new installation lacks."""


@dataclass(frozen=True, slots=True)
class NewInstallation:
    """A machine with the release and the additional disks of `installer`, but a new system disk."""

    installer: LowerLayer

    def node(self, path: str) -> Node | None:
        """Return the node at `path`, or None if it does not exist."""
        return None if path.startswith(_OWN) else self.installer.node(path)

    def content(self, path: str) -> bytes:
        """Return the content of a file."""
        return self.installer.content(path)

    def readlink(self, path: str) -> str:
        """Return the target of a symlink."""
        return self.installer.readlink(path)

    def listdir(self, directory: str) -> list[str]:
        """List a directory."""
        return self.installer.listdir(directory)

    def volume(self, device: str) -> Volume | None:
        """Probe a block device. Nothing is known yet about the system disk."""
        found = Volume() if device == BOOT_DISK else self.installer.volume(device)
        return Volume() if found and found.system else found

"""The CPU architectures that a release can have, under the names that each outside system uses."""

from __future__ import annotations

import os
from typing import NamedTuple


class Architecture(NamedTuple):
    """The names of one architecture.

    Attributes:
        name: our name, in settings, flags, file names and metadata. It is also systemd's.
        debian: the name in Debian's packages.
        kernel: what `uname -m` prints. QEMU, RPM, OSTree and Zincati use it too.
        uefi: the end of the names of UEFI programs, as in `systemd-bootx64.efi`.
        oci: the name in container images, which is Go's.
        omaha: the name in the Omaha protocol.
        ec2: the name in EC2's API.
    """

    name: str
    debian: str
    kernel: str
    uefi: str
    oci: str
    omaha: str
    ec2: str

    def __str__(self) -> str:
        return self.name

    @property
    def systemd(self) -> str:
        """The name in `ConditionArchitecture=` and in an extension's `ARCHITECTURE=`."""
        return self.name

    @property
    def triplet(self) -> str:
        """The GNU triplet, which names the directory of libraries in /usr/lib."""
        return f"{self.kernel}-linux-gnu"

    @property
    def boot_file(self) -> str:
        """The program on the ESP that firmware starts if it has no boot entry."""
        return f"EFI/BOOT/BOOT{self.uefi.upper()}.EFI"


X86_64 = Architecture("x86-64", "amd64", "x86_64", "x64", "amd64", "x64", "x86_64")
ARM64 = Architecture("arm64", "arm64", "aarch64", "aa64", "arm64", "arm64", "arm64")
DEFAULT = X86_64
"""The architecture that every release has. Whatever names no architecture is for this one."""
ALL = (X86_64, ARM64)
NAMES = tuple(each.name for each in ALL)


def find(name: str) -> Architecture | None:
    """Return the architecture that any outside system calls `name`, or None."""
    return next((each for each in ALL if name.lower() in each), None)


def named(name: str) -> Architecture:
    """Like `find`, but an architecture that no release can have gets `name` for all its names."""
    return find(name) or Architecture(*[name] * len(Architecture._fields))


def running() -> Architecture:
    """Return the architecture of this machine."""
    return named(os.uname().machine)

"""Mounts the EFI system partition (ESP) during provisioning.

With a `root` other than /, as in tests, the directory `boot` under it stands for the ESP.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.config.commands import run
from services.config.machine import DEVICE_TIMEOUT_S

_DEVICE = "/dev/disk/system/ESP"
_MOUNT_POINT = Path("/run/strake/esp")


def has_esp(root: Path) -> bool:
    """Return whether the machine has booted from a disk, unlike a live system or a container."""
    if root != Path("/"):
        return (root / "boot").is_dir()
    # Only a kernel that boots from a disk gets a dm-verity table for its root in this argument.
    return "dm-mod.create=" in Path("/proc/cmdline").read_text()


@contextmanager
def mounted_esp(root: Path) -> Iterator[Path]:
    """Mount the ESP. /boot is of no use, because it waits for the end of provisioning."""
    if root != Path("/"):
        yield root / "boot"
        return
    run("udevadm", "wait", f"--timeout={DEVICE_TIMEOUT_S}", _DEVICE)
    run("mount", "--mkdir", "--types=vfat", "--options=umask=0077", _DEVICE, _MOUNT_POINT)
    try:
        yield _MOUNT_POINT
    finally:
        run("umount", _MOUNT_POINT)

"""What is built on a disk is stopped from the top down, and only once."""

import os
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path("os/rootfs/overlay/usr/lib/strake/release-disk")


def release(directory, devices, mounts=""):
    """Return the exit status, and the devices that were stopped."""
    stopped = directory / "stopped"
    stopped.touch()
    programs = {
        "udevadm": ":",
        "lsblk": f"[ $2 = KNAME ] && printf '%s\\n' {devices} || echo {mounts}",
        "mdadm": f"echo $3 >>{stopped}",
        "dmsetup": f"echo $3 >>{stopped}",
    }
    for name, script in programs.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    environment = {"PATH": f"{directory}:{os.environ['PATH']}"}
    done = subprocess.run(["sh", SCRIPT, "/dev/sda", "/dev/sdb"], env=environment, check=False)
    return done.returncode, stopped.read_text().replace("/dev/", "").split()


@pytest.mark.parametrize(
    ("devices", "expected"),
    [
        ("sda sda1 md0 sda2 md1 dm-0 sdb sdb1 md0 sdb2 md1 dm-0", ["dm-0", "md1", "md0"]),
        ("sda md0 md0p1 dm-0 sdb md0 md0p1 dm-0", ["dm-0", "md0"]),
        ("sda sda1 dm-0 dm-2 sdb sdb1 dm-1 dm-2", ["dm-2", "dm-1", "dm-0"]),
    ],
)
def test_devices_that_span_both_disks_are_stopped_once(tmp_path, devices, expected):
    assert release(tmp_path, devices) == (0, expected)


def test_nothing_is_stopped_while_a_file_system_is_mounted(tmp_path):
    assert release(tmp_path, "sda md0 sdb md0", mounts="/mnt") == (1, [])

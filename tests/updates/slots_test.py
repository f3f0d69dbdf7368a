"""A/B boot counting: a new release is either marked good or rolled back."""

import base64
from pathlib import Path

from tests.harness.disks import LINUX, RawDisk
from tests.harness.releases.derived import BootableRelease
from tests.plugins.machines import LOGIN_TIMEOUT_S, Boot, log_in, root, wait_for_boot
from tools.vm import Credential, VirtualMachine

# Use long file names, because FAT returns 8.3 names in uppercase.
OLD = "strake_0.0.1.efi"
NEW = "strake_9999.0.0"
TRIES = 2
"""Enough boot attempts to observe the counting. Each attempt costs a boot."""
HEALTHY = "this release is healthy"


def install_new_release(
    disk: RawDisk, release: BootableRelease, work: Path, tries: int = 1
) -> BootableRelease:
    """Install a newer release in the inactive slot with `tries` boot attempts, and return it.

    The old release is marked good.
    """
    (entry,) = disk.entries()
    disk.rename(entry, OLD)
    other = release.derive(work)
    disk.install("ROOT-B", other, f"{NEW}+{tries}.efi")
    return other


def is_running(machine: VirtualMachine, release: BootableRelease) -> bool:
    return str(release.partition) in root(machine, "cat /proc/cmdline")


def entries(machine: VirtualMachine) -> list[str]:
    return sorted(root(machine, "ls /boot/EFI/Linux").split())


def test_good_release_is_kept_and_later_corruption_panics(
    boot: Boot, scratch: RawDisk, release: BootableRelease, tmp_path: Path
) -> None:
    """The block is intact at boot. dm-verity detects the corruption when it is read again."""
    other = install_new_release(scratch, release, tmp_path)
    with boot("good-release", scratch) as machine:
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        assert is_running(machine, other)
        assert entries(machine) == [OLD, f"{NEW}.efi"]
        mark = machine.console.mark()
        part = "/dev/disk/by-partlabel/ROOT-B"
        damage = f"printf x | dd of={part} bs=1 seek=1200 conv=notrunc,fsync status=none"
        reread = "dd if=/dev/dm-0 of=/dev/null bs=4096 count=1 iflag=direct"
        # Delay by a second so that SSH can return before the kernel panics.
        root(machine, f"systemd-run --quiet --on-active=1 sh -c '{damage}; {reread}'")
        machine.console.wait_for("panic", LOGIN_TIMEOUT_S, since=mark)


def test_corrupt_release_is_rolled_back(
    boot: Boot, scratch: RawDisk, release: BootableRelease, tmp_path: Path
) -> None:
    install_new_release(scratch, release, tmp_path, TRIES)
    scratch.flip("ROOT-B", 1024 + 100)
    with boot("flipped-bit", scratch) as machine:
        log_in(machine, fatal=())
        assert wait_for_boot(machine) == "running"
        assert is_running(machine, release)
        assert entries(machine) == [OLD, f"{NEW}+0-{TRIES}.efi"]
        assert machine.console.text.count("panic") >= TRIES


def test_release_with_missing_slot_is_rolled_back(
    boot: Boot, scratch: RawDisk, release: BootableRelease, tmp_path: Path
) -> None:
    """The kernel waits for the missing partition until its software watchdog resets it."""
    (entry,) = scratch.entries()
    scratch.rename(entry, OLD)
    other = release.derive(tmp_path)
    scratch.mtools("mcopy", "-o", "-", f"{LINUX}/{NEW}+1.efi", stdin=other.uki)
    with boot("slot-gone", scratch) as machine:
        machine.monitor.wait_event("RESET", LOGIN_TIMEOUT_S)
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        assert is_running(machine, release)
        assert entries(machine) == [OLD, f"{NEW}+0-1.efi"]


def test_release_with_truncated_uki_is_rolled_back(
    boot: Boot, scratch: RawDisk, release: BootableRelease, tmp_path: Path
) -> None:
    """The boot loader cannot load the UKI and exits to the UEFI shell, which reboots."""
    other = install_new_release(scratch, release, tmp_path)
    half = other.uki[: len(other.uki) // 2]
    scratch.mtools("mcopy", "-o", "-", f"{LINUX}/{NEW}+1.efi", stdin=half)
    with boot("torn-kernel", scratch) as machine:
        log_in(machine, fatal=())
        assert wait_for_boot(machine) == "running"
        assert is_running(machine, release)
        assert entries(machine) == [OLD, f"{NEW}+0-1.efi"]


def test_missing_boot_loader_is_reported(boot: Boot, scratch: RawDisk) -> None:
    """The UEFI shell must not reboot here, because that would loop forever."""
    scratch.mtools("mdel", "::EFI/BOOT/BOOTX64.EFI")
    with boot("no-loader", scratch) as machine:
        machine.console.wait_for("There is no boot loader on the disk", LOGIN_TIMEOUT_S)
        machine.console.wait_for("^Shell>", LOGIN_TIMEOUT_S)


def test_unhealthy_release_is_rolled_back(
    boot: Boot, scratch: RawDisk, release: BootableRelease, tmp_path: Path
) -> None:
    other = install_new_release(scratch, release, tmp_path)
    script = (
        f"#!/bin/sh\n! grep -q {other.partition} /proc/cmdline && echo {HEALTHY} >/dev/console\n"
    )
    encoded = base64.b64encode(script.encode()).decode()
    line = f"f~ /etc/strake/health.d/50-not-this-one 0755 root root - {encoded}\n"
    with boot(
        "unhealthy", scratch, credentials=(Credential("tmpfiles.extra", line.encode()),)
    ) as machine:
        # The machine reboots by itself. The unhealthy release may show a login prompt first.
        log_in(machine, sign=HEALTHY)
        assert wait_for_boot(machine) == "running"
        assert is_running(machine, release)
        assert entries(machine) == [OLD, f"{NEW}+0-1.efi"]

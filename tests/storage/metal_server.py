"""An emulated server for the metal flavor: its devices, its storage config, and checks of both.

The metal flavor is the image for physical machines, with Debian's kernel and drivers. The tests
give a virtual machine `devices` and the Butane config `CONFIG`, and then call the checks.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from tests.harness.scenario.shell import expect_output
from tools.vm import VirtualMachine

NIC = "igb"
MIRRORS = ("mirror-a", "mirror-b")
LARGE_SECTORS = (
    *("-global", "nvme.logical_block_size=4096"),
    *("-global", "nvme.physical_block_size=4096"),
)
_DISK_BYTES = 512 << 20
_SYSTEM_DISK_BYTES = 5 << 30

CONFIG = """\
variant: fcos
version: 1.5.0
storage:
  disks:
    - device: /dev/disk/by-id/virtio-mirror-a
      wipe_table: true
      partitions: [{label: mirror-a}]
    - device: /dev/disk/by-id/virtio-mirror-b
      wipe_table: true
      partitions: [{label: mirror-b}]
  raid:
    - name: data
      level: raid1
      options: [--assume-clean]
      devices: [/dev/disk/by-partlabel/mirror-a, /dev/disk/by-partlabel/mirror-b]
  filesystems:
    - {device: /dev/md/data, format: xfs, path: /var/data, with_mount_unit: true}
    - device: /dev/disk/by-id/wwn-0x5000c50000000001
      format: btrfs
      path: /var/archive
      with_mount_unit: true
  files:
    - {path: /var/data/marker, contents: {inline: mirrored}}
"""
"""RAID 1 with XFS, and Btrfs on the disk of the RAID controller."""

EARLIER_USE = """
mirrors=$(ls /dev/disk/by-id/virtio-mirror-?)
for disk in /dev/nvme0n1 $mirrors; do echo , | sfdisk --quiet --label gpt $disk; done
udevadm settle
vgcreate old /dev/nvme0n1p1 && lvcreate --size 64M --name root old && vgchange --activate n old
mdadm --create old --run --level 1 --raid-devices 2 --assume-clean $(printf '%s-part1 ' $mirrors)
udevadm settle && mdadm --stop /dev/md/old
udevadm trigger --subsystem-match block --action add --settle
if lsblk -no TYPE | grep -E 'lvm|raid'; then echo the live system has started these; exit 1; fi
vgchange --activate y old
"""
"""Leaves an old array on the data disks, and an active volume group on the system disk."""

IMPORT_IMAGE = (
    "tar -C / -c bin lib lib64 usr/bin/sh usr/bin/dash usr/bin/cat"
    " usr/lib64/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2"
    " usr/lib/x86_64-linux-gnu/libc.so.6 | podman import --quiet - localhost/tiny"
)


def drive(path: Path, size: int = _DISK_BYTES) -> tuple[str, str]:
    """Return the QEMU arguments for a raw disk that is named after its file, and create it."""
    if not path.exists():
        path.touch()
        os.truncate(path, size)
    file = str(path).replace(",", ",,")
    return "-drive", f"if=none,id={path.stem},format=raw,cache=unsafe,file={file}"


def system_disk(path: Path) -> tuple[str, ...]:
    """Return the QEMU arguments for the NVMe disk that a live system installs on."""
    return *drive(path, _SYSTEM_DISK_BYTES), "-device", f"nvme,drive={path.stem},serial=system"


def devices(directory: Path, mirrors: tuple[str, ...] = MIRRORS) -> Iterator[str]:
    """Yield the QEMU arguments for the server's devices.

    On USB, it has a keyboard, an empty card reader, and the adapter of a management controller.
    """
    yield from ("-device", "qemu-xhci,id=keyboard", "-device", "usb-kbd,bus=keyboard.0")
    yield from ("-drive", "if=none,id=card", "-device", "usb-bot,id=reader,bus=keyboard.0")
    yield from ("-device", "scsi-hd,bus=reader.0,drive=card,removable=on")
    yield from ("-netdev", "user,id=bmc,restrict=on,net=198.51.100.0/24")
    yield from ("-device", "usb-net,bus=keyboard.0,netdev=bmc")
    yield from ("-device", "megasas-gen2,id=raid", *drive(directory / "archive.raw"))
    yield from ("-device", "scsi-hd,bus=raid.0,drive=archive,wwn=0x5000c50000000001")
    for name in mirrors:
        yield from drive(directory / f"{name}.raw")
        yield from ("-device", f"virtio-blk-pci,drive={name},serial={name}")


def check_kernel(machine: VirtualMachine) -> None:
    """Check the kernel's protections, and the drivers of the devices."""
    for script, expected in (
        ("grep -o '\\[.*\\]' /sys/kernel/security/lockdown", "[integrity]"),
        ("cat /sys/fs/selinux/enforce", "1"),
        ("cat /proc/sys/kernel/tainted", "0"),
        ("cat /sys/class/watchdog/watchdog0/identity", "iTCO_wdt"),
        ("ls /sys/kernel/btf/vmlinux", "/sys/kernel/btf/vmlinux"),
        (f"readlink /sys/class/net/e*/device/driver | grep -o '{NIC}$'", NIC),
        ("dmesg | grep -c 'verity.*sha256-generic' || true", "0"),
        ("cat /sys/class/scsi_host/*/proc_name | grep megaraid", "megaraid_sas"),
        ("grep -c 'Name=.*USB Keyboard' /proc/bus/input/devices", "1"),
    ):
        expect_output(machine, script, expected)


def check_storage(machine: VirtualMachine, mirrors: str = "[UU]") -> None:
    """Check that the file systems of `CONFIG` are mounted. `mirrors` is the state of the array."""
    expect_output(
        machine, "findmnt -no FSTYPE /var/data; findmnt -no FSTYPE /var/archive", "xfs btrfs"
    )
    expect_output(machine, "cat /var/data/marker", "mirrored")
    expect_output(machine, "grep -o '\\[[U_]*\\]' /proc/mdstat", mirrors)

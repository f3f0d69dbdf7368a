"""Install the metal flavor on an emulated, used server, update it, and lose a disk of its array."""

import re
import time
from dataclasses import replace
from enum import StrEnum
from pathlib import Path

import yaml

from services.lib.release.version import Version
from tests.harness.programs import package_tree
from tests.harness.releases.derived import TEST_CERTIFICATE
from tests.harness.scenario import machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, Log, UpdateSetup
from tests.harness.scenario.shell import expect_no_denials, expect_output, output, retry
from tests.harness.under_test import METAL
from tests.storage import metal_server as server
from tests.storage import metal_volumes
from tools.vm import Image, VirtualMachine
from tools.vm.spec import Bus

_KEYS = {" ": "spc", "\n": "ret"}
_KEY_S = 0.2
_SCREEN: tuple[str, ...] = ("-device", "VGA,romfile=")
_ARGUMENT = "mitigations=auto"
_SEPARATE_VAR = """
disks:
  - device: /dev/disk/by-id/coreos-boot-disk
    partitions: [{label: root, size_mib: 768, resize: true}, {label: var}]
filesystems:
  - {device: /dev/disk/by-partlabel/var, path: /var, format: xfs, with_mount_unit: true}
"""


class Medium(StrEnum):
    """Where the live system that runs the installer comes from."""

    USB = "usb"
    NETWORK = "network"


def run(context: Context, medium: Medium, *, bios: bool, secure_boot: bool) -> None:
    """Run the scenario."""
    subject = context.subject
    first = context.release(target=METAL)
    files = subject.outputs(f"{METAL}-{'iso' if medium is Medium.USB else 'pxe'}")
    uefi_loader = subject.file(f"{METAL}-uki", "systemd-boot.efi")
    second = first.successors(context.work, 1)[0].signed()
    context.log(f"publish {first.version} and {second.version}")
    context.publish(
        [first, second], loaders=(uefi_loader, subject.file("os/image:bios", "bios.img"))
    )
    trusted = None
    if secure_boot:  # The brand's key has signed the first release, and the test key the second.
        trusted = subject.secure_boot_certificate(context.work, METAL)
        trusted.write_bytes(trusted.read_bytes() + TEST_CERTIFICATE.read_bytes())
    setup = context.update_setup(context.image(METAL), bios=bios, secure_boot=trusted)
    _use_server(install(setup, medium, files, context.log), second.version, context.log)
    context.log("all steps passed")


def install(setup: UpdateSetup, medium: Medium, files: Path, log: Log) -> UpdateSetup:
    """Boot a live system, and install on an NVMe disk. Return the installed server.

    `files` is the output directory of the medium's image format.
    """
    disk = setup.directory / "system.raw"
    setup = replace(setup, nic=server.NIC, qemu_args=tuple(server.devices(setup.directory)))
    if not setup.bios:  # A BIOS cannot boot from such a disk.
        setup = replace(setup, qemu_args=(*setup.qemu_args, *server.LARGE_SECTORS))
    if medium is Medium.USB:
        stick = files / "system.iso"
        devices = _SCREEN
    else:
        stick = setup.directory / "empty.raw"
        devices = _boot_server(files, setup)
        stick.write_bytes(bytes(1 << 20))
    live = replace(
        setup,
        image=Image(stick, None, None, None, ""),
        bus=Bus.USB,
        memory=2048,
        secure_boot=None,
        qemu_args=(*setup.qemu_args, *server.system_disk(disk), *devices),
    )
    with live.machine("live", fresh=True) as machine:
        log(f"{machines.wait_booted(machine)} has booted from the medium {medium}")
        if medium is Medium.USB:
            server.check_kernel(machine)
            _type_on_keyboard(machine)
            log("a command from the USB keyboard has run")
        output(machine, server.EARLIER_USE)
        machine.ssh("cat >config.bu", stdin=_config(setup).encode())
        log(output(machine, "coreos-install -d /dev/nvme0n1 -i ~core/config.bu"))
    return replace(setup, image=replace(setup.image, disk=disk), bus=Bus.NVME)


def _boot_server(files: Path, setup: UpdateSetup) -> tuple[str, ...]:
    """Return the QEMU arguments for an adapter on a network that serves `files`.

    With a BIOS, iPXE is in the adapter's ROM. UEFI firmware loads it from the server.
    """
    served = setup.directory / "tftp"
    served.mkdir()
    script = (files / "boot.ipxe").read_text()
    kernel, initrd = re.findall(r"^kernel (\S+) initrd=(\S+)", script, re.MULTILINE)[0]
    for name, source in {"boot": "boot.ipxe", kernel: "vmlinuz", initrd: "root.cpio.zst"}.items():
        (served / name).symlink_to((files / source).resolve())
    (served / "ipxe.efi").symlink_to(package_tree("ipxe") / "usr/lib/ipxe/snponly.efi")
    (served / "autoexec.ipxe").write_text("#!ipxe\ndhcp\nchain tftp://${next-server}/boot\n")
    first = "boot" if setup.bios else "ipxe.efi"
    directory = str(served).replace(",", ",,")
    network = f"user,id=boot,restrict=on,net=10.0.3.0/24,tftp={directory},bootfile={first}"
    return "-netdev", network, "-device", "virtio-net-pci,netdev=boot,bootindex=0"


def _config(setup: UpdateSetup) -> str:
    """Return the server's config, with a separate /var and, if allowed, a kernel argument."""
    config = yaml.safe_load(server.CONFIG)
    for section, entries in yaml.safe_load(_SEPARATE_VAR).items():
        config["storage"][section] += entries
    if not setup.secure_boot:
        config["kernel_arguments"] = {"should_exist": [_ARGUMENT]}
    return yaml.safe_dump(config, sort_keys=False)


def _check_layout(machine: VirtualMachine, setup: UpdateSetup) -> None:
    expect_output(machine, "findmnt -no PARTLABEL,FSTYPE /var", "var xfs")
    if not setup.secure_boot:
        expect_output(machine, f"grep -o {_ARGUMENT} /proc/cmdline", _ARGUMENT)


def _type_on_keyboard(machine: VirtualMachine) -> None:
    retry(machine, "grep -q core@ /dev/vcs1")
    for key in "touch typed\n":
        machine.monitor.hmp(f"sendkey {_KEYS.get(key, key)}")
        time.sleep(_KEY_S)
    retry(machine, "[ -e ~core/typed ]")


def _use_server(setup: UpdateSetup, target: Version, log: Log) -> None:
    """Take an installed server through an update, a rollback and the loss of a disk.

    Raises:
        StrakeError: a step failed.
    """
    with setup.machine("server", fresh=True) as machine:
        first = machines.wait_booted(machine)
        server.check_kernel(machine)
        server.check_storage(machine)
        _check_layout(machine, setup)
        expect_output(machine, "journalctl -q -t strake-config | grep cannot || true", "")
        if setup.secure_boot:
            expect_output(
                machine, "bootctl status | grep -o 'Secure Boot: [a-z]*'", "Secure Boot: enabled"
            )
        log(f"{first} has booted from NVMe, with RAID 1, XFS, Btrfs and a separate /var")
        output(machine, "! cat /dev/zero >/var/filler")
        log(f"with a full /var: {machines.update(machine, target)}")
        output(machine, "rm /var/filler")
        machines.expect_version(machines.reboot(machine), target)
        server.check_storage(machine)
        _check_layout(machine, setup)
        log(f"{target} is running")
        machine.ssh("sudo strakectl rollback", timeout=UPDATE_TIMEOUT_S)
        output(machine, "echo kept >/var/data/later")
        machine.shutdown()
    remaining = server.MIRRORS[1:]
    sectors = () if setup.bios else server.LARGE_SECTORS
    degraded = replace(setup, qemu_args=(*server.devices(setup.directory, remaining), *sectors))
    with degraded.machine("server") as machine:
        machines.expect_version(machines.wait_booted(machine), first)
        server.check_storage(machine, "[_U]")
        _check_layout(machine, setup)
        expect_output(machine, "cat /var/data/later", "kept")
        log(f"{first} is back, and its array works without the first disk")
        metal_volumes.use_volumes(machine, log)
        expect_no_denials(machine)

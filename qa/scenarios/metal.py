"""Install the metal flavor on an emulated server, update it, and lose a disk of its RAID array."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

from qa.scenarios import metal_server as server
from qa.scenarios import metal_volumes, update
from qa.scenarios.isolation import require_no_denials
from qa.scenarios.update import Log, UpdateSetup
from qa.scenarios.update_progress import UPDATE_TIMEOUT_S
from services.lib.version import Version
from tools.vm import Image, Machine
from tools.vm.spec import Bus

_SYSTEM_DISK_BYTES = 4 << 30
_KEYS = {" ": "spc", "\n": "ret"}
_KEY_S = 0.2
_SCREEN = ("-device", "VGA,romfile=")
_AWAIT = "timeout 120 sh -c 'until {}; do sleep 1; done'"


def install(setup: UpdateSetup, iso: Path, log: Log) -> UpdateSetup:
    """Boot the ISO from a USB stick, and install on an NVMe disk. Return the installed server."""
    disk = setup.directory / "system.raw"
    setup = replace(setup, nic=server.NIC, qemu_args=tuple(server.devices(setup.directory)))
    target = (*server.drive(disk, _SYSTEM_DISK_BYTES), "-device", "nvme,drive=system,serial=system")
    live = replace(
        setup,
        image=Image(iso, None, None, None, ""),
        bus=Bus.USB,
        memory=2048,
        secure_boot=None,
        qemu_args=(*setup.qemu_args, *target, *_SCREEN),
    )
    with live.machine("live", fresh=True) as machine:
        log(f"{update.wait_booted(machine)} has booted from a USB stick")
        server.check_kernel(machine)
        _type_on_keyboard(machine)
        log("a command from the USB keyboard has run")
        machine.ssh("cat >config.bu", stdin=server.CONFIG.encode())
        log(server.run(machine, "coreos-install -d /dev/nvme0n1 -i ~core/config.bu"))
    return replace(setup, image=replace(setup.image, disk=disk), bus=Bus.NVME)


def _type_on_keyboard(machine: Machine) -> None:
    server.run(machine, _AWAIT.format("grep -q core@ /dev/vcs1"))
    for key in "touch typed\n":
        machine.monitor.hmp(f"sendkey {_KEYS.get(key, key)}")
        time.sleep(_KEY_S)
    server.run(machine, _AWAIT.format("[ -e ~core/typed ]"))


def run(setup: UpdateSetup, target: Version, log: Log) -> None:
    """Take an installed server through an update, a rollback and the loss of a disk.

    Raises:
        StrakeError: a step failed.
    """
    with setup.machine("server", fresh=True) as machine:
        first = update.wait_booted(machine)
        server.check_kernel(machine)
        server.check_storage(machine)
        if setup.secure_boot:
            server.expect(
                machine, "bootctl status | grep -o 'Secure Boot: [a-z]*'", "Secure Boot: enabled"
            )
        log(f"{first} has booted from NVMe, with RAID 1, XFS and Btrfs")
        log(update.update(machine, target))
        update.expect_version(update.reboot(machine), target)
        server.check_storage(machine)
        log(f"{target} is running")
        machine.ssh("sudo strakectl rollback", timeout=UPDATE_TIMEOUT_S)
        server.run(machine, "echo kept >/var/data/later")
        machine.shutdown()
    remaining = server.MIRRORS[1:]
    degraded = replace(setup, qemu_args=tuple(server.devices(setup.directory, remaining)))
    with degraded.machine("server") as machine:
        update.expect_version(update.wait_booted(machine), first)
        server.check_storage(machine, "[_U]")
        server.expect(machine, "cat /var/data/later", "kept")
        log(f"{first} is back, and its array works without the first disk")
        metal_volumes.use_volumes(machine, log)
        require_no_denials(machine)

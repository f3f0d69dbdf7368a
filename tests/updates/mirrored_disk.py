"""The life of a server with a mirrored, encrypted system disk, under Secure Boot.

Each part powers the server on, and takes over the disks of the part before it. At every boot, the
server must have all the rows that it has confirmed.
"""

import random
import shutil
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from pathlib import Path

from services.installer import settings
from services.lib.release.version import Version
from tests.harness.releases.derived import TEST_CERTIFICATE
from tests.harness.scenario import machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, expect_version
from tests.harness.scenario.shell import expect_output, output, retry
from tests.harness.under_test import METAL
from tests.storage import metal_server
from tests.storage.encrypted_machine import wait_console, with_tpm
from tests.updates.mirrored_server import DISK_BYTES, MirroredServer, path_of
from tests.updates.progress import RunningUpdate
from tools.vm import Image, VirtualMachine
from tools.vm.firmware import uefi
from tools.vm.prompt import FATAL, LOGIN, wait_login
from tools.vm.spec import Bus

FIRST = "first"
SECOND = "second"
NEW = "new"
_CONFIG = f"""\
variant: fcos
version: 1.5.0
boot_device:
  luks: {{tpm2: true}}
  mirror: {{devices: [{path_of(FIRST)}, {path_of(SECOND)}]}}
"""
_EARLIER_USE = f"""
for disk in {path_of(FIRST)} {path_of(SECOND)}; do
    dd if=/dev/urandom of=$disk bs=1M seek=2620 count=10 status=none
    echo , | sfdisk --quiet --label gpt $disk
done
udevadm settle
mdadm --create old --run --level 1 --raid-devices 2 --metadata 1.0 --assume-clean \\
    {path_of(FIRST)}-part1 {path_of(SECOND)}-part1
vgcreate old /dev/md/old && lvcreate --size 64M --name root old && sync
"""
"""Leaves a volume group on an array, and noise where STATE will begin."""
_IS_COPYING = "systemctl is-active strake-mirror@update | grep -qx activating"
_FAILURE_S = 300
_TAKEOVER_S = 30
"""Less than the minute after which mdadm looks at its arrays by itself."""


@dataclass(frozen=True, slots=True)
class _Scenario:
    context: Context
    server: MirroredServer
    versions: tuple[Version, ...]
    seed: int
    power_cuts: int

    def used(self) -> None:
        plain = Image(self.context.subject.file(f"{METAL}-iso", "system.iso"), None, None, None, "")
        live = replace(self.server, name="live", setup=replace(self.server.setup, image=plain))
        with live.powered(FIRST, SECOND) as machine:
            machines.wait_booted(machine)
            output(machine, _EARLIER_USE)

    def install(self) -> None:
        with self.server.powered(FIRST, SECOND) as machine:
            fatal = (*FATAL, "installation has failed")
            wait_login(
                machine, idle_timeout=UPDATE_TIMEOUT_S, pattern="Restarting system", fatal=fatal
            )
            self.context.log("the ISO has installed the server")
            expect_version(
                self.server.wait_booted(machine, machine.console.mark()), self.versions[0]
            )
            expect_output(
                machine, "lsblk -snro TYPE /dev/mapper/state | sort -u", "crypt disk part raid1"
            )
            expect_output(
                machine, "bootctl status | grep -o 'Secure Boot: [a-z]*'", "Secure Boot: enabled"
            )
            uses_aes = "! grep -qw aes /proc/cpuinfo || ! grep -qx 0 /sys/module/aesni_intel/refcnt"
            output(machine, uses_aes)
            self._expect_grown(machine)
            self.server.wait_until_whole(machine)

    def degraded(self) -> None:
        with self.server.powered(SECOND) as machine:
            expect_version(self.server.wait_booted(machine), self.versions[0])
            self._expect_lost(machine, FIRST)
            self.context.log(machines.update(machine, self.versions[1]))
            expect_version(self.server.reboot(machine), self.versions[1])

    def stale(self) -> None:
        with self.server.powered(FIRST) as machine:
            wait_console(machine, "has old data")
            self.context.log("alone, the stale disk waits for the other")
        with self.server.powered(FIRST, SECOND) as machine:
            expect_version(self.server.wait_booted(machine), self.versions[1])
            self.server.wait_until_whole(machine)

    def replace_disk(self) -> None:
        self.server.disk(NEW).unlink(missing_ok=True)
        with self.server.powered(SECOND, NEW) as machine:
            expect_version(self.server.wait_booted(machine), self.versions[1])
            command = f"strakectl disk mirror {path_of(NEW)} --yes"
            self.context.log(output(machine, command, timeout=UPDATE_TIMEOUT_S))
            self.server.wait_until_whole(machine)
            self.server.store_rows(machine)

    def rollback(self) -> None:
        with self.server.powered(NEW) as machine:
            expect_version(self.server.wait_booted(machine), self.versions[1])
            self._expect_lost(machine, SECOND)
            output(machine, "strakectl rollback", timeout=UPDATE_TIMEOUT_S)
            expect_version(self.server.reboot(machine), self.versions[0])
        with self.server.powered(SECOND, NEW) as machine:
            expect_version(self.server.wait_booted(machine), self.versions[0])
            self.context.log("the stale disk has not brought back the release that was left")
            self.server.wait_until_whole(machine)

    def cuts(self) -> None:
        """Cut the power while the second disk is written. The disks take turns at booting."""
        chance = random.Random(self.seed)
        order = [NEW, SECOND]
        intact = self.versions
        for number in range(self.power_cuts):
            with self.server.powered(*order) as machine:
                booted = self.server.wait_booted(machine)
                self.context.check(booted in intact, "an intact release has booted")
                installed = output(machine, "ls /boot/EFI/Linux")
                new = next(v for v in reversed(self.versions) if str(v) not in installed)
                intact = (booted, new)
                RunningUpdate(machine, new)
                retry(machine, _IS_COPYING, _FAILURE_S, interval=1)
                time.sleep(delay := chance.random() * machine.spec.accel.scale_timeout(4))
                machine.kill()
                self.context.log(f"cut {number + 1}: after {delay:.0f} s of copying {new}")
            order.reverse()
        with self.server.powered(*order) as machine:
            if self.server.wait_booted(machine) != new:
                machines.update(machine, new)
        with self.server.powered(*reversed(order)) as machine:
            expect_version(self.server.wait_booted(machine), new)
            self.server.wait_until_whole(machine)

    def config(self) -> None:
        """Another machine is mirrored by its config, and loses its first disk on a new release."""
        directory = self.server.setup.directory
        (directory / "added.raw").unlink(missing_ok=True)
        (directory / "image.rows").unlink(missing_ok=True)
        devices = ["/dev/disk/by-id/virtio-strake-disk0", "/dev/disk/by-id/virtio-added"]
        setup = self.context.update_setup(
            self.context.image(METAL), directory=directory, disk_size=DISK_BYTES >> 20
        ).with_disk("added", DISK_BYTES)
        boot_device = {"luks": {"tpm2": True}, "mirror": {"devices": devices}}
        setup = with_tpm(setup, "image", {"boot_device": boot_device})
        server = MirroredServer(self.context, setup, "image")
        with setup.machine("image", fresh=True) as machine:
            server.wait_booted(machine)
            self._expect_grown(machine)
            server.wait_until_whole(machine)
            self.context.log(machines.update(machine, self.versions[1]))
            mark = machine.console.mark()
            machine.ssh("sudo systemctl reboot", check=False)
            wait_console(machine, LOGIN, mark)
            machine.wait_ssh()
            retry(machine, "dmsetup status root-copies | grep -w AA", _FAILURE_S, interval=5)
            machine.monitor.hmp("drive_del disk0")
            output(machine, "sync; echo 3 >/proc/sys/vm/drop_caches")
            server.store_rows(machine)
            retry(machine, "[ -e /run/strake/mirror/primary/vdb ]", _TAKEOVER_S)
            self.context.check("strake-disk0" in server.problems(machine), "health names the disk")
            is_good = f"[ -e /boot/EFI/Linux/*_{self.versions[1]}.efi ]"
            retry(machine, f"{is_good} && systemctl is-system-running", _FAILURE_S, interval=5)
            self.context.log(machines.update(machine, self.versions[2]))
            staged = f"findmnt -no SOURCE -t vfat -T /boot/EFI/Linux/*_{self.versions[2]}+3.efi"
            expect_output(machine, staged, "/dev/vdb1")
            server.store_rows(machine)

    def _expect_grown(self, machine: VirtualMachine) -> None:
        retry(machine, "[ $(stat -f -c %b /state) -gt 300000 ]", _FAILURE_S, interval=5)

    def _expect_lost(self, machine: VirtualMachine, serial: str) -> None:
        found = self.server.problems(machine)
        self.context.check(serial in found, f"health names the missing disk: {found}")


PARTS: dict[str, Callable[[_Scenario], None]] = {
    "used": _Scenario.used,
    "install": _Scenario.install,
    "degraded": _Scenario.degraded,
    "stale": _Scenario.stale,
    "replace": _Scenario.replace_disk,
    "rollback": _Scenario.rollback,
    "power-cuts": _Scenario.cuts,
    "config": _Scenario.config,
}


def run(
    context: Context, parts: Collection[str], seed: int, power_cuts: int, keep: Path | None
) -> None:
    """Run the parts in their order. With `keep`, a later run can go on with the next one."""
    directory = keep or context.work
    directory.mkdir(parents=True, exist_ok=True)
    first = context.release(target=METAL)
    releases = [first, *(release.signed() for release in first.successors(context.work, 2))]
    context.publish(releases)
    image = context.image(METAL)
    setup = context.update_setup(image, directory=directory, memory=2048, tpm=True)
    if set(parts) != {"config"}:
        # The stick stays in the server, and the firmware turns to it if a disk does not boot.
        stick = Image(_unattended_iso(context, directory), None, None, None, "")
        setup = replace(
            setup,
            image=stick,
            bus=Bus.USB,
            nic=metal_server.NIC,
            secure_boot=_variables(context, directory),
        )
    versions = tuple(release.version for release in releases)
    scenario = _Scenario(context, MirroredServer(context, setup), versions, seed, power_cuts)
    for name, part in PARTS.items():
        if name in parts:
            context.log(f"part {name}")
            part(scenario)


def _unattended_iso(context: Context, directory: Path) -> Path:
    iso = directory / "install.iso"
    if not iso.exists():
        shutil.copyfile(context.subject.file(f"{METAL}-iso", "system.iso"), iso)
        disks = path_of(FIRST), path_of(SECOND)
        wanted = settings.Settings(
            disks=disks[:1], mirrors=disks, erase=True, config=_CONFIG.encode()
        )
        with iso.open("r+b") as file:
            offset, size = settings.locate(file)
            file.seek(offset)
            file.write(wanted.encode(size))
    return iso


def _variables(context: Context, directory: Path) -> Path:
    """Return a variable store that lasts, and trusts the keys of all the releases."""
    store = directory / "variables.fd"
    if not store.exists():
        trusted = context.subject.secure_boot_certificate(context.work, METAL)
        trusted.write_bytes(trusted.read_bytes() + TEST_CERTIFICATE.read_bytes())
        uefi(context.programs, directory, trusted)
    return store

"""Install the live system on a disk and reboot, if its ISO has settings for that.

1. Find the ISO by its label, and read the settings in it. Without any, do nothing.
2. Choose the first of the named disks that the machine has, other than the installer itself,
   and the disks that are to mirror it.
3. Install, and leave a receipt on the ESP, unless `decision` says that nothing may be written.
4. Put the disk first in the firmware's boot order, and eject the installer if it is a CD.
5. Reboot if the disk is then expected to boot. Otherwise ask the user to remove the installer.

The *receipt* is a digest of the ISO's label and settings. It shows that this ISO has installed the
disk already.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import platform
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from uuid import UUID

from services.installer import decision, settings
from services.installer.decision import Action, DiskFacts
from services.installer.settings import Settings
from services.lib import files
from services.lib.cli.exits import report_errors
from services.lib.disk import mirrored_disk
from services.lib.errors import StrakeError
from services.lib.proc import run
from services.lib.secureboot import boot_entry
from services.lib.secureboot.firmware import Firmware
from services.lib.systemd import systemctl

_RECEIPT = "loader/installed-by"
_MOTD = Path("/run/motd.d/50-install")
_DEVICE_TIMEOUT_S = 30
_CDROMEJECT = 0x5309
_MAX_LABEL_LENGTH = 32
_COLUMNS = "PATH,PKNAME,PARTLABEL,PARTUUID,START,SIZE,LOG-SEC"


@report_errors()
def main() -> int:
    """Return the exit status. An error is also shown at each login."""
    try:
        _install(platform.freedesktop_os_release())
    except (StrakeError, OSError) as error:
        _say(f"The unattended installation has failed: {getattr(error, 'message', error)}")
        raise
    return 0


def _install(release: Mapping[str, str]) -> None:
    label = _iso_label(release)
    medium = _wait_for(Path("/dev/disk/by-label", label))
    if medium is None:
        print(f"no drive has the label {label}, so there are no settings")
        return
    with medium.open("rb") as iso:
        wanted = settings.read(iso)
    if wanted is None:
        return
    disks, missing = _targets(wanted, medium)
    receipt = hashlib.sha256(label.encode() + wanted.encode()).hexdigest()
    facts = {disk: _inspect(disk) for disk in disks}
    action = decision.decide(list(facts.values()), receipt, erase=wanted.erase)
    # A mirror that is installed already may start although it has lost a disk.
    if missing and action is not Action.START_INSTALLED:
        raise StrakeError(f"this machine has no disk {missing[0]} besides the installer")
    if action is Action.REFUSE:
        with_data = next(disk for disk in disks if decision.has_data(facts[disk]))
        raise StrakeError(
            f"{with_data} has data, and was not changed",
            "make the ISO with --erase, or run coreos-install by hand",
        )
    if action is Action.INSTALL:
        _write(disks, wanted, receipt)
    disk = next((disk for disk in disks if facts[disk].receipt == receipt), disks[0])
    _start_installed(disk, medium, release["NAME"], action)


def _iso_label(release: Mapping[str, str]) -> str:
    """Return the ISO's volume label, such as ACME_400_0_0."""
    label = f"{release['ID']}_{release['IMAGE_VERSION']}".upper()
    return label.replace(".", "_").replace("-", "_")[:_MAX_LABEL_LENGTH]


def _start_installed(disk: Path, medium: Path, title: str, action: Action) -> None:
    """Reboot into the installed disk, or ask the user to do that."""
    starts_next = _prefer(disk, title)
    is_ejected = _eject(medium)
    # If each reboot led back to the installer, the machine would reboot for ever. So it reboots
    # only if the firmware has taken the new boot order, or if the CD is out after an installation.
    # If the disk was installed already, the machine has come back to the installer once before,
    # and an ejected CD is not trusted to prevent that.
    if starts_next or (is_ejected and action is Action.INSTALL):
        _say(f"{title} is installed on {disk}. Rebooting into it.")
        systemctl.run("reboot")
    else:
        _say(f"{title} is installed on {disk}. Remove the installer, and reboot.")


def _wait_for(*devices: Path) -> Path | None:
    """Return the first of `devices` that is present, with links resolved, or None.

    Devices can appear late. Given /dev/nvme0n1 and /dev/sda, this waits up to `_DEVICE_TIMEOUT_S`
    for /dev/nvme0n1, even if /dev/sda is there already.
    """
    deadline = time.monotonic() + _DEVICE_TIMEOUT_S
    run(["udevadm", "settle"], check=False)
    while not _is_present(devices[0]) and time.monotonic() < deadline:
        time.sleep(0.5)
    return next((device.resolve() for device in devices if _is_present(device)), None)


def _is_present(device: Path) -> bool:
    """Return whether a device has a medium. An empty card reader or virtual drive has size 0."""
    size = Path("/sys/class/block", device.resolve().name, "size")
    return size.exists() and int(size.read_text()) > 0


def _targets(wanted: Settings, medium: Path) -> tuple[list[Path], list[str]]:
    """Return the disks to install on, and the names of those that the machine lacks.

    The disk that holds `medium`, the ISO, is never among them.
    """
    # If the ISO was found on a partition, `pkname` names the whole disk.
    parent = _block_devices(medium)[0]["pkname"]
    installer = Path("/dev", parent) if parent else medium
    disks = []
    missing = []
    # The target is one of several choices. Each mirror has exactly one.
    for choices in (wanted.disks, *((name,) for name in wanted.mirrors)):
        others = [Path(name) for name in choices if Path(name).resolve() != installer]
        disk = _wait_for(*others) if others else None
        # A link that appeared during the wait may lead to the installer.
        if disk is None or disk == installer:
            missing.append(" or ".join(choices))
        elif disk not in disks:
            disks.append(disk)
    if wanted.mirrors and len(disks) < 2 and not missing:
        missing.append(f"to mirror {disks[0]}")
    return disks, missing


def _block_devices(device: Path) -> list[dict[str, Any]]:
    """Return the device, followed by its partitions."""
    listed = run(["lsblk", "--json", "--list", "--bytes", "--output", _COLUMNS, device]).text
    return list(json.loads(listed)["blockdevices"])


def _partitions(disk: Path) -> list[dict[str, Any]]:
    """Return the partitions in their order on the disk. On an installed disk, the ESP is first."""
    found = (row for row in _block_devices(disk) if row["start"] is not None)
    return sorted(found, key=lambda row: row["start"])


def _inspect(disk: Path) -> DiskFacts:
    partitions = _partitions(disk)
    paths = {row["partlabel"]: Path(row["path"]) for row in partitions}
    state = paths.get("STATE") or paths.get(mirrored_disk.LABEL)
    receipt = ""
    if "ESP" in paths:
        with suppress(StrakeError, OSError), _mounted(paths["ESP"], "ro") as esp:
            receipt = (esp / _RECEIPT).read_text().strip()
    with disk.open("rb") as stream:
        starts_with_zeros = not stream.read(1 << 20).strip(b"\0")
    return DiskFacts(
        is_blank=starts_with_zeros and not _signatures(disk),
        partitions=tuple(row["partlabel"] or "" for row in partitions),
        # A RAID signature alone is no data: a mirror has it before any file system is made on it.
        has_state=state is not None and bool(_signatures(state) - {"linux_raid_member"}),
        receipt=receipt,
    )


def _signatures(device: Path) -> set[str]:
    return set(run(["wipefs", "--no-act", "--noheadings", "--output=TYPE", device]).text.split())


def _write(disks: Sequence[Path], wanted: Settings, receipt: str) -> None:
    """Install on the disks. The receipt is written last, so it shows that the work is complete."""
    with (
        tempfile.NamedTemporaryFile(prefix="config-") as config,
        tempfile.TemporaryDirectory(prefix="factory-") as factory,
    ):
        for name, mode, data in wanted.factory:
            Path(factory, name).parent.mkdir(parents=True, exist_ok=True)
            files.write(Path(factory, name), data, mode=mode)
        config.write(wanted.config)
        config.flush()
        options = ["-c", config.name] if wanted.config else []
        options += ["-f", factory] if wanted.factory else []
        for disk in disks[1:]:
            options += ("-m", str(disk))
        run(["coreos-install", "-d", disks[0], *options], on_line=print)
    run(["udevadm", "settle"], check=False)
    for disk in disks:
        with _mounted(Path(_partitions(disk)[0]["path"]), "rw") as esp:
            files.write_synced(esp / _RECEIPT, f"{receipt}\n".encode())


@contextmanager
def _mounted(partition: Path, options: str) -> Iterator[Path]:
    place = Path(tempfile.mkdtemp(prefix="esp-"))
    run(["mount", "-t", "vfat", "-o", options, partition, place])
    try:
        yield place
    finally:
        run(["umount", place])


def _prefer(disk: Path, title: str) -> bool:
    """Ask the firmware to start the disk. Return whether the next boot is expected to do so."""
    if not Path("/sys/firmware/efi").exists():
        return False
    row = _partitions(disk)[0]
    sector_bytes = row["log-sec"]
    # lsblk gives the start in units of 512 bytes and the size in bytes. UEFI wants the disk's own
    # sectors.
    esp = boot_entry.Esp(
        uuid=UUID(row["partuuid"]),
        start=row["start"] * 512 // sector_bytes,
        size=row["size"] // sector_bytes,
    )
    program = "EFI/BOOT/BOOTAA64.EFI" if platform.machine() == "aarch64" else "EFI/BOOT/BOOTX64.EFI"
    try:
        return boot_entry.put_first(Firmware(), boot_entry.load_option(title, esp, program))
    except OSError as error:
        print(f"cannot change the firmware's boot order: {error.strerror}")
        return False


def _eject(medium: Path) -> bool:
    """Eject the installer if it is a CD. Return whether that worked."""
    descriptor = os.open(medium, os.O_RDONLY | os.O_NONBLOCK)
    try:
        fcntl.ioctl(descriptor, _CDROMEJECT)
    except OSError:
        return False
    finally:
        os.close(descriptor)
    return True


def _say(text: str) -> None:
    """Show a line on the screen and the serial port, and at each login."""
    _MOTD.parent.mkdir(exist_ok=True)
    _MOTD.write_text(f"{text}\n")
    # The kernel prints a message of level 0 on every console, and refuses a long one.
    with suppress(OSError):
        Path("/dev/kmsg").write_text(f"<0>installer: {text[:800]}\n")


if __name__ == "__main__":
    sys.exit(main())

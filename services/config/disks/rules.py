"""What may be done with a device. Each `why_not_` method returns an obstacle, or ""."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from services.config.disks import devices
from services.config.disks.devices import Device
from services.config.disks.tables import CRYPTTAB, Entry
from services.config.ignition.unsupported import escape_path
from services.config.writable_paths import within
from services.lib.text.sizes import mebibytes

MOUNTABLE = ("ext2", "ext3", "ext4", "xfs", "vfat", "exfat")

_SYSTEM = "belongs to the system disk"
_MIN_BYTES = 32 << 20
"""A LUKS2 header alone takes 16 MiB."""
_MOUNT_PARENTS = ("/var", "/mnt", "/media")
"""/srv, /opt and /home are allowed too, because they are symlinks into /var."""
_RESERVED = "/var/lib/strake"
_MAX_UNIT_NAME = 255 - len(".mount")


def volume_name(uuid: str) -> str:
    """Return the name under which `format` unlocks the LUKS volume with this UUID."""
    return f"luks-{uuid}"


@dataclass(frozen=True, slots=True)
class Layout:
    """The disks of a machine, and the entries that use them at boot."""

    disks: Sequence[Device]
    entries: Sequence[Entry] = ()
    resolve: Callable[[str], str] = str
    """Follows the symlinks in a path."""

    def find(self, path: str) -> Device | None:
        """Return a device by any of its names.

        A device can be listed below several disks. If one is the system disk, that entry wins.
        """
        real = self.resolve(path)
        found = [d for d in devices.walk(self.disks) if real in (d.path, d.node)]
        return max(found, key=lambda device: device.system) if found else None

    def entries_of(self, device: Device) -> list[Entry]:
        return [entry for entry in self.entries if entry.names(device, self.resolve)]

    def mount_entries(self, device: Device) -> list[Entry]:
        return [entry for entry in self.entries_of(device) if entry.origin != CRYPTTAB]

    def why_not_format(self, device: Device) -> str:
        if device.system:
            return _SYSTEM
        if device.type not in ("disk", "part", "loop"):
            return "is not a disk or a partition"
        if device.read_only:
            return "is read-only"
        if device.size < _MIN_BYTES:
            return f"is smaller than {mebibytes(_MIN_BYTES)}"
        return self._why_in_use(device)

    def _why_in_use(self, device: Device) -> str:
        # A volume that an earlier `format` made is no obstacle, because `format` closes it.
        own_volumes = {
            volume_name(part.uuid) for part in device.walk() if part.content == devices.LUKS
        }
        for part in device.walk():
            subject = "is" if part is device else f"holds {part.path}, which is"
            if part.mounts:
                return f"{subject} {_use(part.mounts[0])}"
            is_mapping = part is not device and part.type != "part"
            if is_mapping and _base_name(part) not in own_volumes:
                return f"is in use by {part.path}"
            for entry in self.entries_of(part):
                if not (entry.origin == CRYPTTAB and entry.target in own_volumes):
                    return f"{subject} set up at boot by {entry.origin}"
        return ""

    def why_not_mirror(self, device: Device) -> str:
        """Judge a disk that is to join the mirror. Old arrays and volumes on it are no obstacle.

        A system disk passes, because it may be a failed half of the mirror. The mirror's own
        program checks it afterwards.
        """
        if device.type != "disk":
            return "is not a whole disk"
        if device.system:
            return ""
        for part in device.walk():
            subject = "is" if part is device else f"holds {part.path}, which is"
            if part.mounts:
                return f"{subject} {_use(part.mounts[0])}"
            if entries := self.entries_of(part):
                return f"{subject} set up at boot by {entries[0].origin}"
        return ""

    def why_not_mount(self, device: Device) -> str:
        if device.system:
            return _SYSTEM
        if device.mounts:
            return f"is already {_use(device.mounts[0])}"
        if device.is_locked:
            return f"is locked; unlock it first: sudo strakectl encryption open {device.path}"
        if device.content == devices.LUKS:
            return f"is encrypted; its file system is on {device.children[0].path}"
        if device.content not in MOUNTABLE or not device.uuid:
            return f"has no file system of the types {', '.join(MOUNTABLE)}"
        for other in devices.walk(self.disks):
            if other.uuid == device.uuid and other.node != device.node:
                return f"has the same UUID as {other.path}, so a boot could mount the wrong one"
        return ""

    def why_not_unmount(self, device: Device) -> str:
        if device.system:
            return _SYSTEM
        if device.content == "swap":
            return "is swap space"
        return "" if device.mounts or self.mount_entries(device) else "is not mounted"

    def why_not_mount_on(self, path: str) -> str:
        """Judge a mount point whose symlinks have been resolved."""
        if not path.isprintable() or "\\" in path or path != path.strip():
            return "contains a control character or a backslash, or ends with a space"
        if len(escape_path(path)) > _MAX_UNIT_NAME:
            return "is too long for the name of a mount unit"
        if path in _MOUNT_PARENTS or not any(within(path, top) for top in _MOUNT_PARENTS):
            return "is not below /var, /mnt, /media, /srv, /opt or /home"
        if within(path, _RESERVED):
            return "is reserved for the system"
        for device in devices.walk(self.disks):
            if path in device.mounts:
                return f"is the mount point of {device.path}"
        for entry in self.entries:
            if entry.origin != CRYPTTAB and self.resolve(entry.target) == path:
                return f"is already a mount point in {entry.origin}"
        return ""


def _base_name(device: Device) -> str:
    return device.path.rpartition("/")[2]


def _use(mount: str) -> str:
    return "used as swap space" if mount == "[SWAP]" else f"mounted on {mount}"

"""Formatting, mounting and unmounting. Everything is checked before the first change.

A caller may pass the `Device.fingerprint` from an earlier listing as `expect`. The action is then
refused if the device has changed since.
"""

from __future__ import annotations

import os
import secrets
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from services.config.desired import Luks
from services.config.disks import devices, guard, rules, tables
from services.config.disks.devices import Device
from services.config.disks.host import Host
from services.config.disks.rules import Layout
from services.config.encryption import cryptsetup, volumes
from services.config.errors import ConfigError
from services.config.machine import Volume
from services.lib import proc
from services.lib.disk import mirrored_disk

_MAX_LABEL_BYTES = 16
_SELINUX_LABEL = "security.selinux"


@dataclass(frozen=True, slots=True)
class Format:
    """A request to erase a device and to create an ext4 file system on it."""

    device: str
    label: str = ""
    encrypt: str = ""
    """What unlocks it at boot: "key" for a key file, "tpm", or "" for no encryption."""
    mount: str = ""
    expect: str = ""
    """If set, the fingerprint that the device must have."""


def check_format(host: Host, request: Format) -> Device:
    """Return the device that a request would erase. Raises ConfigError if it is refused."""
    layout = host.layout()
    device = _find(layout, request.device, request.expect, layout.why_not_format)
    if len(request.label.encode(errors="replace")) > _MAX_LABEL_BYTES:
        raise ConfigError(f"the label is longer than {_MAX_LABEL_BYTES} bytes")
    if not request.label.isprintable():
        raise ConfigError("the label contains a control character")
    if request.encrypt == "tpm" and not host.path(str(cryptsetup.TPM)).exists():
        raise ConfigError(cryptsetup.NO_TPM, "encrypt the disk with a key file instead")
    if request.mount:
        _mount_point(host, layout, request.mount)
    return device


def format_device(
    host: Host, request: Format, progress: Callable[[str], None], show_key: Callable[[str], None]
) -> dict[str, str]:
    """Carry out a request, and return the file system's `device`, `uuid`, `mount` and `key`.

    `show_key` gets the recovery key before it is used, so a lost connection cannot swallow it.
    """
    with host.locked():
        device = check_format(host, request)
        target = device.path
        key = secrets.token_hex(32) if request.encrypt else ""
        if key:
            show_key(key)
        progress(f"Erasing {device.path}")
        _erase(host, device)
        if key:
            progress(f"Encrypting {device.path}")
            target = _encrypt(host, device, key, tpm=request.encrypt == "tpm")
        progress("Creating the file system")
        # lsblk does not list the new file system yet, so it is described here for `_mount`.
        new = Device(target, target, device.type, size=0, content="ext4", uuid=str(uuid.uuid4()))
        host.run("mkfs.ext4", "-q", "-F", "-L", request.label, "-U", new.uuid, target)
        for changed in dict.fromkeys((device.path, target)):
            host.settle(changed)
        path = host.resolve(request.mount) if request.mount else ""
        if path:
            progress(f"Mounting it on {path}")
            _mount(host, new, path, is_new=True)
        return {"device": target, "uuid": new.uuid, "mount": path, "key": key}


def mount(host: Host, name: str, where: str, expect: str = "") -> dict[str, str]:
    """Mount an existing file system, now and at every boot."""
    with host.locked():
        layout = host.layout()
        device = _find(layout, name, expect, layout.why_not_mount)
        if entries := layout.mount_entries(device):
            path = host.resolve(entries[0].target)
            if host.resolve(where) != path:
                raise ConfigError(
                    f"{device.path} is already set up at boot by {entries[0].origin}, on {path}",
                    "give that path, or unmount it first",
                )
            host.systemctl("daemon-reload")
            host.systemctl("start", "--", path)
        else:
            path = _mount_point(host, layout, where)
            _mount(host, device, path)
        return {"device": device.path, "uuid": device.uuid, "mount": path}


def unmount(host: Host, name: str, expect: str = "") -> dict[str, str]:
    """Unmount a file system, and stop mounting it at boot."""
    with host.locked():
        layout = host.layout()
        device = _find(layout, name, expect, layout.why_not_unmount)
        entries = layout.mount_entries(device)
        if device.mounts:
            try:
                host.run("umount", "--all-targets", device.path)
            except ConfigError as error:
                hint = "stop the services and containers that use it"
                raise ConfigError(error.message, hint) from error
        _remove(host, tables.FSTAB, entries)
        for entry in entries:
            if entry.origin != tables.FSTAB:
                _disable(host, entry.origin)
        _reload(host)
        return {"device": device.path}


def check_mirror(host: Host, name: str, expect: str) -> Device:
    """Return the disk that would join the mirrored disk. Raises ConfigError if it is refused."""
    if mirrored_disk.array(host.root) is None:
        raise ConfigError(
            "the system disk of this machine is not mirrored",
            "install the machine with `boot_device.mirror`, or with `coreos-install -m`",
        )
    layout = host.layout()
    device = _find(layout, name, expect, layout.why_not_mirror)
    _run_mirror("check", device)
    return device


def join_mirror(host: Host, name: str, expect: str) -> dict[str, str]:
    """Erase a disk, and add it to the mirror of the system disk. Return its `device`."""
    with host.locked():
        device = check_mirror(host, name, expect)
        _run_mirror("take-in", device)
    return {"device": device.path}


def _run_mirror(command: str, device: Device) -> None:
    done = proc.run([mirrored_disk.PROGRAM, command, device.path], check=False)
    if done.returncode:
        message, _, hint = done.stderr.decode(errors="replace").strip().partition("\nhint: ")
        raise ConfigError(message.removeprefix("error: "), hint)


def _find(layout: Layout, name: str, expect: str, obstacle: Callable[[Device], str]) -> Device:
    device = layout.find(name) if name.startswith("/") else None
    if device is None:
        raise ConfigError(f"{name} is not a block device", command="strakectl disk list")
    if reason := obstacle(device):
        raise ConfigError(f"{device.path} {reason}")
    if expect and expect != device.fingerprint:
        raise ConfigError(f"{device.path} has changed since it was listed", "look at it again")
    return device


def _mount_point(host: Host, layout: Layout, where: str) -> str:
    if not where.startswith("/"):
        raise ConfigError("the mount point must be an absolute path, such as /var/mnt/data")
    path = host.resolve(where)
    if reason := layout.why_not_mount_on(path):
        raise ConfigError(f"the mount point {path!r} {reason}")
    directory = host.path(path)
    nearest_existing = next(place for place in (directory, *directory.parents) if place.exists())
    if not nearest_existing.is_dir():
        raise ConfigError(f"{path} is a file, or is below one")
    if directory.exists() and (os.path.ismount(directory) or any(directory.iterdir())):
        raise ConfigError(
            f"{path} is in use, and the disk would hide its files", "use a new directory"
        )
    return path


def _erase(host: Host, device: Device) -> None:
    """Close and forget the volumes that an earlier `format` made, and remove all signatures."""
    for part in device.walk():
        if part.type == "crypt":
            host.run("cryptsetup", "close", part.path)
    if host.is_busy(device.path):
        raise ConfigError(f"{device.path} is in use, perhaps by a container", "nothing was erased")
    for part in reversed(list(device.walk())):
        if part is device or part.type == "part":
            host.run("wipefs", "--all", "--quiet", part.path)
    _forget_volumes(host, device)


def _forget_volumes(host: Host, device: Device) -> None:
    """Remove the crypttab entries and the key files of the encrypted volumes on a device."""
    names = {rules.volume_name(part.uuid) for part in device.walk() if part.content == devices.LUKS}
    if names:
        # A clone has the same UUID, and still needs the key.
        names -= {rules.volume_name(other.uuid) for other in _others(host, device)}
    listed = tables.table_entries(tables.CRYPTTAB, host.read(tables.CRYPTTAB))
    _remove(host, tables.CRYPTTAB, [entry for entry in listed if entry.target in names])
    for name in names:
        host.path(f"/{volumes.KEYS}/{name}").unlink(missing_ok=True)


def _others(host: Host, device: Device) -> list[Device]:
    own_nodes = {part.node for part in device.walk()}
    return [other for other in devices.walk(host.layout().disks) if other.node not in own_nodes]


def _encrypt(host: Host, device: Device, key: str, *, tpm: bool) -> str:
    """Create and open a volume as a config does. Return its path."""
    identifier = str(uuid.uuid4())
    volume = Luks(
        rules.volume_name(identifier),
        device.path,
        key=key.encode(),
        uuid=identifier,
        options=cryptsetup.FAST_KEY_DERIVATION,
        tpm=tpm,
    )
    volumes.ensure(volume, Volume(), host.root)
    volumes.register(volume, host.root, required=False)
    return Luks.paths(volume.name)[0]


def _mount(host: Host, device: Device, path: str, *, is_new: bool = False) -> None:
    """Mount a file system, and list it in fstab only if that worked.

    The root of a new file system gets the SELinux label of the directory that it covers.
    """
    directory = host.path(path)
    directory.mkdir(parents=True, exist_ok=True)
    label = b""
    with suppress(OSError):  # without SELinux there is none
        label = os.getxattr(directory, _SELINUX_LABEL)
    host.run("mount", "--types", device.content, device.path, path)
    try:
        if is_new and label:
            os.setxattr(directory, _SELINUX_LABEL, label)
        fstab = host.read(tables.FSTAB)
        crypttab = host.read(tables.CRYPTTAB)
        host.write(tables.FSTAB, tables.with_mount(fstab, device, path, crypttab))
    except OSError:
        host.run("umount", path)
        raise
    _reload(host)


def _reload(host: Host) -> None:
    """Have systemd read the tables again, and `guard` protect the present mount points."""
    host.systemctl("daemon-reload")
    host.systemctl("restart", guard.UNIT)


def _remove(host: Host, table: str, entries: Sequence[tables.Entry]) -> None:
    if listed := [entry for entry in entries if entry.origin == table]:
        host.write(table, tables.without(host.read(table), listed))


def _disable(host: Host, unit: str) -> None:
    automount = f"{unit.removesuffix('.mount')}.automount"
    if host.path(f"/etc/systemd/system/{automount}").exists():
        host.systemctl("disable", "--now", "--", automount)
    host.systemctl("disable", "--", unit)

"""Problems with disks: full, damaged, locked or not mounted.

STATE is the file system at /state, which holds /etc, /var and /home.
"""

from __future__ import annotations

import os
import shlex
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from services.health.service_manager import ServiceManager
from services.lib.errors import StrakeError
from services.lib.machine import mounts
from services.lib.machine.problems import Problem
from services.lib.text.sizes import mebibytes

_LOCAL = frozenset({"btrfs", "exfat", "ext2", "ext3", "ext4", "vfat", "xfs"})
"""The types that are checked. A network file system would hang a login if its server is down."""
_IN_MEMORY = ("/run", "/tmp", "/dev/shm")
_RELOAD_BYTES = 16 << 20
"""systemd refuses to reload unless this much of /run is free."""
_ESP = "/boot"
_ON_DEMAND = (_ESP, "/oem")
"""These are mounted only while they are in use. /boot is the EFI system partition (ESP)."""
_ESP_HEADER = "/run/strake/esp-header"
"""The first sectors of the ESP, which strake-esp-usage.service copies after each unmount."""
_FULL_BYTES = 64 << 20
_LOW_BYTES = 10 << 30
_FULL_FILES = 1000
_LOW_FILES = 1_000_000
_CLEAN_UP = (
    "remove what you do not need, for example with `sudo podman rm`, `sudo podman system prune` or"
    " `sudo journalctl --vacuum-size=50M`; to see what uses the space: sudo du -xh -d2 /var"
)


def file_systems(root: Path) -> Iterator[tuple[mounts.Mounted, os.statvfs_result]]:
    """Yield each writable local file system once, with its usage. /boot and /oem are left out."""
    seen: set[str] = set()
    local = (mount for mount in _host_mounts(root) if mount.type in _LOCAL)
    for mount in sorted(local, key=_prominence):
        if mount.is_read_only or mount.device in seen or mount.path in _ON_DEMAND:
            continue
        with suppress(OSError):
            usage = os.statvfs(f"{root}{mount.path}")
            seen.add(mount.device)
            yield mount, usage


def space(root: Path) -> Iterator[Problem]:
    """Yield the file systems that lack space or inodes, and those with errors."""
    for mount, usage in file_systems(root):
        if problem := judge(mount.path, usage):
            yield problem
        device = mount.kernel_name(root)
        if _text(root, f"/sys/fs/ext4/{device}/errors_count") not in ("", "0"):
            message = f"the file system of {_title(mount.path)} has errors"
            hint = "see `journalctl -k -p err`, back up its data, and reboot to repair it"
            yield Problem("disk-errors", message, hint, "critical", mount.path)
    if (esp := _esp_usage(root)) and (problem := judge(_ESP, esp)):
        yield problem
    yield from _space_in_memory(root)


def _space_in_memory(root: Path) -> Iterator[Problem]:
    in_memory = {mount.path for mount in _host_mounts(root) if mount.type == "tmpfs"}
    for path in _IN_MEMORY:
        if path in in_memory and (problem := judge(path, os.statvfs(f"{root}{path}"))):
            yield problem


def hidden_local_files(root: Path) -> Iterator[Problem]:
    """Yield a problem if the files of the owner and of extensions in /usr/local hide each other.

    The files that the machine's owner puts in /usr/local are stored in /var/local. A system
    extension may have files in /usr/local too. So /usr/local is one of three things:

    - A link, if no extension has files there. Nothing is hidden.
    - A mount that merges both. The owner's files hide an extension's files of the same name.
    - A plain directory with only the extensions' files. All of the owner's files are hidden.
    """
    if (root / "usr/local").is_symlink() or not (root / "usr/.systemd-sysext").exists():
        return
    if any(mount.path == "/usr/local" for mount in _host_mounts(root)):
        yield from _replaced_local_files(root)
    elif any(names for _, _, names in os.walk(root / "var/local")):
        message = "an extension has files in /usr/local, so it is read-only and yours are hidden"
        hint = "your files are in /var/local; to see why, run: sudo systemd-sysext refresh"
        yield Problem("files-hidden", message, hint, "critical", "/usr/local")


def _replaced_local_files(root: Path) -> Iterator[Problem]:
    """Yield the owner's files in /usr/local that hide those of an extension.

    The image's `systemd-sysext` lists these files whenever it merges extensions.
    """
    listing = root / "run/strake/extensions/replaced"
    names = listing.read_text(errors="replace").splitlines() if listing.exists() else []
    for path in (f"/usr/local/{name}" for name in names):
        message = f"your {path} hides that of an extension, which therefore cannot update it"
        hint = "delete or rename yours, and run: sudo systemd-sysext refresh"
        yield Problem("files-hidden", message, hint, subject=path)


def fat32_usage(header: bytes) -> os.statvfs_result | None:
    """Return the usage from a boot sector and its FSInfo sector, or None if they do not tell."""
    try:
        # The boot sector has, from offset 11: the bytes per sector, the sectors per cluster, the
        # reserved sectors and the number of FATs. From offset 32, it has the number of sectors, the
        # sectors per FAT, and the position of FSInfo. From offset 484, FSInfo has its signature and
        # the number of free clusters.
        sector_bytes, per_cluster, reserved, tables = struct.unpack_from("<HBHB", header, 11)
        sectors, per_table, info_sector = struct.unpack_from("<II8xH", header, 32)
        signature, free_clusters = struct.unpack_from(
            "<4sI", header, info_sector * sector_bytes + 484
        )
    except struct.error:
        return None
    if signature != b"rrAa" or not per_cluster:
        return None
    cluster_bytes = sector_bytes * per_cluster
    clusters = (sectors - reserved - tables * per_table) // per_cluster
    if free_clusters > clusters:
        return None  # 0xFFFFFFFF means that the number is unknown.
    # The fields are two block sizes, the total, free and available blocks, three counts of inodes,
    # the flags, and the longest name.
    return os.statvfs_result(
        (cluster_bytes, cluster_bytes, clusters, free_clusters, free_clusters, 0, 0, 0, 0, 255)
    )


def judge(path: str, usage: os.statvfs_result) -> Problem | None:
    """Return the problem of a file system that lacks space or inodes, or None.

    A level is reached only if the free amount is below both its percentage and its fixed limit:

        level   space            inodes
        full    2%, 64 MiB       2%, 1,000
        low     10%, 10 GiB      10%, 1,000,000

    So a disk of 1 TiB with 50 GiB free is no problem, although that is only 5%. In addition, /run
    is full whenever less than 16 MiB are free.
    """
    size = usage.f_blocks * usage.f_frsize
    free = usage.f_bavail * usage.f_frsize
    files = usage.f_files
    free_files = usage.f_favail
    bytes_left = f"{mebibytes(free)} of {mebibytes(size)} are free"
    files_left = f"{free_files} of {files} inodes are free, and each file needs one"
    if free >= size // 10 and free_files >= files // 10 and free >= _RELOAD_BYTES:
        return None
    hint = f"delete files, or enlarge the disk: sudo du -xh -d2 {shlex.quote(path)}"
    if path in ("/state", "/var", "/var/lib/containers"):
        hint = _CLEAN_UP
    elif path == _ESP:
        hint = "updates need its space, so remove the files that you added: sudo du -ah /boot"
    elif path in _IN_MEMORY:
        hint = f"it is in memory, so delete files or reboot: sudo du -xh -d2 {path}"
    # The first row that applies decides.
    for is_full, applies, detail in (
        (True, path == "/run" and free < _RELOAD_BYTES, f"{bytes_left}, so systemd cannot reload"),
        (True, free < min(size // 50, _FULL_BYTES), bytes_left),
        (True, free_files < min(files // 50, _FULL_FILES), files_left),
        (False, free < min(size // 10, _LOW_BYTES), bytes_left),
        (False, free_files < min(files // 10, _LOW_FILES), files_left),
    ):
        if not applies:
            continue
        if detail is files_left:
            hint = hint.replace("du -xh", "du -x --inodes")
        if is_full:
            return Problem("disk-full", f"{_title(path)} is full: {detail}", hint, "critical", path)
        return Problem("disk-low", f"{_title(path)} is almost full: {detail}", hint, subject=path)
    return None


def volumes(root: Path, manager: ServiceManager) -> Iterator[Problem]:
    """Yield a problem for each disk that should be in use, but is unusable, locked or not mounted.

    That covers STATE, and the encrypted volumes and mounts that are set up for every boot. A mount
    that the owner has unmounted is no problem.
    """
    yield from _unusable_state(root)
    locked = [
        volume
        for volume in mounts.volumes(root)
        if not _exists(root, f"/dev/mapper/{volume.target}")
    ]
    for volume in locked:
        name = shlex.quote(volume.target)
        if _exists(root, volume.source):
            message = f"the encrypted volume {volume.target} is locked"
            hint = f"unlock it with its recovery key: sudo strakectl encryption bind {name}"
            yield Problem("volume-locked", message, hint, "critical", volume.target)
        else:
            message = f"the disk of the encrypted volume {volume.target} is missing"
            hint = f"attach {volume.source}, or remove its line from {volume.origin}"
            yield Problem("volume-missing", message, hint, "critical", volume.target)
    yield from _absent_mounts(root, manager, any_locked=bool(locked))


def _unusable_state(root: Path) -> Iterator[Problem]:
    # If the boot cannot use STATE, it writes the device to `damaged` and the reason to `volatile`,
    # and keeps all changes in memory.
    if _text(root, "/run/strake/damaged"):
        message = f"{_text(root, '/run/strake/volatile')}: all changes are lost at the next reboot"
        hint = "see `journalctl -k -g preinit`; to erase STATE: sudo strakectl reset"
        yield Problem("state-unusable", message, hint, "critical", "/state")
    elif _text(root, "/run/strake/mirror-failed") and _text(root, "/run/strake/volatile"):
        message = f"{_text(root, '/run/strake/volatile')}: all changes are lost at the next reboot"
        hint = "attach the other disks of the mirror, and reboot"
        yield Problem("state-unusable", message, hint, "critical", "/state")


def _absent_mounts(root: Path, manager: ServiceManager, *, any_locked: bool) -> Iterator[Problem]:
    for mount in mounts.absent(root):
        with suppress(StrakeError):  # The checks of units report that systemd does not answer.
            if _exists(root, "/run/systemd/system") and _was_unmounted(mount.target, manager):
                continue
        message = f"{mount.target} is not mounted"
        hint = f"mount it, or see why that fails: sudo systemctl start {shlex.quote(mount.target)}"
        if mount.source.startswith("/dev/") and not _exists(root, mount.source):
            message += f": {mount.source} is missing{' or locked' if any_locked else ''}"
            hint = f"attach{' or unlock' if any_locked else ''} the disk; if it is gone for good, "
            hint += "remove its line from " if mount.origin == mounts.FSTAB else "disable "
            hint += mount.origin
        yield Problem("not-mounted", message, hint, "critical", mount.target)


def _was_unmounted(name: str, manager: ServiceManager) -> bool:
    """Return whether the owner has unmounted a mount. `name` is its path or its unit.

    systemd also unmounts /data when something that it needs goes away, such as its disk. So the
    owner is taken to have done it if /data was mounted in this boot, and each unit that /data needs
    is active and was started before the unmount.

    There is one exception. A mount such as /data/db also needs the mount above it, /data. If the
    owner has unmounted both, /data is inactive, which would fail the test for /data/db. So an
    inactive /data is accepted if the same test shows that the owner has unmounted /data.
    """
    # "ActiveExit" is when a unit last stopped, and "InactiveExit" when it last began to start.
    unmounted = manager.time(name, "ActiveExit")
    if manager[name].get("ActiveState") != "inactive" or not unmounted:
        return False
    needed = manager.related(name, "Requires", "BindsTo", "StopPropagatedFrom")
    manager.load(needed)
    for other in needed:
        is_active = manager[other].get("ActiveState") == "active"
        if is_active and manager.time(other, "InactiveExit") < unmounted:
            continue
        # Mount units are named after their paths, so the one above has the shorter name.
        is_above = other.endswith(".mount") and len(other) < len(manager[name]["Id"])
        if not (is_above and _was_unmounted(other, manager)):
            return False
    return True


def _host_mounts(root: Path) -> list[mounts.Mounted]:
    """Return the mounts of PID 1, or those of this process if PID 1's cannot be read.

    The service that serves the metrics runs in a sandbox, where its own mounts all look read-only.
    """
    lines = _text(root, "/proc/1/mountinfo").split("\n")
    return [mounts.Mounted(line) for line in lines if line] or mounts.mounted(root)


def _esp_usage(root: Path) -> os.statvfs_result | None:
    """Return the usage of the EFI system partition, or None if it is unknown.

    Looking at /boot would mount it, and frequent checks would keep it mounted. So unless it is
    mounted already, the usage is read from a saved copy of its first sectors.
    """
    try:
        if any(mount.path == _ESP and mount.type in _LOCAL for mount in mounts.mounted(root)):
            return os.statvfs(f"{root}{_ESP}")
        return fat32_usage(Path(f"{root}{_ESP_HEADER}").read_bytes())
    except OSError:
        return None


def _prominence(mount: mounts.Mounted) -> tuple[bool, bool, int]:
    """Return the sort key that chooses which mount of a device names it in messages.

    A mount of the whole file system comes before a bind mount of one directory. Then paths outside
    /mnt and /media come first, and then shorter paths.
    """
    return mount.top != "/", mount.path.startswith(("/mnt/", "/media/")), len(mount.path)


def _title(path: str) -> str:
    return "STATE (/etc, /var and /home)" if path == "/state" else path


def _exists(root: Path, path: str) -> bool:
    return os.path.exists(f"{root}{path}")


def _text(root: Path, path: str) -> str:
    try:
        return Path(f"{root}{path}").read_text(errors="replace").strip()
    except OSError:
        return ""

"""Read-only access to the machine's files, accounts and block devices, for planning."""

from __future__ import annotations

import grp
import json
import os
import pwd
import re
import shutil
import stat
import subprocess
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Protocol

from services.lib.systemd import unit_path

UNIT_DIRECTORIES = (unit_path.PERSISTENT, unit_path.RUNTIME, unit_path.VENDOR)
SYSTEM = "/usr"
DEVICE_TIMEOUT_S = 90
"""The wait for a block device. udev may still be running, and clouds attach volumes late."""
STATE_NUMBER = 5
"""STATE is the last partition of the system. Those behind it are the owner's."""
_AMBIVALENT = 8
"""The exit status of blkid for a device with conflicting signatures."""


@dataclass(frozen=True, slots=True)
class Node:
    """A filesystem node. `kind` is "file", "directory", "link" or "other"."""

    kind: str
    mode: int = 0o644
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True)
class Volume:
    """A disk or partition.

    `kind` is the filesystem type. `partitions` are in the format of `sfdisk --json`.
    """

    kind: str = ""
    label: str = ""
    uuid: str = ""
    table: str = ""
    partitions: tuple[dict[str, object], ...] = ()
    system: bool = False
    """Whether the volume is the system disk, or is on one of the system's own partitions."""
    sector_size: int = 512
    subsystem: str = ""
    """The second label of a LUKS2 header."""
    array: tuple[str, int] | None = None
    """For a member of a RAID array: the array's level, and its number of active devices."""
    size: int = 0
    """The size in bytes, or 0 if it is not known."""


class MachineView(Protocol):
    """The queries that planning needs.

    Paths are absolute. Symlinks are followed, except in the last path component.
    """

    def node(self, path: str) -> Node | None:
        """Return the node at `path`, or None if it does not exist."""

    def content(self, path: str) -> bytes:
        """Return the content of a file."""

    def readlink(self, path: str) -> str:
        """Return the target of a symlink."""

    def listdir(self, directory: str) -> list[str]:
        """List a directory. Return an empty list if it does not exist."""

    def is_read_only(self, path: str) -> bool:
        """Return whether `path` is on a read-only part of the system."""

    def uid(self, name: str) -> int | None:
        """Return the UID of a user, or None if the user does not exist."""

    def gid(self, name: str) -> int | None:
        """Return the GID of a group, or None if the group does not exist."""

    def volume(self, device: str) -> Volume | None:
        """Probe a block device. Return None if it does not exist."""


class LocalMachine:
    """The `MachineView` implementation for the running system, or for a tree under `root`."""

    def __init__(self, root: Path = Path("/"), device_timeout: int = 0) -> None:
        self._root = root
        self._device_timeout = device_timeout

    def node(self, path: str) -> Node | None:
        """Return the result of lstat(2) as a `Node`, or None if the path does not exist."""
        try:
            status = os.lstat(self._resolve(path))
        except (FileNotFoundError, NotADirectoryError):
            return None
        kinds = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "link"}
        kind = kinds.get(stat.S_IFMT(status.st_mode), "other")
        return Node(kind, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid)

    def content(self, path: str) -> bytes:
        """Return the content of a file. Raises OSError if it cannot be read."""
        return self._resolve(path).read_bytes()

    def readlink(self, path: str) -> str:
        """Return the target of a symlink. Raises OSError if `path` is not a symlink."""
        return os.readlink(self._resolve(path))

    def listdir(self, directory: str) -> list[str]:
        """Return the sorted entries of a directory."""
        try:
            return sorted(os.listdir(self._resolve(directory)))
        except FileNotFoundError:
            return []

    def is_read_only(self, path: str) -> bool:
        """Return whether `path` is read-only, after resolving symlinks in its parents."""
        real = os.path.realpath(os.path.dirname(self._resolve(path)))
        inside = os.path.relpath(os.path.join(real, os.path.basename(path)), self._root.resolve())
        # /usr/local is writable. It is usually a symlink into /var, but it is a directory while a
        # system extension has files there.
        if inside.startswith("usr/local/"):
            return False
        return f"/{inside}/".startswith((f"{SYSTEM}/", "/proc/", "/sys/", "/oem/"))

    def uid(self, name: str) -> int | None:
        """Look up a UID through the running system's NSS, regardless of `root`."""
        try:
            return pwd.getpwnam(name).pw_uid
        except KeyError:
            return None

    def gid(self, name: str) -> int | None:
        """Look up a GID through the running system's NSS, regardless of `root`."""
        try:
            return grp.getgrnam(name).gr_gid
        except KeyError:
            return None

    def volume(self, device: str) -> Volume | None:
        """Probe a device with blkid and sfdisk, after waiting up to `device_timeout` s for udev."""
        if self._device_timeout and os.path.exists("/run/udev/control"):
            _output("udevadm", "wait", f"--timeout={self._device_timeout}", device)
        if not os.path.exists(device):
            return None
        fields = _probe(device)
        table = json.loads(_output("sfdisk", "--json", device) or "{}").get("partitiontable", {})
        return Volume(
            kind=fields.get("TYPE", ""),
            label=fields.get("LABEL", ""),
            uuid=fields.get("UUID", ""),
            table=table.get("label", ""),
            partitions=tuple(table.get("partitions", ())),
            system=_is_on_system_disk(device),
            sector_size=table.get("sectorsize", 512),
            subsystem=fields.get("SUBSYSTEM", ""),
            array=_array_of(device) if fields.get("TYPE") == "linux_raid_member" else None,
            size=int(_output("blockdev", "--getsize64", device) or 0),
        )

    def _resolve(self, path: str) -> Path:
        return self._root / path.lstrip("/")


def _probe(device: str) -> dict[str, str]:
    """Return blkid's tags. A device with conflicting signatures must not pass for an empty one."""
    argv = ("blkid", "-p", "-d", "-o", "export", device)
    process = subprocess.run(argv, capture_output=True, text=True, errors="replace", check=False)
    if process.returncode == _AMBIVALENT:
        return {"TYPE": "several filesystem signatures"}
    lines = re.sub(r"\\(.)", r"\1", process.stdout).splitlines()  # blkid escapes spaces in labels
    return dict(line.split("=", 1) for line in lines if "=" in line)


def _array_of(device: str) -> tuple[str, int] | None:
    if not shutil.which("mdadm"):
        return None
    fields = dict(
        re.findall(r"(?m)^(\w+)=(.*)$", _output("mdadm", "--examine", "--export", device))
    )
    return fields.get("MD_LEVEL", ""), int(fields.get("MD_DEVICES", 0))


def _is_on_system_disk(device: str) -> bool:
    """Return whether `device` is a disk with STATE or the root, or is on a system partition."""
    # dm-0 is the root's dm-verity device, and `slaves` lists the partition that it is on.
    roots = [f"/dev/{slot.name}" for slot in Path("/sys/block/dm-0/slaves").glob("*")]
    state = _output("findmnt", "-no", "SOURCE", "/state").strip()
    return is_system(_ancestors(device), _ancestors(state, *roots))


def is_system(own: list[str], system: list[str]) -> bool:
    """Compare the lines of `lsblk --inverse` for a device with those for STATE and the root.

    For /dev/sda6, `own` is `["sda6 part", "sda disk"]`: each line is followed by the device that it
    is on. On a disk of the system, the result is True for the whole disk, for a partition up to
    `STATE_NUMBER`, and for any other partition that the system uses.
    """
    for child, line in pairwise(["", *own]):
        if line.endswith(" disk") and line in system:
            number = re.search(r"(\d+) part$", child)
            if not number or int(number[1]) <= STATE_NUMBER or child in system:
                return True
    return False


def _ancestors(*devices: str) -> list[str]:
    """Return the names and types of the devices, each followed by those that it is on."""
    return _output("lsblk", "--raw", "-nso", "NAME,TYPE", *devices).splitlines()


def _output(*argv: str) -> str:
    """Run a command and return its stdout, ignoring the exit status."""
    process = subprocess.run(argv, capture_output=True, text=True, check=False)
    return process.stdout

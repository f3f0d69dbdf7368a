"""A look at the machine: what is there, and what can be."""

from __future__ import annotations

import grp
import json
import os
import pwd
import stat
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

UNIT_DIRECTORIES = ("/etc/systemd/system", "/run/systemd/system", "/usr/lib/systemd/system")
SYSTEM = "/usr"
DEVICE_TIMEOUT_S = 90
"""At boot, udev may not have named a disk yet, and clouds attach volumes late."""


@dataclass(frozen=True, slots=True)
class Node:
    """What is at a path: `kind` is file, directory, link or other."""

    kind: str
    mode: int = 0o644
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True)
class Volume:
    """A disk or partition. `kind` is that of its file system; `partitions` as sfdisk has them."""

    kind: str = ""
    label: str = ""
    uuid: str = ""
    table: str = ""
    partitions: tuple[dict[str, object], ...] = ()
    system: bool = False
    """The running system is on it."""
    sector_size: int = 512


class Machine(Protocol):
    """What a plan asks. Paths are absolute; links are followed but for the last name."""

    def node(self, path: str) -> Node | None:
        """What is there, or None."""

    def content(self, path: str) -> bytes:
        """A file's content."""

    def target(self, path: str) -> str:
        """Where a link leads."""

    def names(self, directory: str) -> list[str]:
        """The names in a directory; none without one."""

    def fixed(self, path: str) -> bool:
        """Whether nothing can be written there: the system's own partition is read-only."""

    def user(self, name: str) -> int | None:
        """The number of a user."""

    def group(self, name: str) -> int | None:
        """The number of a group."""

    def volume(self, device: str) -> Volume | None:
        """What a device holds, or None where there is no such device."""


class Local:
    """This machine, or a directory that holds one."""

    def __init__(self, root: Path = Path("/"), device_timeout: int = 0) -> None:
        self._root = root
        self._device_timeout = device_timeout

    def node(self, path: str) -> Node | None:
        """What lstat(2) finds."""
        try:
            found = os.lstat(self._at(path))
        except (FileNotFoundError, NotADirectoryError):
            return None
        kinds = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "link"}
        kind = kinds.get(stat.S_IFMT(found.st_mode), "other")
        return Node(kind, stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid)

    def content(self, path: str) -> bytes:
        """Raises OSError where it cannot be read."""
        return self._at(path).read_bytes()

    def target(self, path: str) -> str:
        """Raises OSError where there is no link."""
        return os.readlink(self._at(path))

    def names(self, directory: str) -> list[str]:
        """Sorted."""
        try:
            return sorted(os.listdir(self._at(directory)))
        except FileNotFoundError:
            return []

    def fixed(self, path: str) -> bool:
        """Judged by where the links on the way lead."""
        real = os.path.realpath(os.path.dirname(self._at(path)))
        inside = os.path.relpath(os.path.join(real, os.path.basename(path)), self._root.resolve())
        return f"/{inside}/".startswith((f"{SYSTEM}/", "/proc/", "/sys/", "/oem/"))

    def user(self, name: str) -> int | None:
        """By the name service of the running system, whatever the root is."""
        try:
            return pwd.getpwnam(name).pw_uid
        except KeyError:
            return None

    def group(self, name: str) -> int | None:
        """By the name service, like users."""
        try:
            return grp.getgrnam(name).gr_gid
        except KeyError:
            return None

    def volume(self, device: str) -> Volume | None:
        """Asks blkid and sfdisk, after waiting up to `device_timeout` seconds for udev."""
        if self._device_timeout and os.path.exists("/run/udev/control"):
            _output("udevadm", "wait", f"--timeout={self._device_timeout}", device)
        if not os.path.exists(device):
            return None
        tags = _output("blkid", "-p", "-o", "export", device)
        known = dict(line.split("=", 1) for line in tags.splitlines() if "=" in line)
        table = json.loads(_output("sfdisk", "--json", device) or "{}").get("partitiontable", {})
        return Volume(
            kind=known.get("TYPE", ""),
            label=known.get("LABEL", ""),
            uuid=known.get("UUID", ""),
            table=table.get("label", ""),
            partitions=tuple(table.get("partitions", ())),
            system=_holds_system(device),
            sector_size=table.get("sectorsize", 512),
        )

    def _at(self, path: str) -> Path:
        return self._root / path.lstrip("/")


def _holds_system(device: str) -> bool:
    """Whether the disk of this device is the one that STATE and the root are on."""
    roots = [f"/dev/{slot.name}" for slot in Path("/sys/block/dm-0/slaves").glob("*")]
    state = _output("findmnt", "-no", "SOURCE", "/state").strip()
    return bool(_disks(device) & _disks(state, *roots))


def _disks(*devices: str) -> set[str]:
    """The whole disks that devices are on."""
    lines = _output("lsblk", "--raw", "-nso", "NAME,TYPE", *devices).splitlines()
    return {line for line in lines if line.endswith(" disk")}


def _output(*argv: str) -> str:
    """What a program says; nothing where it finds nothing."""
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    return done.stdout

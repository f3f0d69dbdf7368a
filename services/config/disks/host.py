"""The machine's block devices, tables and programs, for `actions`."""

from __future__ import annotations

import errno
import json
import os
import stat
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from services.config.disks import devices, tables
from services.config.disks.rules import Layout
from services.config.errors import ConfigError
from services.lib import files, proc
from services.lib.runtime import locks
from services.lib.systemd import systemctl


class Host:
    """The running machine. Its files are below `root`."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.root = root

    def path(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def resolve(self, path: str) -> str:
        """Return an absolute path without symlinks."""
        real = Path(os.path.realpath(self.path(path)))
        return str("/" / real.relative_to(self.root))

    def run(self, *argv: str) -> str:
        """Run a program and return its output. Raises ConfigError with its first message."""
        try:
            return proc.run(argv).text
        except proc.ProgramFailed as error:
            raise ConfigError(error.tail.strip().partition("\n")[0] or error.message) from error

    def systemctl(self, *words: str) -> None:
        """Run systemctl. Raises ProgramError."""
        systemctl.run(*words)

    def layout(self) -> Layout:
        """Read the devices and the tables.

        udev's record of a disk's contents can be out of date, so root reads the disk itself.
        """
        rows = self._lsblk("--tree", f"--output={devices.COLUMNS},{devices.CONTENT_COLUMNS}")
        if os.geteuid() == 0:
            columns = f"--output=KNAME,{devices.CONTENT_COLUMNS}"
            probed = self._lsblk("--list", "--properties-by=blkid", columns)
            rows = devices.updated(rows, {row["kname"]: row for row in probed})
        links = (*self.path("/dev/disk/system").glob("*"), *self._root_slots())
        system_nodes = [f"/dev/{link.resolve().name}" for link in links]
        disks = devices.parse(rows, system_nodes)
        return Layout(disks, list(self._entries()), self.resolve)

    def read(self, table: str) -> str:
        """Return a file's text, or "" if it is missing or this ordinary user may not read it."""
        try:
            return self.path(table).read_bytes().decode(errors="surrogateescape")
        except FileNotFoundError:
            return ""
        except PermissionError:
            if os.geteuid() == 0:
                raise
            return ""

    def write(self, table: str, text: str) -> None:
        path = self.path(table)
        mode = stat.S_IMODE(path.stat().st_mode) if path.exists() else 0o644
        files.write(path, text.encode(errors="surrogateescape"), mode=mode)

    def is_busy(self, device: str) -> bool:
        """Ask the kernel, which also knows the mounts of other namespaces and of partitions."""
        try:
            os.close(os.open(self.path(device), os.O_RDONLY | os.O_EXCL))
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            return True
        return False

    def settle(self, device: str) -> None:
        """Wait until udev has seen a device's new contents, because lsblk reports what it knows."""
        if self.path("/run/udev/control").exists():
            self.run("udevadm", "trigger", "--settle", "--action=change", device)

    def locked(self) -> AbstractContextManager[object]:
        """Keep other changes out between a check and the action that relies on it."""
        return locks.held(self.path("/run/disk.lock"), create=0o600)

    def _lsblk(self, *options: str) -> list[devices.Row]:
        return list(json.loads(self.run("lsblk", "--json", "--bytes", *options))["blockdevices"])

    def _root_slots(self) -> Iterator[Path]:
        """Yield the devices below the root's dm-verity mapping, which the kernel creates first."""
        return self.path("/sys/block/dm-0/slaves").glob("*")

    def _entries(self) -> Iterator[tables.Entry]:
        """Yield the lines of fstab and crypttab, and the enabled mount and swap units.

        A mount unit also counts as enabled if its automount unit is.
        """
        for table in (tables.FSTAB, tables.CRYPTTAB):
            yield from tables.table_entries(table, self.read(table))
        links = self.path("/etc/systemd/system").glob("*.*/*")
        enabled = {link.name for link in links if link.parent.suffix in (".wants", ".requires")}
        for name in sorted({name.replace(".automount", ".mount") for name in enabled}):
            if name.endswith((".mount", ".swap")):
                yield tables.unit_entry(name, self.read(f"/etc/systemd/system/{name}"))

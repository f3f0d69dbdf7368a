"""The machine whose settings are read: its files, and what its service manager knows."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from services.lib import proc
from services.lib.systemd import systemctl
from services.lib.text import textfile
from services.update.settings.errors import SettingsError

_TIMEOUT_S = 60
_OEM_DEVICE = "/dev/disk/system/OEM"
_BACKUP_SUFFIXES = ("~", ".bak", ".disabled", ".off", ".old", ".orig", ".save", ".swp", ".md")


@dataclass(frozen=True, slots=True)
class SettingsHost:
    """The system under `root`. Methods take and return paths as that system names them.

    `active_units` are units that the caller knows to be active. `stopped` does not ask systemd
    about those, which can save a request.
    """

    root: Path = Path("/")
    active_units: frozenset[str] = field(default=frozenset(), kw_only=True)

    def path(self, name: str) -> Path:
        """Return the local path of a file of the system."""
        return self.root / name.lstrip("/")

    def read(self, name: str) -> str | None:
        """Return the text of a file, or None if it does not exist.

        Raises:
            SettingsError: the file is unreadable, is a broken link, or is not UTF-8 text.
        """
        path = self.path(name)
        try:
            return textfile.decode(path.read_bytes(), name, SettingsError)
        except OSError as error:
            missing = isinstance(error, FileNotFoundError | NotADirectoryError)
            if missing and not path.is_symlink():
                return None
            raise _unreadable(name, error) from error

    def names(self, directory: str) -> list[str]:
        """Return the sorted names in a directory, without hidden files.

        Raises:
            SettingsError: the directory exists, but cannot be read.
        """
        try:
            found = os.listdir(f"{self.root}/{directory}")
        except (FileNotFoundError, NotADirectoryError):
            return []
        except OSError as error:
            raise _unreadable(directory, error) from error
        return sorted(name for name in found if not name.startswith("."))

    def has(self, name: str) -> bool:
        """Return whether there is a file or a link, even a broken one."""
        return os.path.lexists(f"{self.root}/{name}")

    def is_mask(self, name: str) -> bool:
        """Return whether a unit file is a mask: a link to /dev/null, or an empty file."""
        try:
            return os.stat(f"{self.root}/{name}").st_size == 0
        except OSError:
            return False

    def can_read_oem(self) -> bool:
        """Return False if access to /oem would wait for a partition that the machine lacks.

        /oem is an automount. If autofs is the topmost mount there, the partition is not mounted
        yet, and any access blocks until its device appears.
        """
        table = self.path("/proc/self/mounts")
        mounts = map(bytes.split, table.read_bytes().splitlines() if table.exists() else ())
        # The fields of a line are the device, the mount point, the type, and more.
        kinds = [fields[2] for fields in mounts if fields[1] == b"/oem"]
        awaits_mount = kinds[-1:] == [b"autofs"]
        return not awaits_mount or self.has(_OEM_DEVICE)

    def conditions_hold(self, conditions: Sequence[str]) -> bool:
        """Return whether a unit with these `Condition…=` and `Assert…=` lines would start now.

        Raises:
            ProgramError: systemd-analyze cannot be run.
        """
        argv = ["systemd-analyze", "condition", *conditions]
        return proc.run(argv, check=False, timeout=_TIMEOUT_S).returncode == 0

    def stopped(self, units: Sequence[str]) -> frozenset[str]:
        """Return those of the units that are neither active nor about to start.

        Raises:
            ProgramError: systemd does not answer.
        """
        units = [unit for unit in units if unit not in self.active_units]
        # Only the running system can be asked, and only if systemd runs it.
        if not units or self.root != Path("/") or not self.has("/run/systemd/system"):
            return frozenset()
        states = systemctl.show(units, ("ActiveState", "Job"), _TIMEOUT_S)
        return frozenset(
            unit
            for unit, state in states.items()
            if state.get("Job") == "" and state.get("ActiveState") in ("inactive", "failed")
        )


def is_set_aside(name: str) -> bool:
    """Return whether a file name marks a backup, or a file that was disabled on purpose."""
    return name.endswith(_BACKUP_SUFFIXES) or name.upper() == "README"


def _unreadable(name: str, error: OSError) -> SettingsError:
    hint = ""
    if isinstance(error, PermissionError):
        hint = "run this command with sudo" if os.geteuid() else "make root its owner"
    return SettingsError(f"{name}: cannot be read: {(error.strerror or 'error').lower()}", hint)

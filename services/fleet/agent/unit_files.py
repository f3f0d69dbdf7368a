"""The agent's state under /run, from which a restarted agent recovers.

/run is a tmpfs, so a reboot clears this state along with the running units.

    /run/fleet/units/NAME    a unit file. It is symlinked into /run/systemd/system, under its own
                             name and as its `[Install]` section specifies
    /run/fleet/started/NAME  the Unix time of the last start. It is 0 while the unit is being
                             stopped, and is deleted afterwards
    /run/fleet/runs/NAME     JSON: what became of the unit, and the last stop request it has obeyed
    /run/fleet/volumes/NAME  the variable and, in NAME.conf, the mounts from `image_volumes`
    /run/fleet/variables/NAME/  the variables of the unit's container, for root only
    /run/fleet/registry      JSON: what `continuity` remembers about the registry
    /run/fleet/lease         the expiry time of the machine's lease, on the clock of `now`

fleet's drop-ins for a unit are /run/systemd/system/NAME.d/zz-fleet*.conf.
"""

from __future__ import annotations

import json
import math
import os
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.fleet import unit as units
from services.fleet.unit.names import MAX_NAME_BYTES
from services.lib import files

STATE_DIR = Path("/run/fleet")
SYSTEMD_UNIT_DIR = Path("/run/systemd/system")


def now() -> float:
    """Return CLOCK_BOOTTIME, a monotonic clock that keeps counting during system suspend."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class UnitFiles:
    """The unit files, start times and lease expiry stored in the agent's state directory."""

    def __init__(self, state_dir: Path = STATE_DIR, links: Path = SYSTEMD_UNIT_DIR) -> None:
        self._state_dir = state_dir
        self._links = links
        self._units = state_dir / "units"
        self._started = state_dir / "started"
        self._runs = state_dir / "runs"
        self._volumes = state_dir / "volumes"
        for directory in (self._units, self._started, self._runs, self._volumes):
            directory.mkdir(parents=True, exist_ok=True)
        self._variables = state_dir / "variables"
        self._variables.mkdir(0o700, exist_ok=True)

    def units(self) -> Iterator[tuple[str, str]]:
        """Yield the name and contents of each installed unit."""
        for path in sorted(self._units.iterdir()):
            yield path.name, path.read_text()

    def path(self, name: str) -> Path:
        """Return the path at which a unit's file is installed."""
        return self._units / name

    def volumes(self, name: str) -> Path:
        """Return the path of a file that exists if the unit's image declares volumes."""
        return self._volumes / name

    def has(self, name: str) -> bool:
        """Return whether a unit is installed."""
        return self.path(name).exists()

    def write(self, name: str, text: str) -> None:
        """Install a unit file with its symlinks, and clear its start time.

        The unit never disappears in between, because its timer or socket would then fail.
        """
        self.record_stop(name)
        path = self.path(name)
        before = self._all_links(name)
        self._write_if_changed(path, text)
        links = self._all_links(name)
        self._unlink(name, [link for link in before if link not in links])
        for link in links:
            link.parent.mkdir(parents=True, exist_ok=True)
            with suppress(FileExistsError):
                link.symlink_to(path)

    def has_variables(self, name: str, file_name: str) -> bool:
        return (self._variables / name / file_name).exists()

    def write_variables(self, name: str, contents: Mapping[str, str]) -> None:
        """Replace the files with a unit's variables. `contents` is by file name."""
        directory = self._variables / name
        with suppress(FileNotFoundError):
            shutil.rmtree(directory)
        for file_name, text in contents.items():
            directory.mkdir(exist_ok=True)
            files.write(directory / file_name, text.encode(), mode=0o600)

    def write_drop_in(self, name: str, text: str, suffix: str = "") -> None:
        """Install one of fleet's drop-ins for a unit, or remove it if `text` is empty."""
        path = self._links / f"{name}.d" / f"zz-fleet{suffix}.conf"
        if len(path.parent.name) > MAX_NAME_BYTES:
            return  # A unit with such a long name cannot have drop-ins.
        if text:
            path.parent.mkdir(exist_ok=True)
            self._write_if_changed(path, text)
        else:
            path.unlink(missing_ok=True)

    def remove(self, name: str) -> None:
        """Remove everything that was installed or recorded for a unit, except its variables."""
        self._unlink(name, self._all_links(name))
        with suppress(OSError):
            for path in (self._links / f"{name}.d").glob("zz-fleet*.conf"):
                path.unlink()
            (self._links / f"{name}.d").rmdir()  # Fails if the machine has its own drop-ins there.
        self.record_stop(name)
        (self._runs / name).unlink(missing_ok=True)
        self.volumes(name).unlink(missing_ok=True)
        self.volumes(f"{name}.conf").unlink(missing_ok=True)
        self.path(name).unlink(missing_ok=True)

    def _unlink(self, name: str, links: list[Path]) -> None:
        for link in links:
            if link.is_symlink() and link.readlink() == self.path(name):
                link.unlink()
            if link.parent != self._links:
                with suppress(OSError):
                    link.parent.rmdir()  # Fails if the directory contains other links.

    def _all_links(self, name: str) -> list[Path]:
        """Return the paths of a unit's symlinks: the main link, then the `[Install]` links."""
        file = self._units / name
        install_links = units.links(name, file.read_text()) if file.exists() else ()
        return [self._links / link for link in (name, *install_links)]

    def started(self, name: str) -> float:
        """Return the Unix time of a unit's last start, or 0 if it has not been started."""
        return _read_float(self._started / name)

    def record_start(self, name: str, when: float) -> float:
        """Record a unit's start time, rounded up to a millisecond, and return the stored value."""
        rounded = math.ceil(when * 1000) / 1000
        self._write(self._started / name, str(rounded))
        return rounded

    def stopping(self, name: str) -> bool:
        """Return whether a stop was recorded but has not been completed."""
        return (self._started / name).exists() and not self.started(name)

    def record_stopping(self, name: str) -> None:
        """Record that a unit is about to be stopped."""
        self._write(self._started / name, "0")

    def record_stop(self, name: str) -> None:
        """Clear a unit's start time, so that a later launch starts it again."""
        (self._started / name).unlink(missing_ok=True)

    def run(self, name: str) -> dict[str, Any]:
        """Return what was recorded about a unit's current run."""
        return _read_json(self._runs / name)

    def record_run(self, name: str, fields: dict[str, Any]) -> None:
        """Record what the next agent needs to know about a unit's current run."""
        self._write(self._runs / name, json.dumps(fields))

    @property
    def registry(self) -> dict[str, Any]:
        """What the agent remembers about the registry."""
        return _read_json(self._state_dir / "registry")

    @registry.setter
    def registry(self, fields: dict[str, Any]) -> None:
        self._write(self._state_dir / "registry", json.dumps(fields))

    @property
    def lease(self) -> float:
        """The expiry time of the machine's lease, or 0 if none is recorded."""
        return _read_float(self._state_dir / "lease")

    @lease.setter
    def lease(self, end: float) -> None:
        self._write(self._state_dir / "lease", str(end))

    def _write_if_changed(self, path: Path, text: str) -> None:
        """Write a file, unless that would cause a needless daemon-reload."""
        if not path.exists() or path.read_text() != text:
            self._write(path, text)

    def _write(self, path: Path, text: str) -> None:
        """Write a file atomically. The temporary file stays out of the directory of units."""
        with files.atomic_writer(path, temporary=self._state_dir / f".{os.getpid()}") as file:
            file.write(text.encode())


def _read_float(path: Path) -> float:
    try:
        return float(path.read_text())
    except (FileNotFoundError, ValueError):
        return 0.0


def _read_json(path: Path) -> dict[str, Any]:
    try:
        return dict(json.loads(path.read_text()))
    except (FileNotFoundError, ValueError):
        return {}

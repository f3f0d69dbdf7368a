"""Checks that a unit name on this machine refers to fleet's unit file and to nothing else.

systemd identifies a unit only by its name. If the machine has its own unit of that name, a start
may run the wrong text, and a stop would stop a service that fleet never started.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from services.fleet import unit as units
from services.fleet.agent.reconcile import RUNNING
from services.fleet.agent.unit_files import UnitFiles
from services.fleet.model import Unit
from services.lib.systemd import unit_file
from services.lib.systemd.manager import Systemd
from services.lib.systemd.unit_path import SEARCH_PATH

_REMOVED_TYPES = ("busname", "snapshot")


class Ownership:
    """The checks. Each returns a cause for the user, or an empty string if all is well."""

    def __init__(
        self, files: UnitFiles, systemd: Systemd, search_path: Sequence[str] = SEARCH_PATH
    ) -> None:
        self._files = files
        self._systemd = systemd
        self._search_path = search_path

    async def conflict(self, unit: Unit) -> str:
        """Check whether fleet may install a unit file."""
        name = units.check_name(unit.name)
        if name.type in _REMOVED_TYPES:
            return f"systemd no longer supports {name.type} units"
        installed = self._files.has(unit.name)
        other = self._other_file(unit.name, owner=unit.name)
        if other:
            ours_is_in_use = installed and await self._uses_our_file(unit.name)
            if not ours_is_in_use:
                return _taken(unit.name, other)
        for alias in units.links(unit.name, unit.contents):
            if "/" in alias:
                continue  # A link in a directory such as `.wants` is not an alias.
            if other := self._other_file(alias, owner=unit.name):
                return f"Alias={alias}: {_taken(alias, other)}"
        # systemd creates a slice for any unit that names it, so a running slice proves nothing.
        if not installed and name.type != "slice" and await self._is_running(unit.name):
            return f"the machine already runs its own {unit.name}: rename the unit"
        return ""

    async def displaced(self, name: str) -> str:
        """Check whether the machine's own unit has taken the place of an installed unit."""
        other = self._other_file(name, owner=name)
        if other is None or await self._uses_our_file(name):
            return ""
        if await self._is_running(name) and await self._started_before(name, other):
            return ""  # What runs is still fleet's unit, as the other file came later.
        return _taken(name, other)

    async def overridden(self, name: str) -> str:
        """Check whether a drop-in on the machine replaces the command of an installed service."""
        if not name.endswith(".service"):
            return ""
        for path in map(Path, await self._systemd.get(name, "DropInPaths")):
            with suppress(OSError):
                settings = unit_file.settings(path.read_text(errors="replace"))
                if "ExecStart" in settings.get("Service", {}):
                    return f"{path} changes its ExecStart=: remove the drop-in, or rename the unit"
        return ""

    def _other_file(self, name: str, owner: str) -> Path | None:
        """Return a file, other than the one of the fleet unit `owner`, that defines `name`."""
        ours = str(self._files.path(owner))
        for candidate in filter(None, (name, units.check_name(name).template)):
            for directory in self._search_path:
                path = f"{directory}/{candidate}"
                if os.path.lexists(path) and os.path.realpath(path) != ours:
                    return Path(path)
        return None

    async def _uses_our_file(self, name: str) -> bool:
        fragment = str(await self._systemd.get(name, "FragmentPath"))
        return os.path.realpath(fragment) == str(self._files.path(name))

    async def _is_running(self, name: str) -> bool:
        if not await self._systemd.is_loaded(name):
            return False
        return str(await self._systemd.get(name, "ActiveState")) in RUNNING

    async def _started_before(self, name: str, file: Path) -> bool:
        started_us = await self._systemd.get(name, "InactiveExitTimestamp")
        started = started_us / 1e6
        with suppress(FileNotFoundError):
            return bool(started < file.lstat().st_ctime)
        return True


def _taken(name: str, path: Path) -> str:
    if os.path.realpath(path) == os.devnull:
        return f"{name} is masked on the machine by {path}: unmask it, or rename the unit"
    return f"the machine has its own {name} in {path}: rename the unit"

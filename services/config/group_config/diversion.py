"""Shows the planner the machine as it would be without the cluster's config.

Like dpkg-divert, this sends all reads and writes of a held path to its original. The platform's
config, which is applied at every boot, therefore cannot undo the cluster's, and its latest version
of a file is what comes back when the cluster's config lets go of it.

A path is *held* while the cluster's config manages it. Its *original* is the copy kept meanwhile.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Iterator
from dataclasses import replace

from services.config.apply.steps import MakeLink, Remove, SetHostname, Step, Write
from services.config.desired import DesiredState, Unit
from services.config.group_config import file_copies
from services.config.group_config.store import State, Store
from services.config.hostnames import HOSTNAME
from services.config.machine import MachineView, Node, Volume


class Diversion:
    """A `MachineView` in which the held paths are their originals."""

    def __init__(self, machine: MachineView, store: Store, held: Iterable[str]) -> None:
        self._machine = machine
        self._store = store
        self._held = frozenset(held)

    def holds(self, path: str) -> bool:
        return self._diverted(path) != path

    def _diverted(self, path: str) -> str:
        real = self._real(path) if self._held else path
        if real not in self._held:
            return path
        return f"/{self._store.originals.slot(real).relative_to(self._store.root)}"

    def _real(self, path: str) -> str:
        """Resolve the links in a path's directory, which is the form that held paths have."""
        directory, name = posixpath.split(path)
        real = os.path.realpath(self._store.live.slot(directory))
        real = posixpath.normpath(f"/{os.path.relpath(real, self._store.root.resolve())}/{name}")
        real = "/" + real.lstrip("/")
        # /media and /mnt are bind mounts of directories in /var, which `realpath` does not see.
        return f"/var{real}" if real.startswith(("/media/", "/mnt/")) else real

    def node(self, path: str) -> Node | None:
        return self._machine.node(self._diverted(path))

    def content(self, path: str) -> bytes:
        return self._machine.content(self._diverted(path))

    def readlink(self, path: str) -> str:
        return self._machine.readlink(self._diverted(path))

    def listdir(self, directory: str) -> list[str]:
        names = set(self._machine.listdir(directory))
        if self._held:
            # `_real` leaves the last name alone, so a dummy name is added and removed again.
            real = posixpath.dirname(self._real(f"{directory}/-"))
            held = {posixpath.basename(p) for p in self._held if posixpath.dirname(p) == real}
            names = (names - held) | {name for name in held if self.node(f"{real}/{name}")}
        return sorted(names)

    def is_read_only(self, path: str) -> bool:
        return self._machine.is_read_only(path)

    def uid(self, name: str) -> int | None:
        return self._machine.uid(name)

    def gid(self, name: str) -> int | None:
        return self._machine.gid(name)

    def volume(self, device: str) -> Volume | None:
        return self._machine.volume(device)

    def divert(self, steps: Iterable[Step]) -> Iterator[Step]:
        """Redirect the steps that change a held path to its original."""
        for step in steps:
            if isinstance(step, SetHostname) and self.holds(HOSTNAME):
                step = Write(HOSTNAME, f"{step.name}\n".encode(), 0o644)
            if isinstance(step, Write | MakeLink | Remove):
                step = replace(step, path=self._diverted(step.path))
            yield step


def for_platform(machine: MachineView, store: Store, state: State) -> Diversion:
    """Return the machine as the platform's config sees it. Held directories are not diverted."""
    wanted = store.wanted(state)
    held = (path for path in state.held if not file_copies.is_directory(wanted.slot(path)))
    return Diversion(machine, store, held)


def without_contradictions(desired: DesiredState, state: State) -> DesiredState:
    """Drop what the platform's config says about units and passwords, if the cluster's differs."""

    def reconciled(unit: Unit) -> Unit:
        """Do not start or enable what the cluster stops, nor stop or disable what it runs."""
        if unit.name in state.stopped and unit.command != "stop":
            return replace(unit, command="", enabled=None if unit.enabled else unit.enabled)
        if unit.name in state.running:
            command = "" if unit.command == "stop" else unit.command
            return replace(unit, command=command, enabled=True if unit.enabled else None)
        return unit

    changed_fields = state.accounts.get("originals", {})
    return replace(
        desired,
        units=tuple(map(reconciled, desired.units)),
        users=tuple(
            replace(user, password=None)
            if "password" in changed_fields.get(user.name, ())
            else user
            for user in desired.users
        ),
    )

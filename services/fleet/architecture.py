"""The metadata key `architecture`, by which a unit asks for x86-64 or arm64.

A machine that is not x86-64 declares the key itself. The others get it as an *override*: metadata
that is stored for them in the registry. Every version of fleetd reads overrides, so the key is
right for machines that know no architectures, under any leader, and after a rollback. The override
is set only once a unit asks for the key or an arm64 machine joins, so other clusters never see it.
"""

from __future__ import annotations

from collections.abc import Iterable

from services.fleet.events import Event, MachineGone, MachineSet, UnitSet
from services.fleet.model import Requirements
from services.lib.release import architectures

KEY = "architecture"
DEFAULT = architectures.DEFAULT.name


def declared() -> dict[str, str]:
    """Return the metadata that this machine declares about its architecture."""
    name = architectures.running().name
    return {} if name == DEFAULT else {KEY: name}


def is_asked_for(requirements: Requirements) -> bool:
    """Return whether the placement of a unit depends on the key."""
    return (
        KEY in requirements.metadata
        or requirements.spread == KEY
        or any(affinity.key == KEY for affinity in requirements.affinities)
    )


def misspelling(key: str, value: str) -> str:
    """Return a warning if a pair calls an architecture by another name than ours, or else ""."""
    architecture = architectures.find(value) if key == KEY else None
    return f"write {KEY}={architecture}" if architecture and architecture.name != value else ""


class Unlabelled:
    """Follows the engine's events to find the machines that need the override. It does no I/O."""

    def __init__(self) -> None:
        self._in_use = False
        self._waiting: set[str] = set()

    def after(self, events: Iterable[Event]) -> list[str]:
        """Return the IDs of the machines to label now."""
        for event in events:
            if isinstance(event, UnitSet):
                self._in_use = self._in_use or is_asked_for(event.unit.requirements)
            elif isinstance(event, MachineGone):
                self._waiting.discard(event.machine_id)
            elif isinstance(event, MachineSet):
                self._note_machine(event.machine.id, event.machine.metadata.get(KEY))
        if not self._in_use:
            return []
        machine_ids = sorted(self._waiting)
        self._waiting = set()
        return machine_ids

    def _note_machine(self, machine_id: str, architecture: str | None) -> None:
        if architecture is None:
            self._waiting.add(machine_id)
        else:
            self._waiting.discard(machine_id)
            self._in_use = self._in_use or architecture == architectures.ARM64.name

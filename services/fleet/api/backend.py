"""The backend interface of the API, and the types that it exchanges.

The routes call a `Backend`, which is either the registry in etcd or a mock in memory.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from services.fleet.goals import DrainReport, Intent, PlannedMove, Update
from services.fleet.model import FleetMachine, JobState, Unit
from services.fleet.registry.members import MemberHealth
from services.fleet.unit_state import UnitState
from services.lib.errors import StrakeError


class Unavailable(StrakeError):
    """The registry is unreachable. The API responds with status 503."""


class MachineTimeout(StrakeError):
    """A machine did not respond to a journal or status request in time."""


@dataclass(frozen=True, slots=True)
class ScheduledUnit:
    """A unit with its current state and its machine."""

    unit: Unit
    current: JobState = JobState.INACTIVE
    machine: str = ""
    """The ID of the machine that owns the unit. It is empty for unscheduled and global units."""
    revision: int = field(default=0, compare=False)
    """The unit's modification revision, or 0 if the backend has no revisions."""


@dataclass(frozen=True, slots=True)
class Event:
    """The creation, change or deletion of a unit, a machine or a unit state."""

    kind: str
    """`unit`, `machine` or `state`."""
    name: str
    """The unit name or the machine ID."""
    value: ScheduledUnit | FleetMachine | UnitState | None
    """The new value, or None after a deletion."""
    machine: str = ""
    """The machine ID, for `state` events only."""


@dataclass(frozen=True, slots=True)
class MetadataChange:
    """A change to one metadata key of a machine. An empty value removes the key."""

    machine: str
    key: str
    value: str = ""


@dataclass(frozen=True, slots=True)
class UnitQuery:
    """A request to a machine for the journal or the status of one of its units."""

    unit: str
    lines: int | None = None
    """The number of journal lines to return. None requests `systemctl status` instead."""
    output: str = "short-iso"
    """The value for `journalctl --output`."""
    after: str = ""
    """A journal cursor from an earlier response. Only later entries are returned."""


@dataclass(frozen=True, slots=True)
class QueryResult:
    """A machine's response to a `UnitQuery`."""

    output: str
    trailer: str = ""
    """The journal cursor after the last entry, or the exit status of `systemctl`."""


class Backend(Protocol):
    """A backend of the API. Every method raises Unavailable if the registry is unreachable.

    The caller checks that unit names and machine IDs exist. It is not an error if a unit or machine
    has disappeared since that check.
    """

    async def machines(self) -> Sequence[FleetMachine]:
        """Return the live machines."""

    async def units(self) -> Sequence[ScheduledUnit]:
        """Return all units."""

    async def unit(self, name: str) -> ScheduledUnit | None:
        """Return a unit, or None if it does not exist."""

    async def states(self, unit: str = "") -> Sequence[UnitState]:
        """Return the reported states of all units, or only those of `unit`."""

    async def put(self, unit: Unit) -> None:
        """Create a unit, or replace an existing unit."""

    async def set_desired(
        self, name: str, desired: JobState, known: ScheduledUnit | None = None
    ) -> None:
        """Set a unit's desired state.

        Pass a recently read value as `known` to save a read.
        """

    async def restart(self, name: str) -> None:
        """Restart a unit on every machine that runs it."""

    async def revive(self, name: str) -> None:
        """Start a launched unit again on the machines where it has failed or ended."""

    async def stop(self, name: str) -> None:
        """Make a unit loaded, and stop it even if a timer or another unit has started it."""

    async def destroy(self, name: str) -> None:
        """Stop a unit and remove it from the cluster."""

    async def put_variables(self, name: str, variables_id: str, values: Mapping[str, str]) -> None:
        """Store the variables for a version of a unit, which need not exist yet."""

    async def variables(self, name: str, variables_id: str) -> Mapping[str, str] | None:
        """Return stored variables, or None."""

    async def is_assigned(self, name: str, machine: str) -> bool:
        """Return whether a machine is meant to have a unit."""

    async def update_metadata(self, changes: Sequence[MetadataChange]) -> None:
        """Apply metadata changes to machines. The changes to one machine are atomic."""

    async def cordon(self, machine: str, cordoned: bool) -> None:
        """Mark a machine as unschedulable, or as schedulable again."""

    async def drain(
        self, machine: str, *, force: bool = False, keep_single_writers: bool = False
    ) -> DrainReport:
        """Cordon a machine, have its non-global units moved, and return the first report.

        The options are those of `model.Drain`.
        """

    async def drain_report(self, machine: str) -> DrainReport | None:
        """Return the latest report on a machine's drain, or None if there is none."""

    async def is_moving(self, name: str) -> bool:
        """Return whether a unit is in a move, or a rebalancing that moves it has not ended."""

    async def update(self, update: Update) -> Update:
        """Have an update carried out, and return it with its ID."""

    async def find_update(self, update_id: str) -> Update | None:
        """Return an update with its progress, or None if it is unknown."""

    async def unfinished_updates(self) -> Sequence[Update]:
        """Return the updates that are waiting or under way, the earliest first."""

    async def interruptions(self, intent: Intent) -> Mapping[str, str]:
        """Preview a drain, an update or a similar request, without changing anything.

        Return the units that it would take down for a moment, each with the reason.
        """

    async def obstacle(self) -> str:
        """Return why drains and updates make no progress now, or an empty string."""

    async def recover(
        self, names: Collection[str], discard: bool, trust_workers: bool = False
    ) -> None:
        """Submit the named units, which machines keep running although the registry has lost them.

        With `discard`, the machines obey the registry instead, and stop the units that it lacks. A
        worker, a machine that is no member of etcd, is trusted less than a member. So a unit file
        that only a worker has is accepted only with `trust_workers`.
        """

    async def etcd_health(self) -> Sequence[MemberHealth]:
        """Check the members of the etcd cluster. This never raises Unavailable."""

    async def global_targets(self, name: str) -> Sequence[str]:
        """Return the IDs of the machines that have a global unit, or are about to get it."""

    async def rebalance(self) -> Sequence[PlannedMove]:
        """Have the units spread evenly, and return the moves that are to be made."""

    async def explain(self, name: str) -> Sequence[str]:
        """Return the reasons for a unit's placement, or for why it is pending."""

    async def query_machine(self, machine: str, query: UnitQuery) -> QueryResult:
        """Fetch a unit's journal or status from a machine. Raises MachineTimeout."""

    async def events(self) -> AsyncIterator[Event]:
        """Return a stream of all later changes. The stream ends if its consumer falls behind."""

"""What one request, or a silence, has changed about a machine. `lifecycle` returns it."""

from __future__ import annotations

from dataclasses import dataclass, field

from services.update_server.model import Event, EventKind, MachineRecord, State
from services.update_server.policy.decision import Decision
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.waits import Wait


@dataclass(slots=True)
class Change:
    """A machine's new record, the new entries of its timeline, and the answer to its check.

    Attributes:
        alarms: the entries that operators must learn of. A repeated failure is not among them.
        clones: a sign in this request that several machines share the ID, or empty.
        origin: the group that granted the machine's update, if it is at hand.
    """

    machine: MachineRecord
    now: float
    events: list[Event] = field(default_factory=list)
    alarms: list[Event] = field(default_factory=list)
    decision: Decision | None = None
    clones: str = ""
    origin: GroupState | None = None

    def log(self, event: Event) -> Event:
        """Complete an event with the time and the machine's facts, and add it to the timeline."""
        machine = self.machine
        event = Event(
            event.kind,
            self.now,
            machine.app_id,
            machine.group_id,
            machine.id,
            machine.version,
            event.target,
            event.event_type,
            event.event_result,
            event.error_code,
            event.detail,
            event.event_id,
        )
        self.events.append(event)
        return event

    def enter(self, state: State) -> None:
        """Set the machine's state."""
        if self.machine.state is not state:
            self.machine.state = state
            self.machine.changed_at = self.now

    def explain(self, wait: Wait | None) -> None:
        """Set or clear the machine's reason."""
        self.machine.reason, self.machine.reason_text = (
            (wait.reason.value, wait.text) if wait else ("", "")
        )


def end_order(change: Change, why: str) -> None:
    machine = change.machine
    change.log(Event(EventKind.ORDER_CANCELLED, target=machine.ordered_version or "", detail=why))
    machine.ordered_version = machine.ordered_at = None

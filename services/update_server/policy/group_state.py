"""A group with its rollouts, as it is loaded to decide its machines' update checks."""

from __future__ import annotations

from dataclasses import dataclass, field

from services.update_server.model import Group, MachineRecord, Participant, Rollout, RolloutState
from services.update_server.model.files import ServedFiles
from services.update_server.policy import rollouts, stages
from services.update_server.policy.catalog import Catalog
from services.update_server.policy.limits import Usage


@dataclass(slots=True)
class GroupState:
    """Everything about a group that a decision, or the count of its outcome, depends on.

    Attributes:
        earlier: the latest rollout of each other version, by version. Only the rollouts that matter
            for the machines being decided are loaded.
        participants: those machines' records, by the rollout's version and the machine's ID.
        steady_since: when the server's clock last jumped. The time for which a machine has tested
            a barrier counts only from then.
    """

    catalog: Catalog
    group: Group
    rollout: Rollout | None = None
    usage: Usage = field(default_factory=Usage)
    files: ServedFiles = field(default_factory=ServedFiles)
    earlier: dict[str, Rollout] = field(default_factory=dict)
    participants: dict[tuple[str, str], Participant] = field(default_factory=dict)
    steady_since: float = 0.0

    def rollout_of(self, version: str) -> Rollout | None:
        """Return the group's latest rollout of a version."""
        is_current = self.rollout is not None and self.rollout.version == version
        return self.rollout if is_current else self.earlier.get(version)

    def put(self, rollout: Rollout) -> None:
        """Replace the group's latest rollout of a version with its new state."""
        if self.rollout is not None and self.rollout.version == rollout.version:
            self.rollout = rollout
        else:
            self.earlier[rollout.version] = rollout

    def may_widen(self, rollout: Rollout) -> bool:
        """Return whether a rollout may go on through its stages.

        The current rollout may do so while it is running or finished. A rollout that a newer one
        has replaced may do so if the newer one is not paused, and it is still in `group.earlier`.
        """
        if self.rollout is None or rollout.version == self.rollout.version:
            return rollout.state in rollouts.SERVING
        is_paused = self.rollout.state is RolloutState.PAUSED
        return rollout.version in self.group.earlier and not is_paused

    def is_proven(self, version: str, machine: MachineRecord) -> bool:
        """Return whether an earlier rollout has reached all machines of a machine's variant."""
        rollout = self.earlier.get(version) if version in self.group.earlier else None
        return rollout is not None and stages.of_machine(rollout, machine).percent >= 100

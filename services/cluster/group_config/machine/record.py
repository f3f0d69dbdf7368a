"""What fleetd remembers about the machine's config, across its own restarts and reboots."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from services.cluster.group_config import keys, model
from services.cluster.group_config.machine.jobs import Jobs
from services.cluster.group_config.model import Layer, State, Status, Target

_FILE = "agent.json"
_MAX_RECENT = 3
_MAX_NOTES = 50


@dataclass(frozen=True, slots=True)
class Record:
    """The stored state.

    While a target is being applied, `status.metadata` has the machine's fleet metadata from before
    that target. `end` compares it with the metadata afterwards, to see what the layers changed.
    """

    status: Status = field(default_factory=Status)
    pending: tuple[Layer, ...] = ()
    """The layers of the target that is being applied."""
    shadowed: Mapping[str, str] = field(default_factory=dict)
    """The original values of the metadata keys that layers have changed.

    If a layer changes `role` from web to db and adds `disk=ssd`, it is {"role": "web", "disk": ""}.
    """
    recent: tuple[tuple[str, ...], ...] = ()
    """The digests of the last few sets of layers, whose texts are kept for a revert."""

    def begin(self, target: Target, metadata: Mapping[str, str]) -> Record:
        """Return the record for the time during which a target is applied."""
        status = Status(target.serial, State.APPLYING, self.status.layers, metadata=metadata)
        return replace(self, status=status, pending=target.layers)

    def end(self, result: Mapping[str, Any], metadata: Mapping[str, str]) -> Record:
        """Return the record after the pending target, given its result and the metadata now.

        `result` is what the config service's job has reported. It is empty if the job was
        interrupted before it changed anything, and the target then counts as postponed.
        """
        state = State(result.get("state", State.POSTPONED))
        detail = result.get("detail", "" if result else "it was interrupted before any change")
        notes = tuple(result.get("notes", ())[:_MAX_NOTES])
        status = Status(self.status.serial, state, self.status.layers, detail, notes=notes)
        if state is not State.APPLIED:
            return replace(self, status=status, pending=())
        digests = tuple(layer.digest for layer in self.pending)
        # `concerns_metadata` says that the old or the new configs may set fleet's metadata. Every
        # change of the metadata while the target was applied is then attributed to the configs.
        # Otherwise no config sets any, and all of the metadata is the machine's own.
        shadowed = {}
        if result.get("concerns_metadata", True):
            shadowed = model.shadow(self.shadowed, self.status.metadata, metadata)
        # If the machine has left a group, forget the earlier sets of layers, so that their files
        # are deleted. The config of that group may contain its secrets.
        groups_before = {layer.group for layer in self.status.layers}
        groups_left = groups_before - {layer.group for layer in self.pending}
        earlier = () if groups_left else (older for older in self.recent if older != digests)
        return Record(
            replace(status, layers=self.pending),
            shadowed=shadowed,
            recent=(*earlier, digests)[-_MAX_RECENT:],
        )


def load(jobs: Jobs) -> Record | None:
    """Return the stored record, or None if the machine is new or the file is damaged."""
    try:
        stored = json.loads((jobs.directory / _FILE).read_bytes())
        return Record(
            keys.decode_status(json.dumps(stored["status"]).encode()),
            keys.decode_layers(stored["pending"]),
            dict(stored["shadowed"]),
            tuple(map(tuple, stored["recent"])),
        )
    except (OSError, *keys.DECODE_ERRORS):
        return None


def save(record: Record, jobs: Jobs) -> None:
    """Store the record. Raises OSError."""
    jobs.write(jobs.directory / _FILE, json.dumps(asdict(record)).encode())

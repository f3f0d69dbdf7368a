"""Keep the hosts' copies of a deployment's record up to date while `gear deploy` runs.

The record says where the deployment's containers and volumes are. Each save raises its serial
number, so that a later command can tell which host has the newest copy.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from services.containers.client import Client
from services.containers.deploy import record as records
from services.containers.deploy.record import Record
from services.containers.deploy.survey import SurveyedHost, each


@dataclass
class RecordStore:
    """The record of one deployment, and the machines that get a copy of it, by machine ID."""

    client: Client
    machines: Mapping[str, SurveyedHost]
    record: Record
    """What the hosts were last told. After an error, some of them may have missed it."""

    def save(self, record: Record, leaving: Collection[str] = ()) -> None:
        """Send the record to each machine, or delete the machine's copy if none is needed there.

        `leaving` are the machines that are no longer hosts of the deployment. Such a machine keeps
        a copy only if it still has the deployment's data, or an image for a rollback. A record
        with neither containers nor data is deleted from all machines.
        """
        record = replace(record, serial=self.record.serial + 1)
        self.record = record
        document = records.to_json(record)
        path = f"/deployment/{record.name}"
        # `current` has the deployed containers, and `claims` any further ones that a run is about
        # to create or has left behind. `current_hosts` and `copies` list the data.
        is_empty = not (record.current or record.claims or record.current_hosts or record.copies)

        def save_on(machine: SurveyedHost) -> None:
            if is_empty or (machine.id in leaving and not record.is_needed_on(machine.id)):
                self.client.request(machine.host, "DELETE", path)
            else:
                self.client.request(machine.host, "PUT", path, document)

        each(self.client, self.machines.values(), save_on)

    def moved(self, volume: str, source: SurveyedHost, target: SurveyedHost) -> None:
        """Record that a volume's data is on another host, before anything there writes to it.

        What stays on the source is listed among the record's outdated `copies`.
        """
        old = (source.id, volume)
        new = (target.id, volume)
        current_hosts = (self.record.current_hosts - {old}) | {new}
        copies = (self.record.copies - {new}) | {old}
        self.save(replace(self.record, current_hosts=current_hosts, copies=copies))

"""Remove a deployment's volumes, for `gear deploy --remove --volumes` and `gear delete --volumes`.

A volume is removed if the Compose file has declared it as its own, or if gear has named it after a
container. External volumes stay, and so do those that a container outside the deployment mounts.

The deployment's stored record says which hosts have its volumes, including the outdated copies that
moves have left.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from services.containers.api.errors import Conflict
from services.containers.api.messages import Progress
from services.containers.deploy.record import Record
from services.containers.deploy.record_store import RecordStore
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.survey import SurveyedHost
from services.containers.model.names import volume_owner

_Volumes = list[tuple[SurveyedHost, str]]


def choose_volumes(
    request: DeployRequest, record: Record, machines: Mapping[str, SurveyedHost], say: Progress
) -> _Volumes:
    """Return the volumes that only this deployment has. Tell the user which go and which stay."""
    description = request.description
    declared = (record.own_volumes | description.own_volumes) - description.external_volumes
    chosen = []
    for machine_id, machine in machines.items():
        # `containers` has only the deployment's own, while `mounts` covers the whole host.
        all_containers = {mount.container for mount in machine.mounts}
        foreign_containers = all_containers - machine.containers.keys()
        known = _known_volumes(record, machine_id, machine)
        for volume in sorted(machine.volumes & (known | declared)):
            users = {mount.container for mount in machine.mounts if mount.source == volume}
            foreign_users = users & foreign_containers
            label = f"the volume {volume} on {machine.host}"
            is_named_after_container = bool(volume_owner(volume))
            if foreign_users:
                say(f"keep {label}, which {min(foreign_users)} uses")
            elif volume in declared or is_named_after_container:
                say(f"{'would' if request.dry_run else 'will'} remove {label}")
                chosen.append((machine, volume))
            else:
                say(f"keep {label}, which is external, or not known to be the project's own")
    return chosen


def _known_volumes(record: Record, machine_id: str, machine: SurveyedHost) -> set[str]:
    """Return a machine's volumes that the record lists, or that the deployment mounts there."""
    recorded = record.current_hosts | record.copies
    known = {volume for recorded_key, volume in recorded if recorded_key == machine_id}
    known.update(mount.source for mount in machine.mounts if mount.container in machine.containers)
    return known


def remove_volumes(store: RecordStore, volumes: _Volumes, say: Progress) -> None:
    """Remove volumes, and take them out of the record. Raises StrakeError.

    A volume that a host refuses to remove, because it is in use, only gives a warning. The record
    is saved even after an error, so that it no longer lists the volumes that are gone.
    """
    removed = set()
    try:
        for machine, volume in volumes:
            query = {"deployment": store.record.name}
            try:
                store.client.request(machine.host, "DELETE", f"/volume/{volume}", query=query)
            except Conflict as error:
                say(f"warning: {error.message}")
                continue
            removed.add((machine.id, volume))
    finally:
        record = store.record
        mounts = (mount for mount in record.mounts if (mount.machine, mount.source) not in removed)
        store.save(
            replace(
                record,
                current_hosts=record.current_hosts - removed,
                copies=record.copies - removed,
                former_places=record.former_places - removed,
                mounts=frozenset(mounts),
            )
        )

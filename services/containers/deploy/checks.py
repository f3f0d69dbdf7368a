"""Refuse a plan that the hosts could not store or start, before anything changes."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from services.containers.api.errors import Conflict
from services.containers.api.routes import MAX_DEPLOYMENT_BYTES
from services.containers.client import Client
from services.containers.deploy import record as records
from services.containers.deploy.description import Description
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import Record, Revision
from services.containers.deploy.survey import SurveyedHost

_SPARE_BYTES = 32 << 10
"""Room in a record for the names of containers (`claims`) and volumes that a run adds."""


def check_size(wanted: Description, record: Record, sites: Sequence[str]) -> None:
    """Refuse a version whose record the hosts could not store, now or at its next update.

    A record has two versions. Now they are the deployed and the new one. At the next update,
    they are the new one and its successor, which is assumed to be as large. The image IDs are
    not known yet, so placeholders of the same length are measured.
    """
    image_ids = {instance.id: "0" * 64 for instance in wanted.instances}
    new = Revision(wanted, tuple(sites), image_ids)
    size = _SPARE_BYTES + max(
        len(json.dumps(records.to_json(replace(record, current=new, previous=other))))
        for other in (record.current, new)
    )
    if size > MAX_DEPLOYMENT_BYTES:
        raise Conflict(
            f"two versions of {record.name} take {size} bytes, but gear accepts"
            f" {MAX_DEPLOYMENT_BYTES}",
            "put large files and variables into a volume, or split the deployment",
        )


def check_host(client: Client, machine: SurveyedHost, steps: Sequence[Step]) -> list[str]:
    """Let a host refuse containers that could not start. Return the directories it would make."""
    bodies = [
        replace(step, variables={}).body(exact=False)
        for step in steps
        if step.machine is machine and step.action not in (Action.KEEP, Action.DELETE)
    ]
    if not bodies:
        return []
    body = {"Containers": bodies, "Peers": sorted(machine.containers)}
    found = client.request(machine.host, "POST", "/deployments/check", body).data
    return list((found or {}).get("MissingPaths", ()))  # Base 2027-01-04 sends no body.

"""The warnings that `gear deploy` gives about a plan, apart from those about the safety of data.

Some warnings hold for as long as the file stays the same. Each of those is given only once, and the
deployment's stored record remembers it by its `key_of`. Others concern only this run.
"""

from __future__ import annotations

import os
import re
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

from services.containers.deploy import plan
from services.containers.deploy.description import Description
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import Record
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.scope import Scope, readable_records
from services.containers.lifecycle import guards


def key_of(warning: str) -> str:
    """Return what a record keeps of a warning. It stays the same when the file's lines move."""
    text = re.sub(r"^.*?:[0-9]+: ", "", warning, count=1)  # Drop "FILE:LINE: ".
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"


def about_project(steps: Sequence[Step]) -> Iterator[str]:
    """Yield the warnings that hold for as long as the file and its hosts stay as they are."""
    machines = (step.machine for step in steps if step.action is not Action.DELETE)
    for machine in dict.fromkeys(machines):
        yield from plan.ambiguous_names(steps, machine)


def about_changes(
    request: DeployRequest, record: Record, wanted: Description, steps: Sequence[Step]
) -> Iterator[str]:
    """Yield the warnings about this run."""
    yield from request.ignored_images(record)
    if wanted.is_project and not request.rollback:
        yield from _dropped_services(record, wanted, steps)
    if request.pull and any(component.build for component in wanted.components.values()):
        yield "--pull leaves out the base images of builds; pull those on the host with podman"
    # An older gear left the containers' IP addresses to podman. One update gives them fixed ones.
    if any("stable address" in step.reasons for step in steps):
        yield (
            "the containers' addresses change for the last time; afterwards, restart any"
            " proxy that keeps the old ones"
        )
    yield from plan.lost_variables(steps, record)
    for step in steps:
        yield from _dropped_volumes(step, dry_run=request.dry_run)
    if request.rollback and _has_release_steps(record.deployed):
        yield "a rollback does not undo what release steps have done to the data"


def _dropped_services(record: Record, wanted: Description, steps: Sequence[Step]) -> Iterator[str]:
    deleted = {step.name for step in steps if step.action is Action.DELETE}
    for instance in record.deployed.instances:
        if instance.id in deleted and instance.component not in wanted.components:
            yield f"{instance.id} has left the file, so gear deletes it; its volumes stay"


def _has_release_steps(description: Description) -> bool:
    return any(
        component.is_job or component.template.settings.release
        for component in description.components.values()
    )


def _dropped_volumes(step: Step, *, dry_run: bool) -> Iterator[str]:
    """Warn of the data that a container no longer mounts at the same path after a step.

    A host gives this warning itself when it updates a container. It does that
    better, because it sees which volumes the new image declares. So the command warns only in a dry
    run, and when the container moves away from the machine `step.source`.
    """
    holder = step.source or step.machine  # The machine that has the container now.
    host_does_not_warn = dry_run or step.source
    if host_does_not_warn and step.action in (Action.UPDATE, Action.MOVE):
        old = holder.containers[step.name].container
        # Assume that the new image declares the same volumes as the old one.
        new = replace(step.container, image_volumes=old.image_volumes)
        paths = {mount.path for mount in new.mounts}
        unmounted = (mount.source for mount in old.mounts if mount.path not in paths)
        directories = (source for source in unmounted if source.startswith("/"))
        yield from guards.dropped_volumes(old, new, {*holder.volumes, *directories})


def former_project(request: DeployRequest, scope: Scope) -> Record | None:
    """Return the record of a project that may be this new one under an earlier name, or None.

    For example, the user renames the directory shop to store. The Compose project is then called
    store, and would start with empty volumes. Another project is a candidate in two cases:

    - It was deployed from the same path as this one.
    - Its file no longer exists, it had the same services, and this project is named after its
      directory.

    A project that has been removed is a candidate only if it has left volumes. Nothing is looked
    for if this project is deployed already, or if the user has passed `--name`.
    """
    if scope.stored.current or request.has_chosen_name or not scope.wanted.is_project:
        return None
    for machine in scope.survey.machines.values():
        for other in readable_records(machine):
            if other.name != scope.stored.name and _may_be_former(other, request, scope.wanted):
                return other
    return None


def _may_be_former(other: Record, request: DeployRequest, wanted: Description) -> bool:
    # The record of a removed project lists its services in `former`, as in shop-db.
    removed = {name.removeprefix(f"{other.name}-") for name in other.former}
    services = set(other.deployed.components) or removed
    is_gone = other.origin.startswith("/") and not os.path.exists(other.origin)
    has_moved = is_gone and services == wanted.components.keys()
    # `current_hosts` has pairs of a machine and either a volume's name or a directory's path.
    has_volumes = any(not place.startswith("/") for _, place in other.current_hosts)
    is_related = other.origin == request.origin or (has_moved and request.has_derived_name)
    return is_related and bool(other.current or has_volumes)

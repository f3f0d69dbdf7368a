"""Answers questions about this host's images, volumes and containers from the stored deployments.

Each deployment has a JSON *record* in /var/lib/gear/deployments. One that cannot be read is
skipped. `deploy.record` defines the format, of which these keys matter here:

- `Current` and `Previous`: the last two versions, each with its instances and image IDs.
- `Claims`: [machine ID, container] for further containers, such as those of an unfinished run.
- `Homes`: [machine ID, volume] for the current copy of each volume.
- `Copies`: the same for the outdated copies that moves have left.
- `FormerPlaces`: the same for the volumes and directories that data has moved away from.
- `Contacts`: for each machine ID, a list that starts with the host's name.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any

from services.containers.client import projects
from services.containers.host import paths
from services.lib.systemd import machine_id

_UNREADABLE = (OSError, ValueError, LookupError, TypeError, AttributeError)


def deployed_images(document: Any) -> set[str]:
    """Return the images of a record's current and previous version."""
    with suppress(*_UNREADABLE):
        revisions = [document[key] for key in ("Current", "Previous") if document[key]]
        return {image for revision in revisions for image in revision["ImageIds"].values()}
    return set()


def images() -> set[str]:
    """Return the images that a deployment runs, or would run after a rollback."""
    return {image for document in _documents() for image in deployed_images(document)}


def outdated_copies(volumes: Collection[str]) -> dict[str, str]:
    """Return those of this host's `volumes` that are outdated copies.

    Each maps to the name of the host to which a deployment has moved the data.
    """
    if not volumes:
        return {}
    moved_to = {}
    for document in _documents():
        with suppress(*_UNREADABLE):
            for machine, volume in document["Homes"]:
                if volume in volumes and [machine_id.find(), volume] in document["Copies"]:
                    moved_to[volume] = document["Contacts"][machine][0]
    return moved_to


def is_left_behind(place: str) -> bool:
    """Return whether a deployment's data has moved away from a place of this host."""
    for document in _documents():
        with suppress(*_UNREADABLE):
            if [machine_id.find(), place] in document["FormerPlaces"]:
                return True
    return False


def users_of(volume: str) -> set[str]:
    """Return the deployments that have data in a volume of this host, also after their removal."""
    found = set()
    for document in _documents():
        with suppress(*_UNREADABLE):
            if [machine_id.find(), volume] in document["Homes"]:
                found.add(document["Name"])
    return found


def containers_named(name: str) -> list[str]:
    """Return the containers of a Compose project, or of one of its services."""
    return projects.containers_named(name, _documents())


def is_in_project(name: str) -> bool:
    return any(projects.service_of(name, document) for document in _documents())


def peers_of(name: str) -> set[str]:
    """Return all containers of the deployment to which the container `name` belongs.

    The result includes `name`. It is empty for a container that belongs to no deployment.
    """
    return {peer for names in map(members, _documents()) if name in names for peer in names}


def members(document: Any) -> set[str]:
    """Return the containers of a record, on all of its hosts."""
    found = claims(document)
    with suppress(*_UNREADABLE):
        found.update(instance["Id"] for instance in document["Current"]["Deployment"]["Instances"])
    return found


def claims(document: Any) -> set[str]:
    """Return the containers that a record's run is creating or deleting."""
    with suppress(*_UNREADABLE):
        return {name for _, name in document["Claims"]}
    return set()


def all_claims() -> set[str]:
    return {name for document in _documents() for name in claims(document)}


def restarting_with_others() -> set[str]:
    """Return the containers whose `depends_on` has `restart: true`."""
    found: set[str] = set()
    for document in _documents():
        with suppress(*_UNREADABLE):
            current = document["Current"]
            for instance in current["Deployment"]["Instances"]:
                if instance["From"] in current["RestartsWith"]:
                    found.add(instance["Id"])
    return found


def _documents() -> Iterator[Any]:
    for path in sorted(paths.real(paths.DEPLOYMENTS).glob("[!.]*.json")):
        with suppress(OSError, ValueError):
            yield json.loads(path.read_bytes())

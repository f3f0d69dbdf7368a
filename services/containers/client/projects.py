"""Find the containers of a Compose project, so that a command can take the project's name."""

from __future__ import annotations

from contextlib import suppress
from graphlib import TopologicalSorter

from services.containers.api.errors import NotFound
from services.containers.client.client import Client
from services.containers.client.locator import Locator


def members(client: Client, project: Locator) -> list[Locator]:
    """Return a project's containers in start order, or none if the host has no such project."""
    with suppress(NotFound, LookupError, TypeError):
        survey = client.request(project.host, "GET", "/deployments").data
        current = survey["Deployments"][project.name]["Current"]["Deployment"]
        if current["OneHost"] and project.name not in survey["Containers"]:
            needs = {
                component["Name"]: component.get("DependsOn", ())
                for component in current["Containers"]
            }
            return [
                project._replace(name=instance["Id"])
                for service in TopologicalSorter(needs).static_order()
                for instance in current["Instances"]
                if instance["From"] == service and instance["Id"] in survey["Containers"]
            ]
    return []

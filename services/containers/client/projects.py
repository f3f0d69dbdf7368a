"""Find the containers of a Compose project, so that a command can take a project or a service.

For example, in the project shop, `shop` means all of its containers, and `web` or `shop-web` means
shop-web-1. The names come from the *records*: the JSON documents that a host stores about its
deployments. In a record, `OneHost` marks a Compose project.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from graphlib import TopologicalSorter
from typing import Any, NamedTuple

from services.containers.api.errors import Invalid
from services.containers.client.client import Client
from services.containers.client.locator import LOCAL, Host, Locator
from services.containers.model.container import NAME_LABEL
from services.lib.errors import StrakeError


def records(client: Client, host: Host) -> dict[str, Any]:
    """Return the records of a host's deployments, by name.

    If the host has both a deployment and a container called shop, the name means the container, and
    the deployment is left out.
    """
    survey = _survey(client, host)
    deployments = survey["Deployments"].items()
    return {name: record for name, record in deployments if name not in survey["Containers"]}


def is_project(record: Any, *, or_removed: bool = False) -> bool:
    """Return whether a stored record is that of a Compose project.

    After a deployment has been removed, its record has no `Current` version, and so does not tell
    what kind it was. The function then returns the value of `or_removed`.
    """
    if current := record.get("Current"):
        return bool(current["Deployment"].get("OneHost"))
    return or_removed


def members(client: Client, target: Locator, *, services: bool = False) -> list[Locator]:
    """Return a project's containers in start order, or none if the host has no such project.

    Args:
        services: whether the name may also be that of a service.
    """
    survey = _survey(client, target.host)
    is_candidate = services or target.name in survey["Deployments"]
    # A container's own name wins over a project or a service of the same name.
    if target.name in survey["Containers"] or not is_candidate:
        return []
    names = containers_named(target.name, survey["Deployments"].values())
    return [target._replace(name=name) for name in names if name in survey["Containers"]]


def of_working_directory(client: Client) -> list[str]:
    """Return the names of the projects on this host whose file is in the working directory."""
    deployments = _survey(client, LOCAL)["Deployments"].items()
    return [name for name, record in deployments if is_project(record) and _is_here(record)]


def first_of_service(client: Client, target: Locator) -> Locator:
    """Return the first container of a service, or `target` itself if the name matches nothing.

    The name may also be that of a project. If the project shop has only the service web, `shop`
    gives shop-web-1. If it has several services, `shop` works only if one of them is called shop
    too, and gives shop-shop-1. Otherwise, this raises Invalid.
    """
    containers = members(client, target, services=True)
    # Without its number, a container's name is that of its service: shop-web-1 gives shop-web.
    services = {member.name.rpartition("-")[0] for member in containers}
    if len(services) < 2:
        return containers[0] if containers else target
    # The name means a project with several services. Look for a service with the project's name.
    project = _survey(client, target.host)["Deployments"].get(target.name)
    if project:
        for instance, names in _instances(project["Current"]["Deployment"]):
            if target.name in names:
                return target._replace(name=instance)
    choices = ", ".join(member.name for member in containers)
    raise Invalid(f"{target.name} is a project with several services", f"name one of {choices}")


def containers_named(name: str, documents: Iterable[Any]) -> list[str]:
    """Return the containers of a project, or of `SERVICE`, `PROJECT-SERVICE` or a `container_name`.

    `documents` are a host's records. If the projects shop and blog both have a service web, `web`
    means the service of the project whose file is in the working directory. If neither file is
    there, this raises Invalid.
    """
    by_project: dict[str, list[str]] = {}
    local_match: list[str] = []
    for document in documents:
        # This skips the records that are damaged, removed, or not those of Compose projects.
        with suppress(LookupError, TypeError, OSError):
            instances = list(_instances(document["Current"]["Deployment"]))
            if document["Name"] == name:
                return [instance for instance, _ in instances]
            if found := [instance for instance, names in instances if name in names]:
                by_project[document["Name"]] = found
                if _is_here(document):
                    local_match = found
    if len(by_project) > 1 and not local_match:
        choices = " or ".join(f"{project}-{name}" for project in sorted(by_project))
        raise Invalid(f"several projects have a service {name}", f"write {choices}")
    return local_match or next(iter(by_project.values()), [])


def service_of(container: str, record: Any) -> str:
    """Return the service of a project's container, or "" if the record has no such container."""
    with suppress(LookupError, TypeError, AttributeError):
        if is_project(record):
            for instance in record["Current"]["Deployment"]["Instances"]:
                if instance["Id"] == container:
                    return str(instance["From"])
    return ""


def find(client: Client, target: Locator) -> tuple[Any, set[str]]:
    """Return the record of the project to which a name belongs, or None, and the named services.

    The set is empty if the name is that of the whole project.
    """
    survey = _survey(client, target.host)
    documents = [record for record in survey["Deployments"].values() if record]
    is_container = target.name in survey["Containers"]
    names = [target.name] if is_container else containers_named(target.name, documents)
    for record in documents:
        if services := {service_of(name, record) for name in names} - {""}:
            return record, set() if record["Name"] == target.name else services
    return None, set()


class Selection(NamedTuple):
    """Some containers of one project."""

    document: Any
    """The project's record."""
    services: dict[str, str]
    """The service of each of the containers."""


def running(client: Client, targets: Iterable[Locator]) -> dict[Locator, Selection]:
    """Return those of some containers that belong to a project and are not stopped, by project.

    A host that does not respond is skipped, because the caller's own request reports it.
    """
    by_project: dict[Locator, Selection] = {}
    for target in targets:
        with suppress(StrakeError):
            for name, record in _survey(client, target.host)["Deployments"].items():
                if (service := service_of(target.name, record)) and is_active(client, target):
                    selection = by_project.setdefault(
                        target._replace(name=name), Selection(record, {})
                    )
                    selection.services[target.name] = service
    return by_project


def is_active(client: Client, target: Locator) -> bool:
    """Return whether a container, or the first one of a project or a service, is not stopped."""
    containers = members(client, target, services=True)
    first = containers[0] if containers else target
    status = client.request(target.host, "GET", f"/container/{first.name}/status").data
    return bool(status["ActiveState"] != "inactive")


def containers_in(selections: Mapping[Locator, Selection]) -> set[Locator]:
    return {
        project._replace(name=name)
        for project, selection in selections.items()
        for name in selection.services
    }


def _is_here(record: Any) -> bool:
    """Return whether the file that was last deployed is in the working directory."""
    with suppress(OSError):  # The working directory may have been removed.
        return bool(os.path.dirname(record.get("Origin", "")) == os.getcwd())
    return False


def _instances(deployment: Any) -> Iterator[tuple[str, set[str]]]:
    """Yield a project's containers in start order, each with the names that mean its service.

    For shop-web-1, those are `web`, `shop-web`, and the `container_name` if the Compose file gives
    one. That name is stored in a label. Raises LookupError if the deployment is not a project.
    """
    if not deployment["OneHost"]:
        raise LookupError("it is no Compose project")
    services = {component["Name"]: component for component in deployment["Containers"]}
    needs = {name: component.get("DependsOn", ()) for name, component in services.items()}
    for service in TopologicalSorter(needs).static_order():
        labels = services[service].get("Labels", ())
        given = (label.removeprefix(NAME_LABEL) for label in labels if label.startswith(NAME_LABEL))
        names = {service, f"{deployment['Name']}-{service}", *given}
        for instance in deployment["Instances"]:
            if instance["From"] == service:
                yield instance["Id"], names


def _survey(client: Client, host: Host) -> Any:
    """Return the names of a host's containers, and its records."""
    return client.request(host, "GET", "/deployments").data

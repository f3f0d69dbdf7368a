"""The API's routes that change containers and environments.

The routes are those of geard, an earlier container daemon whose API gear implements.
"""

from __future__ import annotations

from services.containers.api.messages import Request, Response, known_fields
from services.containers.host import paths
from services.containers.lifecycle import (
    deployments,
    environments,
    group_restart,
    holds,
    inventory,
    operations,
    store,
)
from services.containers.lifecycle.change import has_newer_variables
from services.containers.lifecycle.operations import Result
from services.containers.model import documents
from services.containers.model.data_rules import Override
from services.lib import files


def install(request: Request) -> Response:
    """Install a container, or replace its settings."""
    wanted = documents.install_request(request.params["id"], request.json())
    wanted = wanted._replace(timeout=request.seconds("timeout"))
    result = operations.install(wanted, request.progress)
    return _changed(result, _state(result) if result.changed else "is unchanged")


def run(request: Request) -> Response:
    """Run a container's command once, without installing the container."""
    operations.run(
        documents.install_request(request.params["id"], request.json()), request.progress
    )
    return Response()


def update(request: Request) -> Response:
    """Pull a container's image again, and update the container if the image has changed."""
    scheduled = request.flag("scheduled")
    login = known_fields(request.json(), "the request", Login=str).get("Login", "")
    result = operations.update(
        request.params["id"], request.progress, scheduled=scheduled, login=login
    )
    image = f"{result.container.image} ({result.container.image_id[:12]})"
    return _changed(result, f"is updated to {image}" if result.changed else f"stays at {image}")


def start(request: Request) -> Response:
    """Start a container, now and after each reboot."""
    result = operations.start(request.params["id"], request.progress, overrides=_overrides(request))
    return _changed(result, _state(result))


def restart(request: Request) -> Response:
    """Restart a container."""
    result = operations.start(
        request.params["id"], request.progress, restart=True, overrides=_overrides(request)
    )
    return _changed(result, "is restarted")


def restart_together(request: Request) -> Response:
    """Restart running containers in one step.

    The response maps the name of each container that runs again to the JSON and the text that
    `restart` would have returned for it. This is only a fast path, and may leave out some or all of
    the containers. The client then calls `restart` for each of those, which also reports any error.
    """
    names = known_fields(request.json(), "the request", Containers=list).get("Containers", ())
    restarted = group_restart.restart(list(map(str, names)), request.progress) if names else []
    results = (
        _changed(Result(container, changed=True, started=True), "is restarted")
        for container in restarted
    )
    return Response({result.data["Id"]: [result.data, result.text] for result in results})


def roll_back(request: Request) -> Response:
    """Return a container to its previous version."""
    result = operations.roll_back(request.params["id"], request.progress)
    image = f"{result.container.image} ({result.container.image_id[:12]})"
    return _changed(result, f"is rolled back to {image}")


def stop(request: Request) -> Response:
    """Stop a container. It stays stopped after a reboot, unless `temporary` is set."""
    wait = known_fields(request.json(), "the request", Id=str, Wait=bool).get("Wait", True)
    if request.flag("temporary"):
        container = operations.interrupt(request.params["id"], request.progress)
    else:
        container = operations.stop(request.params["id"], request.progress, wait=wait)
    text = f"Container {container.name} is {'stopped' if wait else 'stopping'}\n"
    return Response({"Id": container.name, "Started": container.started}, text, prefer_text=True)


def delete(request: Request) -> Response:
    """Remove a container.

    As in geard, deleting a container that does not exist succeeds.
    """
    name = request.params["id"]
    if not operations.delete(name, request.progress, volumes=request.flag("volumes")):
        request.progress(f"Container {name} is not installed")
    else:
        request.progress(f"Deleted {name}")
    return Response()


def purge(request: Request) -> Response:
    """Delete all containers, and gear's records of deployments and of mounted directories.

    With `volumes`, the volumes that gear has named for containers are deleted too, including those
    of containers that were deleted earlier.
    """
    volumes = request.flag("volumes")
    with store.locked(request.progress):
        for name in store.names():
            operations.delete(name, request.progress)
        for name in inventory.volumes_by_owner() if volumes else ():
            operations.delete(name, request.progress, volumes=True)
        if (directory := paths.real(paths.DEPLOYMENTS)).exists():
            # gear protects the images and volumes that a deployment's record needs from `podman
            # prune`. `maintained` ends that protection once the records are gone.
            with holds.maintained(request.progress, keeps=holds.needed_images()):
                files.remove_tree(directory)
        if (directories := paths.real(paths.DIRECTORIES)).exists():
            files.remove_tree(directories)
    return Response()


def set_environment(request: Request) -> Response:
    """Set an environment's variables: PUT replaces them, and PATCH adds to them."""
    wanted = documents.environment_request(request.json())
    variables = environments.requested(wanted, request.progress) or {}
    reset = request.method == "PUT"
    identifier = environments.update(request.params["id"], variables, request.progress, reset=reset)
    for container, *_ in store.records():
        if container.environment_id == identifier and has_newer_variables(container.name):
            request.progress(f"Restart {container.name} to give it the new variables")
    return Response()


def _overrides(request: Request) -> set[Override]:
    parameters = {"shared": Override.ALLOW_SHARED, "empty": Override.ALLOW_EMPTY}
    return {override for name, override in parameters.items() if request.flag(name)}


def _state(result: Result) -> str:
    if not result.container.started:
        return "is installed"
    return "is listening" if result.container.socket_activated else "is running"


def _changed(result: Result, state: str) -> Response:
    """Return the response to a change. `state` completes "Container NAME", as in "is running"."""
    container = result.container
    ports = ",".join(map(str, container.ports))
    document = {
        "Id": container.name,
        "Image": container.image,
        "ImageId": container.image_id,
        "Ports": documents.ports_to_json(container.ports),
        "Started": container.started,
        "Changed": result.changed,
    }
    shown = ports
    if ports and deployments.is_in_project(container.name):
        shown = ",".join(port.in_compose_order for port in container.ports)
    text = f"Container {container.name} {state}{f', with ports {shown}' if ports else ''}\n"
    return Response(
        document, text, prefer_text=True, headers={"X-Portmapping": ports} if ports else {}
    )

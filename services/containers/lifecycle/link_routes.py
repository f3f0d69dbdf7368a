"""The API's routes for links."""

from __future__ import annotations

from services.containers.api.errors import Invalid
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Request, Response, known_fields
from services.containers.lifecycle import operations, store
from services.containers.links import runtime
from services.containers.model.link import Link, links_from_json

_LinksByName = dict[str, tuple[Link, ...]]


def set_links(request: Request) -> Response:
    """Replace the links of several containers, or of none if one of them fails."""
    wanted = _wanted_links(request)
    _check_hosts(request, wanted)
    if request.flag("dry-run"):
        return Response()
    with store.locked(request.progress), uninterrupted():
        before = {name: store.get(name).container.links for name in wanted}
        _set_all_or_none(request, wanted, before)
    for name, links in wanted.items():
        addresses = {(link.from_host, link.from_port) for link in links}
        for link in before[name]:
            if (link.from_host, link.from_port) not in addresses:
                request.progress(f"Removed the link {link} from {name}")
    return Response()


def _wanted_links(request: Request) -> _LinksByName:
    wanted: _LinksByName = {}
    for item in known_fields(request.json(), "the request", Links=list).get("Links", ()):
        fields = known_fields(item, "an element of Links", Id=str, NetworkLinks=list)
        name = fields.get("Id", "")
        if name in wanted:
            raise Invalid(f"the request names the container {name} twice")
        wanted[name] = links_from_json(fields.get("NetworkLinks"))
    if not wanted:
        raise Invalid("the request names no container", "list them in the field Links")
    return wanted


def _check_hosts(request: Request, wanted: _LinksByName) -> None:
    for name, links in wanted.items():
        old = store.get(name).container.links
        if request.flag("resolve") and (unknown := runtime.unknown_hosts(links, old)):
            message = f"cannot link {name} to {unknown[0]}: the name cannot be resolved"
            raise Invalid(message, "check the name, or pass --force if it will exist later")


def _set_all_or_none(request: Request, wanted: _LinksByName, before: _LinksByName) -> None:
    done = []
    try:
        for name, links in wanted.items():
            operations.set_links(name, links, request.progress)
            done.append(name)
    except BaseException:
        for name in done:
            operations.set_links(name, before[name], request.progress)
        raise


def get_links(request: Request) -> Response:
    """Probe the links of a container of gear, or of one that fleet runs for a deployment."""
    name = request.params["id"]
    links = () if store.find(name) else runtime.annotated(name)
    podman_name = name
    if not links:
        container = store.get(name).container
        podman_name = container.podman_name
        links = container.links
    states = runtime.probe(podman_name, links)
    text = "".join(f"{state}\n" for state in states)
    return Response({"Id": name, "Links": [state.to_json() for state in states]}, text)

"""Report the state of containers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from services.containers.host import network, systemd
from services.containers.host.systemd import UnitState
from services.containers.lifecycle import health, store
from services.containers.lifecycle.change import has_newer_variables
from services.containers.lifecycle.store import Record
from services.containers.links import runtime as links
from services.containers.model import documents
from services.containers.model.container import Container
from services.containers.model.names import service_name
from services.containers.trust import admission
from services.containers.units import sockets


def summaries(*, include_inactive: bool) -> list[dict[str, Any]]:
    """Return geard's list of containers. One whose record is damaged is listed all the same."""
    containers = {record.container.name: record.container for record in store.records()}
    names = store.names()
    listeners = [unit for it in containers.values() for unit in sockets.socket_names(it)]
    states = systemd.states([*map(service_name, names), *listeners])
    rows = [_summary(name, containers.get(name), states) for name in names]
    return [row for row in rows if include_inactive or row["ActiveState"] != "inactive"]


def describe(record: Record) -> dict[str, Any]:
    """Return a container's definition, with what gear has chosen for it."""
    container, previous, _ = record
    return documents.to_request(container) | {
        "ImageId": container.image_id,
        "Mounts": [
            {"Path": path, "Source": source, "ReadOnly": read_only}
            for path, source, read_only in container.mounts
        ],
        "FirstUid": container.first_uid,
        "Previous": previous and {"Image": previous.image, "ImageId": previous.image_id},
    }


def report(name: str, *, probe: bool) -> tuple[dict[str, Any], str]:
    """Return a container's status as JSON and as text. `probe` also tests its health and links."""
    record = store.get(name)
    container = record.container
    states = systemd.states([container.service, *sockets.socket_names(container)])
    document = describe(record) | _summary(name, container, states)
    document["Pid"] = network.process_of(name)
    document["RestartNeeded"] = has_newer_variables(name)
    document["Warnings"] = admission.warnings()
    link_lines = list(map(str, container.links))
    if probe:
        link_states = links.probe(container.podman_name, container.links)
        document["Links"] = [state.to_json() for state in link_states]
        link_lines = list(map(str, link_states))
        if document["Pid"] and container.has_health_check:
            problem = health.problem(container)
            document |= {"Health": "unhealthy" if problem else "healthy", "HealthReason": problem}
    return document, _text(record, document, link_lines)


def _summary(
    name: str, container: Container | None, states: Mapping[str, UnitState]
) -> dict[str, Any]:
    state = states[service_name(name)]
    if container and container.socket_activated and not state.is_up:
        state = states[sockets.socket_names(container)[0]]
    return {
        "Id": name,
        "ActiveState": state.active,
        "SubState": state.sub,
        "LoadState": state.load if container else "error",
        **({"JobType": state.job} if state.job else {}),
        "Image": container.image if container else "",
        "Ports": documents.ports_to_json(container.ports if container else ()),
    }


def _text(record: Record, document: Mapping[str, Any], link_lines: list[str]) -> str:
    container, previous, _ = record
    on_demand = " (socket-activated)" if container.socket_activated else ""
    pending = " (changed; restart the container to apply it)" if document["RestartNeeded"] else ""
    verdict = [document[key] for key in ("Health", "HealthReason") if document.get(key)]
    rows = [
        ("Active", f"{document['ActiveState']} ({document['SubState']})"),
        ("Health", ": ".join(verdict)),
        ("At boot", "started" if container.started else "stopped"),
        ("Process", document["Pid"]),
        ("Image", f"{container.image} ({container.image_id[:12]})"),
        ("Previous", previous and f"{previous.image} ({previous.image_id[:12]})"),
        *(("Port", f"{port}{on_demand}") for port in container.ports),
        *(
            ("Volume", f"{source}:{path}{':ro' if read_only else ''}")
            for path, source, read_only in container.mounts
        ),
        *(("Link", line) for line in link_lines),
        ("Environment", f"{container.environment_id}{pending}"),
        ("Slice", f"{container.slice}.slice"),
        ("Isolated", container.isolate and f"root is the host's user {container.first_uid}"),
    ]
    lines = (f"{label:>13}: {value}\n" for label, value in rows if value)
    return f"{container.service} - Container {container.name}\n{''.join(lines)}"

"""Report the state of containers, for `gear status` and `gear list-units`.

A report joins the container's saved settings (its *record*) with the state of its systemd unit. The
JSON keeps the field names of geard, whose API gear implements.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from services.containers.host import network, systemd
from services.containers.host.systemd import UnitState
from services.containers.lifecycle import data, health, inventory, store
from services.containers.lifecycle.change import has_newer_variables, is_unfinished
from services.containers.lifecycle.store import Record
from services.containers.lifecycle.transaction import read
from services.containers.links import runtime as links
from services.containers.model import documents, settings
from services.containers.model.container import Container
from services.containers.model.names import service_name
from services.containers.trust import admission
from services.containers.units import definition, sockets
from services.lib.machine import podman


def summaries(*, include_inactive: bool, with_health: bool = False) -> list[dict[str, Any]]:
    """Return geard's list of containers. One whose record is damaged is listed all the same."""
    containers = {record.container.name: as_it_runs(record.container) for record in store.records()}
    names = store.names()
    listeners = [
        unit for container in containers.values() for unit in sockets.socket_names(container)
    ]
    states = systemd.states([*map(service_name, names), *listeners])
    rows = [_summary(name, containers.get(name), states) for name in names]
    if with_health:
        found = health.verdicts(containers.values())
        for row in rows:
            row["Health"] = found.get(row["Id"], "")
    return [row for row in rows if include_inactive or row["ActiveState"] != "inactive"]


def as_it_runs(container: Container) -> Container:
    """Return a container's record, corrected to name the image that really runs.

    A change writes the unit file first and the record last. If it is interrupted on the way from
    web:1 to web:2, the record says web:1 and the unit file says web:2. The result then has web:1 if
    podman still runs that image, and otherwise web:2.
    """
    name, image_id = definition.image_in(str(read(definition.path(container.name))))
    if image_id in ("", container.image_id):  # The unit file is missing, or agrees.
        return container
    words = ("container", "inspect", "--format={{.Image}}", container.podman_name)
    if podman.run(*words, check=False).text.strip() == container.image_id:
        return container
    return replace(container, image=name, image_id=image_id)


def describe(record: Record) -> dict[str, Any]:
    """Return a container's definition, with what gear has chosen for it."""
    container, previous, *_ = record
    secrets = [{"Name": secret.path} for secret in container.settings.secrets]
    return documents.to_request(container) | {
        **({"Secrets": secrets} if secrets else {}),
        "Started": inventory.is_started(container),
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
    warnings = [*admission.warnings(), *_warnings(record.container, probe=probe)]
    container = as_it_runs(record.container)
    record = record._replace(container=container)
    states = systemd.states([container.service, *sockets.socket_names(container)])
    document = describe(record) | _summary(name, container, states)
    document["Pid"] = network.process_of(name)
    document["RestartNeeded"] = has_newer_variables(name)
    document["Warnings"] = warnings
    link_lines = list(map(str, container.links))
    if probe:
        link_states = links.probe(container.podman_name, container.links)
        document["Links"] = [state.to_json() for state in link_states]
        link_lines = list(map(str, link_states))
        if document["Pid"] and container.has_health_check:
            document["Health"], document["HealthReason"] = health.verdict(container)
    return document, _text(record, document, link_lines)


def _warnings(container: Container, *, probe: bool) -> Iterator[str]:
    """Yield warnings of an unfinished change and, with `probe`, of data and of swapped ports."""
    name = container.name
    try:
        if is_unfinished(container, store.find_variables(container.environment_id) or {}):
            yield (
                f"the unit of {name} differs from its record, as after an interrupted change; to"
                f" return to {container.image} ({container.image_id[:12]}): gear clean --repair"
            )
    except store.Damaged as error:
        yield error.message
    if probe:
        yield from data.warnings(container)
        yield from _swapped_port_warnings(container)


def _swapped_port_warnings(container: Container) -> Iterator[str]:
    name = container.name
    pid = network.process_of(name)
    if not pid:
        return
    listening = network.listening_ports(pid)
    for port in container.ports:
        seems_swapped = port.external in listening and port.internal not in listening
        if port.protocol == "tcp" and seems_swapped:
            yield (
                f"{name} listens on port {port.external}, but not on {port.internal}; ports are"
                f" written INTERNAL:EXTERNAL, so you may mean {port.external}:{port.internal}"
            )


def _setting_rows(container: Container) -> Iterator[tuple[str, object]]:
    process = container.settings
    yield from (("Network", joined_network.name) for joined_network in process.networks)
    yield from (
        ("Address", address)
        for attachment in container.attachments
        for address in attachment.addresses
    )
    yield from (("After", name) for name in container.after)
    yield from (("Secret", secret.path) for secret in process.secrets)
    for name, value in settings.to_json(process).items():
        if name not in ("Networks", "Secrets"):
            yield name, (shlex.join(value) or "none") if isinstance(value, list) else str(value)


def _summary(
    name: str, container: Container | None, states: Mapping[str, UnitState]
) -> dict[str, Any]:
    """Return one row of the list of containers. `container` is None if its record is damaged."""
    state = states[service_name(name)]
    if container and container.socket_activated and not state.is_up:
        # The container is waiting for a connection, so its first socket stands for it.
        state = states[sockets.socket_names(container)[0]]
    return {
        "Id": name,
        "ActiveState": state.active,
        "SubState": state.sub,
        "LoadState": state.load if container else "error",
        **({"JobType": state.job} if state.job else {}),
        "Name": container.podman_name if container else "",
        "Image": container.image if container else "",
        "Ports": documents.ports_to_json(container.ports if container else ()),
    }


def _text(record: Record, document: Mapping[str, Any], link_lines: list[str]) -> str:
    """Return the status as text. A row whose value is empty or false is left out."""
    container, previous, *_ = record
    on_demand = " (socket-activated)" if container.socket_activated else ""
    pending = " (changed; restart the container to apply it)" if document["RestartNeeded"] else ""
    verdict = [document[key] for key in ("Health", "HealthReason") if document.get(key)]
    rows = [
        ("Active", f"{document['ActiveState']} ({document['SubState']})"),
        ("Health", ": ".join(verdict)),
        ("Result", container.has_finished and "finished with status 0"),
        ("At boot", "started" if document["Started"] else "stopped"),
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
        *_setting_rows(container),
    ]
    lines = (f"{label:>13}: {value}\n" for label, value in rows if value)
    return f"{container.service} - Container {container.name}\n{''.join(lines)}"

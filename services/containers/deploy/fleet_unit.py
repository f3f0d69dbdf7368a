"""Writes the fleet units of a deployment, for `gear deploy --fleet`. There is no I/O.

Each instance gets a service that runs podman, such as web-1.service. One more unit, such as
gear-deployment-shop.target, never runs. It only stores the deployment's *record*, which has its
current and previous version.
"""

from __future__ import annotations

import base64
import json
import re
import shlex
import zlib
from collections.abc import Iterator

from services.containers.api.errors import ApiError, Invalid
from services.containers.deploy import record as records
from services.containers.deploy.description import Component, Description, Instance, PortMapping
from services.containers.deploy.record import Record
from services.containers.model import documents, settings
from services.containers.model.container import Container
from services.containers.model.environment import Variables
from services.containers.model.link import ANNOTATION, podman_arguments
from services.containers.units import options, syntax
from services.containers.units.options import UID_COUNT
from services.fleet.client import dns_label, unit_variables, volume_options

FIRST_UIDS = range(0x78000000, 0x7FFE0000, UID_COUNT)
"""The host's UIDs at which the user namespace of an isolated unit can start.

`gear install --isolate` allocates from a range about twice as large, and starts at its low end.
fleet units use only its upper half, so that the two kinds of container do not get the same UIDs.
"""
SINGLE_WRITER = "SingleWriter=true"
"""The `[X-Fleet]` option that keeps fleet from starting a second copy if a machine is cut off."""
RECORD = "RECORD"
"""The variable that holds a record which must not be in a unit file; see `has_variables`."""
_RECORD_UNIT = re.compile(r"gear-deployment-(.+)\.target")
_CHUNK_CHARS = 1000
"""How many characters of an encoded record go on one line of its unit file."""
_HEALTH_INTERVAL_S = 2


def name_of(instance: str) -> str:
    return f"{instance}.service"


def service_record(target: Instance, port: PortMapping, domain: str) -> str:
    """Return the DNS name of the SRV record with which a link finds a port of an instance.

    For port 5432 of db-1, it is `_port5432._tcp.db-1.DOMAIN`. The record has the right port number
    both with and without flannel.
    """
    return f"_port{port.internal}._tcp.{dns_label(target.id)}.{domain}"


def text(
    deployment: Description,
    component: Component,
    container: Container,
    variables_id: str,
    variables: Variables,
) -> str:
    """Return the unit of an instance, which has only the ID of its variables. Raises Invalid."""
    if unsupported := next(_unsupported(component), ""):
        raise Invalid(f"container {component.name}: --fleet does not support {unsupported}")
    process = container.settings
    words = (
        *map(syntax.command_word, _options(container)),
        *unit_variables.podman_arguments(variables_id, variables),
        *map(syntax.command_word, (container.image, *process.command)),
    )
    name = container.name
    needed_components = set(component.needs)
    needed_instances = [
        instance for instance in deployment.instances if instance.component in needed_components
    ]
    sections = {
        "Unit": [
            f"Description=Container {name} of the deployment {deployment.name}",
            "Wants=network-online.target",
            "After=network-online.target",
            *(f"After={name_of(needed.id)}" for needed in needed_instances),
        ],
        "Service": [
            "Type=notify",
            "NotifyAccess=all",
            "Delegate=yes",
            "KillMode=mixed",
            "TasksMax=2048",
            f"Slice={container.slice}.slice",
            "Restart=always",
            "RestartSec=1",
            "TimeoutStartSec=15min",
            *unit_variables.service_lines(variables_id, variables),
            f"ExecStartPre=/usr/bin/gear prepare-unit {container.image}",
            f"ExecStart=/usr/bin/podman run {' '.join(words)}",
            f"ExecStop=/usr/bin/podman stop --ignore --time={process.stop_timeout} {name}",
            f"ExecStopPost=/usr/bin/podman rm --force --ignore {name}",
            # systemd's default of 90 seconds leaves this margin only for a stop timeout up to 30.
            *([f"TimeoutStopSec={process.stop_timeout + 60}"] if process.stop_timeout > 30 else []),
            *options.limits(container),
        ],
        "X-Fleet": [*_fleet_options(container, component), *_own_options(component)],
    }
    return "\n".join(
        f"[{key}]\n" + "\n".join(lines) + "\n" for key, lines in sections.items() if lines
    )


def can_write_data(unit: str) -> bool:
    """Return whether a unit has a writable volume, or a link that may lead to a database.

    Such a unit may be migrating data, so gear does not roll it back for being slow to start.
    """
    return SINGLE_WRITER in unit or f"--annotation={ANNOTATION}=" in unit


def first_uid(unit: str) -> int:
    """Return the host's UID for root in a unit's container, or 0 if the unit is not isolated."""
    match = re.search(r"--uidmap=0:([0-9]+):", unit)
    return int(match[1]) if match else 0


def record_name(deployment: str) -> str:
    return f"gear-deployment-{deployment}.target"


def record_text(record: Record) -> str:
    """Return the unit file that stores a record, as compressed JSON in base64.

    The unit is never loaded on a machine.
    """
    data = base64.b64encode(zlib.compress(json.dumps(records.to_json(record)).encode())).decode()
    chunks = (data[at : at + _CHUNK_CHARS] for at in range(0, len(data), _CHUNK_CHARS))
    return _record_head(record) + "".join(f"Record={chunk}\n" for chunk in chunks)


def has_variables(record: Record) -> bool:
    """Return whether a record has values of variables, and so must not be in a unit file."""
    for description in record.descriptions:
        components = description.components.values()
        if any(component.variables or component.file_variables for component in components):
            return True
        if any(instance.variables for instance in description.instances):
            return True
    return False


def record_reference(record: Record, variables_id: str) -> str:
    """Return the unit file of a record whose `record_text` is stored as the variable `RECORD`."""
    return f"{_record_head(record)}Variables={variables_id}\n"


def referenced_id(unit: str) -> str:
    """Return the ID in a `record_reference`, or "" for a unit file that has the record itself."""
    match = re.search(r"^Variables=(\w+)$", unit, re.MULTILINE)
    return match[1] if match else ""


def _record_head(record: Record) -> str:
    return f"[Unit]\nDescription=The record of the deployment {record.name}\n\n[X-Gear]\n"


def deployment_of(unit_name: str) -> str:
    """Return the deployment whose record a unit holds, or an empty string."""
    match = _RECORD_UNIT.fullmatch(unit_name)
    return match[1] if match else ""


def read_record(unit_name: str, unit: str) -> Record:
    """The inverse of `record_text`. Raises ApiError."""
    data = "".join(re.findall(r"^Record=(.*)", unit, re.MULTILINE))
    try:
        return records.from_json(json.loads(zlib.decompress(base64.b64decode(data))))
    except (ValueError, zlib.error):
        message = f"the unit {unit_name} is not the record of a deployment"
        raise ApiError(message, "choose another name with --name") from None


def _unsupported(component: Component) -> Iterator[str]:
    """Yield the name of each feature that a component uses, and that `--fleet` lacks."""
    template = component.template
    refused = (
        "Release",
        "Restart",
        "AutoUpdate",
        "Networks",
        "Secrets",
        "HealthArguments",
        "Address",
        "Protocol",
    )
    # Settings are grouped by the version of the stored format that introduced them. `refused` are
    # the unsupported ones of format 2. None of format 3 is supported.
    yield from (name for name in documents.format_2_fields(template) if name in refused)
    yield from settings.format_3_fields(template.settings)
    has_repeated_port = len(component.mapped_ports) < len(template.ports)
    flags = {
        "SocketActivation": template.socket_activated,
        "Once": component.is_job,
        "Pull": component.pull,
        "an internal port that is published twice": has_repeated_port,
    }
    yield from (name for name, is_set in flags.items() if is_set)


def _options(container: Container) -> Iterator[str]:
    yield f"--name={container.name}"
    yield from ("--rm", "--replace", "--detach", "--sdnotify=conmon", "--pull=never")
    # In the unit's cgroup, fleet can measure the container, and TasksMax= limits it.
    yield from ("--cgroups=split", "--pids-limit=0")
    yield from (f"--publish={port.external}:{port.internal}" for port in container.ports)
    if container.isolate:
        yield from (f"--{kind}map=0:{container.first_uid}:{UID_COUNT}" for kind in ("uid", "gid"))
    yield from (f"--volume={volume}" for volume in _volumes(container))
    if command := container.health.command:
        yield f"--health-cmd={json.dumps(['CMD-SHELL', command])}"
        yield f"--health-interval={_HEALTH_INTERVAL_S}s"
        yield f"--health-start-period={container.health.timeout}s"
    yield from podman_arguments(container.links)
    yield from options.process(container)
    if container.settings.no_health_check:
        yield "--no-healthcheck"


def _volumes(container: Container) -> Iterator[str]:
    for path, source, read_only in container.mounts:
        mode = ("ro" if read_only else "rw") + (",idmap" if container.isolate else "")
        yield f"{source}:{path}:{mode}"


def _fleet_options(container: Container, component: Component) -> Iterator[str]:
    """Yield the `[X-Fleet]` options for a container's ports, its data and its health check."""
    if container.ports:
        yield f"Ports={' '.join(str(port.external) for port in container.ports)}"
        names = (f"port{port.internal}:{port.internal}" for port in container.ports)
        yield f"PortNames={' '.join(names)}"
    # This yields `SINGLE_WRITER` if a volume holds data, unless the file's options exempt the unit.
    yield from volume_options(_volumes(container), component.fleet_options)
    if port := container.health.port:
        # The container's own address reaches ports that are not published, too.
        template = "{{.NetworkSettings.IPAddress}}"
        address = f"$(podman container inspect --format '{template}' {container.name})"
        if path := container.health.path:
            url = f"http://{address}:{port}{shlex.quote(path)}"
            check = f"curl -fsSg --noproxy '*' -o /dev/null -H 'Host: localhost:{port}' {url}"
        else:
            check = f'bash -c ": </dev/tcp/{address}/{port}"'
        yield f"HealthCheck={check.replace('%', '%%')}"


def _own_options(component: Component) -> Iterator[str]:
    """Yield the `[X-Fleet]` options from the field `Fleet` of the file. Raises Invalid.

    Each must be one line of the form `Name=value`. It must not end in a backslash, which would join
    it to the next line of the unit.
    """
    for option in component.fleet_options:
        if not re.fullmatch(r"[A-Za-z]+=.*[^\\]", option) or not option.isprintable():
            message = f"container {component.name}: {option!r} is not an option of [X-Fleet]"
            raise Invalid(message, 'write one like "MachineMetadata=disk=ssd"')
        yield option

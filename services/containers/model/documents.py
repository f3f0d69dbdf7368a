"""The JSON formats of containers and environments.

The field names are those of geard, an earlier container daemon whose API gear implements. A
*request* describes what the user wants. A *record* is what the host stores: the same document with
one more field, `Installed`, for what gear has filled in.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from services.containers.api.errors import Invalid
from services.containers.api.messages import known_fields
from services.containers.model import environment, settings
from services.containers.model.container import (
    DEFAULT_SLICE,
    Attachment,
    Container,
    Health,
    Port,
    Volume,
    checked_health,
    checked_ports,
    checked_volumes,
    normal_path,
)
from services.containers.model.data_rules import Override
from services.containers.model.environment import Variables
from services.containers.model.link import links_from_json
from services.containers.model.names import check_image, check_name

_REQUEST_FIELDS: Mapping[str, type] = {
    "Id": str,
    "Image": str,
    "ImageId": str,
    "Started": bool,
    "Ports": list,
    "NetworkLinks": list,
    "VolumeConfig": dict,
    "Environment": dict,
    "SystemdSlice": str,
    "Isolate": bool,
    "SocketActivation": bool,
    "SkipSocketProxy": bool,
    "Simple": bool,
    "HealthCheck": dict,
    "Pull": bool,
    "Login": str,
    "SkipRelease": bool,
    "History": dict,
    "CreatePaths": list,
    "After": list,
    "AllowShared": bool,
    "AllowEmpty": bool,
    "DataPlaces": dict,
    "NoWait": bool,
    "Recreate": bool,
    "Finished": bool,
    **settings.TYPES,
}
_OVERRIDE_FIELDS = {Override.ALLOW_SHARED: "AllowShared", Override.ALLOW_EMPTY: "AllowEmpty"}
LEVEL = 3
"""The level of this gear's API. `gear deploy` refuses a host that reports a lower one."""


class EnvironmentRequest(NamedTuple):
    """The variables that a request asks for. `id` names a set that containers can share."""

    id: str = ""
    variables: Variables | None = None
    """None if the request has no list of variables. An empty list removes all variables."""
    source: str = ""
    """The URL of an environment file. `variables` take precedence over it."""


class InstallRequest(NamedTuple):
    """A container to install, and the options that apply to this one installation."""

    container: Container
    environment: EnvironmentRequest = EnvironmentRequest()
    keep_links: bool = True
    """Whether an installed container keeps its links, because the request names none."""
    pull: bool = False
    """Whether to ask the registry even if the host has the image."""
    login: str = ""
    """The caller's login for the image's registry, as `USER:PASSWORD` in base64."""
    simple: bool = False
    """Whether to publish the image's exposed ports if the request names no ports."""
    skip_release: bool = False
    """Whether to skip the release step, a one-off command such as a database migration.

    A client sets this if the step has already run for another instance, or if it is installing an
    old version again.
    """
    history: Mapping[str, Any] | None = None
    """The version to which a later `gear rollback` shall return.

    With None, that is the version which this request replaces. But if the request undoes a failed
    change, the replaced version is the failed one. The client then sends the earlier history.
    """
    create_paths: tuple[str, ...] = ()
    """Directories of the host that are created if they are missing."""
    overrides: frozenset[Override] = frozenset()
    no_wait: bool = False
    """Whether to skip the health check and accept an early exit, because the caller checks later.
    """
    recreate: bool = False
    """Whether to replace the container even if nothing differs."""
    timeout: int = 0
    """The seconds to wait for the container this time, or 0 for the container's own timeout."""


def install_request(name: str, document: object) -> InstallRequest:
    """Check the body of `PUT /container/NAME`. Raises Invalid."""
    fields = known_fields(document, "the request", **_REQUEST_FIELDS)
    if not fields.get("Image"):
        raise Invalid("the request names no image", "set the field Image")
    if fields.get("SkipSocketProxy"):
        raise Invalid("SkipSocketProxy is not supported: a proxy always forwards the connections")
    ports = checked_ports(map(port_from_json, fields.get("Ports", ())))
    if fields.get("SocketActivation"):
        _check_socket_activation(ports)
    variables = environment_request(fields.get("Environment", {}))
    process = settings.from_json(fields)
    _check_settings(name, process, ports, fields)
    container = Container(
        name=check_name(name),
        image=check_image(fields["Image"]),
        ports=ports,
        volumes=_volumes(fields.get("VolumeConfig", {})),
        links=links_from_json(fields.get("NetworkLinks", [])),
        environment_id=variables.id or name,
        slice=_slice(fields.get("SystemdSlice") or DEFAULT_SLICE),
        isolate=fields.get("Isolate", False),
        socket_activated=fields.get("SocketActivation", False),
        health=checked_health(_health(fields.get("HealthCheck", {})), ports),
        started=fields.get("Started", False),
        image_id=_image_id(fields.get("ImageId", "")),
        settings=process,
        has_finished=fields.get("Finished", False),
        after=tuple(check_name(str(other)) for other in fields.get("After", ())),
        data_places=_data_places(fields.get("DataPlaces", {})),
    )
    paths_to_create = fields.get("CreatePaths", ())
    if container.container_name:
        check_name(container.container_name)
    return InstallRequest(
        container,
        variables,
        keep_links="NetworkLinks" not in fields,
        pull=fields.get("Pull", False),
        login=fields.get("Login", ""),
        simple=fields.get("Simple", False),
        skip_release=fields.get("SkipRelease", False),
        history=fields.get("History"),
        create_paths=tuple(
            mount.source for mount in container.volumes if mount.source in paths_to_create
        ),
        overrides=frozenset(
            override for override, key in _OVERRIDE_FIELDS.items() if fields.get(key)
        ),
        no_wait=fields.get("NoWait", False),
        recreate=fields.get("Recreate", False),
    )


def _check_socket_activation(ports: tuple[Port, ...]) -> None:
    if not ports:
        raise Invalid("socket activation needs a port", "add one, as in --ports 80:8080")
    if any(port.protocol != "tcp" for port in ports):
        raise Invalid("socket activation works only with TCP")
    # A port appears twice if it is published at two addresses. With `external` 0, gear chooses one.
    external_ports = [port.external for port in ports if port.external]
    if len(set(external_ports)) < len(external_ports):
        raise Invalid("with socket activation, an external port can have only one address")


def _check_settings(
    name: str, process: settings.Settings, ports: tuple[Port, ...], fields: Mapping[str, Any]
) -> None:
    """Raise Invalid if the settings contradict the rest of the request."""
    # A digest, an image that was built on the host, and an image ID never get a new version.
    is_fixed_image = re.search(r"@|^localhost/|^(sha256:)?[0-9a-f]{64}$", fields["Image"])
    if process.auto_update and is_fixed_image:
        raise Invalid(f"{fields['Image']} is not a tag in a registry, so it cannot be followed")
    if process.network_mode and (ports or process.networks or fields.get("NetworkLinks")):
        raise Invalid("a container with a NetworkMode has no ports, networks or links")
    dns_settings = (*process.name_servers, *process.search_domains, *process.resolver_options)
    if process.network_owner and (dns_settings or process.extra_hosts):
        message = f"{name} gets its DNS settings and extra hosts from {process.network_owner}"
        raise Invalid(message, "set them there")
    if process.network_owner and fields.get("Isolate"):
        raise Invalid(f"{name} joins another container's network, so it cannot be isolated")


def format_2_fields(container: Container) -> list[str]:
    """Return the fields of a container that record format 1 lacks.

    Those are all `settings` that differ from their defaults, and a port's `Address` and `Protocol`.
    """
    port_fields = {key for port in ports_to_json(container.ports) for key in port}
    settings_fields = settings.differences(container.settings, settings.DEFAULT)
    return [*settings_fields, *sorted(port_fields - {"Internal", "External"})]


def format_of(container: Container) -> int:
    """Return the lowest record format that has a container's settings."""
    if settings.format_3_fields(container.settings) or container.lacks_working_directory:
        return 3
    return 2 if format_2_fields(container) else 1


def environment_request(document: object) -> EnvironmentRequest:
    """Check geard's description of an environment. Raises Invalid."""
    fields = known_fields(document, "the environment", Id=str, Variables=list, Source=str)
    identifier = fields.get("Id", "")
    source = fields.get("Source", "")
    if source and not source.startswith(("http://", "https://")):
        raise Invalid("the source of the variables is not an http or https URL")
    items = fields.get("Variables", ())
    pairs = (known_fields(item, "a variable", Name=str, Value=str) for item in items)
    variables = environment.checked({pair.get("Name", ""): pair.get("Value", "") for pair in pairs})
    return EnvironmentRequest(
        check_name(identifier, "environment ID") if identifier else "",
        variables if "Variables" in fields else None,
        source,
    )


def overrides_to_json(overrides: Collection[Override]) -> dict[str, bool]:
    return {key: True for override, key in _OVERRIDE_FIELDS.items() if override in overrides}


def variables_to_json(variables: Variables) -> list[dict[str, str]]:
    return [{"Name": name, "Value": value} for name, value in variables.items()]


def ports_to_json(ports: tuple[Port, ...]) -> list[dict[str, Any]]:
    return [
        {"Internal": port.internal, "External": port.external}
        | ({"Address": port.address} if port.address else {})
        | ({"Protocol": port.protocol} if port.protocol != "tcp" else {})
        for port in ports
    ]


def port_from_json(document: object) -> Port:
    types = {"Internal": int, "External": int, "Address": str, "Protocol": str}
    fields = known_fields(document, "a port", **types)
    address = fields.get("Address", "")
    protocol = fields.get("Protocol", "tcp").lower()
    return Port(
        fields.get("Internal", 0), fields.get("External", 0), address=address, protocol=protocol
    )


def to_request(container: Container) -> dict[str, Any]:
    """Return the request that installs a container and leaves its variables as they are."""
    command, path, port, timeout = container.health
    return {
        "Id": container.name,
        "Image": container.image,
        "Started": container.started,
        "Ports": ports_to_json(container.ports),
        "NetworkLinks": [link.to_json() for link in container.links],
        "VolumeConfig": {
            "Volumes": [{"Path": item.path} for item in container.volumes if not item.source],
            "VolumeMounts": [
                {"Path": item.path, "HostPath": item.source, "ReadOnly": item.read_only}
                for item in container.volumes
                if item.source
            ],
        },
        "Environment": {"Id": container.environment_id},
        "SystemdSlice": container.slice,
        "Isolate": container.isolate,
        "SocketActivation": container.socket_activated,
        "HealthCheck": {"Command": command, "Path": path, "Port": port, "Timeout": timeout},
        **settings.to_json(container.settings),
        **({"Finished": True} if container.has_finished else {}),
        **({"After": list(container.after)} if container.after else {}),
    }


def to_record(container: Container) -> dict[str, Any]:
    installed = {
        "ImageId": container.image_id,
        "ImageVolumes": list(container.image_volumes),
        "ImageHasCheck": container.image_has_check,
        "FirstUid": container.first_uid,
        "UnmappedSources": list(container.unmapped_sources),
        "BackendPorts": [port.backend for port in container.ports],
    }
    optional = {
        "ImageCheck": container.image_check,
        "HasControllers": container.has_controllers,
        "Attachments": container.attachments,
        "HasIdentity": container.has_stable_address,
        "SharedSources": container.shared_sources,
        "DataPlaces": dict(container.data_places),
        "RuntimeDirectories": container.runtime_directories,
        "PeerNames": dict(container.peer_names),
        "LacksWorkingDirectory": container.lacks_working_directory,
    }
    installed |= {name: value for name, value in optional.items() if value}
    return {**to_request(container), "Installed": installed}


def from_record(document: Mapping[str, Any]) -> Container:
    """Read what `to_record` wrote. Fields that a later release has added are ignored."""
    request = {key: value for key, value in document.items() if key in _REQUEST_FIELDS}
    container = install_request(document["Id"], request).container
    installed = document["Installed"]
    backends = zip(container.ports, installed["BackendPorts"], strict=True)
    return replace(
        container,
        ports=tuple(port._replace(backend=backend) for port, backend in backends),
        image_id=installed["ImageId"],
        image_volumes=tuple(installed["ImageVolumes"]),
        image_has_check=installed["ImageHasCheck"],
        image_check=tuple(installed.get("ImageCheck", ())),
        first_uid=installed["FirstUid"],
        unmapped_sources=tuple(installed["UnmappedSources"]),
        has_controllers=installed.get("HasControllers", False),
        attachments=tuple(
            Attachment(
                name,
                bridge,
                tuple(settings.Subnet(*subnet) for subnet in subnets),
                tuple(addresses),
            )
            for name, bridge, subnets, addresses in installed.get("Attachments", ())
        ),
        has_stable_address=installed.get("HasIdentity", False),
        shared_sources=tuple(installed.get("SharedSources", ())),
        data_places=tuple(installed.get("DataPlaces", {}).items()),
        runtime_directories=tuple(installed.get("RuntimeDirectories", ())),
        peer_names=tuple(installed.get("PeerNames", {}).items()),
        lacks_working_directory=installed.get("LacksWorkingDirectory", False),
    )


def _volumes(document: object) -> tuple[Volume, ...]:
    lists = known_fields(document, "VolumeConfig", Volumes=list, VolumeMounts=list)
    volumes = [
        Volume(known_fields(item, "a volume", Path=str).get("Path", ""))
        for item in lists.get("Volumes", ())
    ]
    for item in lists.get("VolumeMounts", ()):
        fields = known_fields(item, "a volume mount", Path=str, HostPath=str, ReadOnly=bool)
        if not fields.get("HostPath"):
            raise Invalid("a volume mount has no HostPath")
        volumes.append(
            Volume(fields.get("Path", ""), fields["HostPath"], fields.get("ReadOnly", False))
        )
    return checked_volumes(volumes)


def _data_places(document: Mapping[str, object]) -> tuple[tuple[str, str], ...]:
    places = tuple((source, str(place)) for source, place in document.items())
    for path in (path for pair in places for path in pair):
        if path != normal_path(path) or ":" in path or not path.isprintable():
            raise Invalid(f"{path!r} in DataPlaces is not a normalized absolute path")
    return places


def _health(document: object) -> Health:
    fields = known_fields(document, "HealthCheck", Command=str, Path=str, Port=int, Timeout=int)
    return Health(**{name.lower(): value for name, value in fields.items()})


def _image_id(text: str) -> str:
    if not re.fullmatch(r"|(sha256:)?[0-9a-f]{64}", text):
        raise Invalid(f"{text!r} is not a full image ID")
    return text.removeprefix("sha256:")


def _slice(text: str) -> str:
    name = text.removesuffix(".slice")
    if not re.fullmatch(r"\w+(-\w+)*", name, re.ASCII):
        raise Invalid(f"{text!r} is not the name of a slice", f"write one like {DEFAULT_SLICE}")
    return name

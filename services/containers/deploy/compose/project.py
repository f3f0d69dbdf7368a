"""Read a whole Compose file, and turn it into the description of a deployment.

Each service whose profile is active becomes a *component*: a container's settings, with the number
of its instances. Names are made as in Compose. In the project shop, the service db runs as
shop-db-1, the volume data is shop_data, and the default network is shop_default.

Errors are collected while the file is read (`Value.collected`), and are raised together at the end.
If a volume or an image has an error, it gets the placeholder name "unreadable". The services that
use it can then still be read, and their own errors are found too.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from services.containers.deploy import file_format
from services.containers.deploy.compose import inputs, networking, service
from services.containers.deploy.compose.document import Value
from services.containers.deploy.compose.storage import DeclaredVolume
from services.containers.deploy.description import Component, Description
from services.containers.deploy.local_files import LocalFiles
from services.containers.model import settings
from services.containers.model.names import MAX_LENGTH, check_name

_SECTIONS = ("services", "volumes", "networks", "secrets", "configs")
_TOP_LEVEL = ("version", "name", *_SECTIONS)


class Read(NamedTuple):
    """The result of reading a Compose file."""

    description: Description
    warnings: Sequence[str]
    has_derived_name: bool
    """Whether the project has no name of its own, and is named after its directory."""
    written_name: str
    """The file's `name`, if it had to be normalized, such as `My.Shop` for `myshop`."""


def read(
    text: str,
    where: str,
    files: LocalFiles,
    environment: Mapping[str, str],
    env_files: Sequence[str] = (),
    name: str = "",
    host_access: bool = False,
) -> Read:
    """Return the deployment of a Compose file. Raises Invalid, with all of its errors.

    Args:
        environment: the shell's variables, which take precedence over those from files.
        env_files: the files that take the place of the project's `.env`.
        name: the project's name, if the file should not decide it.
        host_access: whether services may have the host's network, devices or rights.
    """
    root = inputs.load(text, where, files, environment, env_files)
    document = root.document
    top = root.fields(_TOP_LEVEL)
    sections = {key: top[key].entries() if key in top else {} for key in _SECTIONS}
    # The project's name is the first that is set of: `--name`, COMPOSE_PROJECT_NAME, the file's
    # `name`, and the directory's name. Only the last two are normalized.
    name = name or document.variables.get("COMPOSE_PROJECT_NAME", "")
    written = top["name"].text() if "name" in top and not name else ""
    name = name or _normalized(written)
    has_derived_name = not name
    if has_derived_name and files.directory:
        name = _normalized(files.directory.name)
    if not name:
        raise root.error("the project has no name", "add one to the file, or pass --name")
    with top.get("name", root).located():
        document.variables["COMPOSE_PROJECT_NAME"] = check_name(name, "project name")
    volumes = dict.fromkeys(sections["volumes"], DeclaredVolume("unreadable"))
    for key, value in sections["volumes"].items():
        with value.collected():
            volumes[key] = _volume(name, key, value)
    networks = {key: {"Name": f"{name}_{key}"} for key in ("default", *sections["networks"])}
    for key, value in sections["networks"].items():
        with value.collected():
            networks[key] = _network(name, key, value)
    project = service.Project(
        name, volumes, networks, sections["secrets"], sections["configs"], host_access
    )
    place = top.get("services", root)
    active = _active(place, sections["services"])
    description = _description(place, sections["services"], active, project)
    warnings = list(document.warnings.values())
    return Read(description, warnings, has_derived_name, written if written != name else "")


def _normalized(name: str) -> str:
    return re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-")


def _description(
    section: Value,
    services: Mapping[str, Value],
    active: Mapping[str, Mapping[str, Value]],
    project: service.Project,
) -> Description:
    """Return the deployment, after the checks that concern several services. Raises Invalid."""
    components = _components(services, active, project)
    description = Description(
        {
            name: _with_ipv6(component, project.ipv6_networks)
            for name, component in components.items()
        },
        id_prefix=f"{project.name}-",
        name=project.name,
        is_project=True,
        external_volumes=frozenset(
            volume.source for volume in project.volumes.values() if volume.is_external
        ),
        own_volumes=frozenset(
            volume.source for volume in project.volumes.values() if not volume.is_external
        ),
        inactive=frozenset(services.keys() - active.keys()),
    )
    _check_components(description, services, active, project)
    # A service with an error has no component. Checking the whole deployment without it would only
    # add false errors about the services that refer to it.
    if len(components) == len(active):
        with section.collected():
            file_format.checked(description)
    section.document.check()
    return description


def _check_components(
    description: Description,
    services: Mapping[str, Value],
    active: Mapping[str, Mapping[str, Value]],
    project: service.Project,
) -> None:
    components = description.components
    # These remember the first build of each image, and the first service with each
    # `container_name`. A later service that contradicts the first one is refused.
    first_builds: dict[str, object] = {}
    service_by_container_name: dict[str, str] = {}
    for name, component in components.items():
        given = component.template.container_name
        if given and service_by_container_name.setdefault(given, name) != name:
            active[name]["container_name"].refuse(
                f"{service_by_container_name[given]} has this name too"
            )
        image = component.template.image
        build = component.build
        if build and first_builds.setdefault(image, build) != build:
            active[name]["build"].refuse(f"another service builds {image} differently")
        if len(description.instance_id(name, component.count)) > MAX_LENGTH:
            services[name].refuse(
                "the project's name is too long for this service", "pass a shorter one with --name"
            )
        # With `network_mode: service:vpn`, vpn owns the network, and must keep running. It does not
        # if it is a job that runs once, or if it has no instances.
        owner = components.get(service.network_owner(active[name], active, project))
        if owner and (owner.is_job or not owner.count):
            active[name]["network_mode"].refuse(f"{owner.name} has no container that keeps running")


def _active(place: Value, services: Mapping[str, Value]) -> dict[str, dict[str, Value]]:
    """Return the keys of each active service.

    A service is active if it has no `profiles`, or if COMPOSE_PROFILES names one of them or is `*`.
    """
    profiles = {
        profile.strip()
        for profile in place.document.variables.get("COMPOSE_PROFILES", "").split(",")
    }
    active = {}
    for name, value in services.items():
        with value.collected():
            own_profiles = value.entries().get("profiles")
            if (
                not own_profiles
                or not own_profiles.texts()
                or profiles & {"*", *own_profiles.texts()}
            ):
                active[name] = service.fields_of(value)
    if not (active or place.document.errors):
        place.refuse("the file has no services", "to remove a deployment, pass --remove")
    return active


def _components(
    services: Mapping[str, Value],
    active: Mapping[str, Mapping[str, Value]],
    project: service.Project,
) -> dict[str, Component]:
    """Return the components of the services that can be read.

    The first loop collects what involves other services: dependencies, images, and the networks
    that `network_mode` joins. The second loop makes the components.

    If web depends on migrate with `condition: service_completed_successfully`, migrate is a *job*.
    It runs once to its end, and is not installed.
    """
    needs: dict[str, list[service.Dependency]] = {name: [] for name in active}
    images = dict.fromkeys(active, "unreadable")
    derived_fields: dict[str, dict[str, str]] = {name: {} for name in active}
    # If web has `build: .` and `image: app`, a worker with only `image: app` runs that build too.
    # `built` maps the name as it is written to the full name that the build gives the image.
    built = {}
    for name, fields in active.items():
        with services[name].collected():
            listed = list(service.dependencies(fields))
            if owner := service.network_owner(fields, active, project):
                listed.append(service.Dependency(owner, fields["network_mode"]))
                derived_fields[name]["NetworkMode"] = service.network_mode_for(owner, project)
            needs[name].extend(_on_active_services(listed, active))
        with services[name].collected():
            images[name] = service.image_of(name, services[name], fields, project)
            if "build" in fields and "image" in fields:
                built[fields["image"].text()] = images[name]
    all_needs = [need for own in needs.values() for need in own]
    jobs = {need.service for need in all_needs if need.condition == service.COMPLETED}
    needed = {need.service for need in all_needs}
    components = {}
    for name, fields in active.items():
        with services[name].collected():
            # A service such as `command: ./seed.sh` may be meant to end, even if no other service
            # waits for that. It is installed, but is restarted only if it fails.
            if name not in jobs and service.may_be_job(fields, is_needed=name in needed):
                derived_fields[name]["Restart"] = "on-failure"
            component = service.component(
                name,
                services[name],
                fields,
                project,
                Image=built.get(images[name], images[name]),
                DependsOn=list(dict.fromkeys(need.service for need in needs[name])),
                Once=name in jobs,
                **derived_fields[name],
            )
            restarts_with = tuple(need.service for need in needs[name] if need.restarts)
            components[name] = replace(component, restarts_with=restarts_with)
    return components


def _on_active_services(
    listed: Sequence[service.Dependency], active: Collection[str]
) -> Iterator[service.Dependency]:
    """Yield the dependencies on active services, and refuse the others if they are required."""
    for need in listed:
        if need.service in active:
            yield need
        elif need.is_required:
            need.place.refuse(f"there is no service {need.service}, or its profile is not active")


def _with_ipv6(component: Component, names: Collection[str]) -> Component:
    """Return a component in which the networks with these `names` have IPv6.

    One service with an IPv6 port is enough for a network to need IPv6. The network is created by
    whichever member starts first, so all members must ask for IPv6.
    """
    process = component.template.settings
    networks = tuple(
        network._replace(ipv6=network.ipv6 or network.name in names) for network in process.networks
    )
    template = replace(component.template, settings=replace(process, networks=networks))
    return replace(component, template=template)


def _name(project: str, key: str, fields: Mapping[str, Value]) -> tuple[str, bool]:
    """Return podman's name for a volume or a network, and whether it is external.

    In the project shop, the key data gives shop_data, or just data if it is external. An explicit
    `name` wins, also in the older form `external: {name: data}`.
    """
    if "external" in fields and fields["external"].is_mapping:
        name = fields["external"].fields(("name",)).get("name") or fields.get("name")
        return name.text() if name else key, True
    is_external = "external" in fields and fields["external"].flag()
    own = key if is_external else f"{project}_{key}"
    return fields["name"].text() if "name" in fields else own, is_external


def _check_driver(fields: Mapping[str, Value], supported: str) -> None:
    if "driver" in fields and fields["driver"].text() != supported:
        fields["driver"].refuse(f"gear supports only the driver {supported}")


def _volume(project: str, key: str, value: Value) -> DeclaredVolume:
    """Read an entry of the top-level `volumes`.

    An entry with `driver_opts: {o: bind, device: /srv/data}` only stands for a directory of the
    host. Its source is then that directory, and no podman volume is created.
    """
    fields = value.fields(("name", "external", "driver", "driver_opts"), ("labels",))
    _check_driver(fields, "local")
    name, is_external = _name(project, key, fields)
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", name):
        raise value.error(f"{name!r} is not a valid name for a volume")
    given = fields["driver_opts"].fields(("type", "device", "o")) if "driver_opts" in fields else {}
    options = {option: value.text() for option, value in given.items()}
    is_bind_mount = set(options.get("o", "").split(",")) - {"rw"} == {"bind"}
    if is_bind_mount and (path := options.get("device")):
        value.warn("gear mounts the directory itself, and does not fill it from the image")
        files = given["device"].file.neighbours
        return DeclaredVolume(path if path.startswith("/") else str(files.path(path)))
    if "pass" in options.get("o", ""):  # As in `password=` among the options of a CIFS mount.
        given["o"].warn("a password here appears in gear's output; use an external volume")
    return DeclaredVolume(name, is_external, tuple(map("=".join, options.items())))


def _network(project: str, key: str, value: Value) -> dict[str, Any]:
    keys = ("name", "external", "driver", "internal", "attachable")
    fields = value.fields((*keys, "enable_ipv4", "enable_ipv6", "ipam", "driver_opts"), ("labels",))
    _check_driver(fields, "bridge")
    name, is_external = _name(project, key, fields)
    internal = "internal" in fields and fields["internal"].flag()
    # The user may add `internal: true` to a network that is deployed already, and podman cannot
    # change an existing network. So shop_back becomes a new network, shop_back_internal. A name
    # that the user has chosen stays as it is.
    gets_suffix = internal and not is_external and "name" not in fields
    network = {
        "Name": f"{name}_internal" if gets_suffix else name,
        "Internal": internal,
        **networking.addressing(fields),
    }
    settings.from_json({"Networks": [network]})  # This raises Invalid if a field is wrong.
    return network

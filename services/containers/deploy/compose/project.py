"""Read the top level of a Compose file."""

from __future__ import annotations

import glob
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from services.containers.api.errors import Invalid
from services.containers.deploy import file_format
from services.containers.deploy.compose import service, variables
from services.containers.deploy.compose.document import Document, Value
from services.containers.deploy.description import Description
from services.containers.deploy.local_files import LocalFiles
from services.containers.model.names import check_name
from services.lib.text import textfile

_TOP_LEVEL = ("version", "name", "services", "volumes", "networks", "secrets", "configs")


class Read(NamedTuple):
    description: Description
    warnings: Sequence[str]
    has_derived_name: bool


def read(
    text: str,
    where: str,
    files: LocalFiles,
    environment: Mapping[str, str],
    env_files: Sequence[str] = (),
    name: str = "",
) -> Read:
    """Return the deployment of a Compose file. Raises Invalid.

    Args:
        environment: the shell's variables, which take precedence over those from files.
        env_files: the files that take the place of the project's `.env`.
        name: the project's name, if the file should not decide it.
    """
    document = Document(where, dict(environment))
    default = [files.directory / ".env"] if files.directory else []
    for path in list(map(Path, env_files)) or [it for it in default if it.is_file()]:
        contents = textfile.read(path, Invalid)
        found = variables.parse_file(contents, str(path), document.variables, document.warn)
        document.variables |= found | dict(environment)
    root = document.parse(text)
    top = root.fields(_TOP_LEVEL)
    sections = {key: top[key].entries() if key in top else {} for key in _TOP_LEVEL[2:]}
    name = name or document.variables.get("COMPOSE_PROJECT_NAME", "")
    name = name or (top["name"].text() if "name" in top else "")
    has_derived_name = not name
    if has_derived_name and files.directory:
        name = re.sub(r"[^a-z0-9_-]", "", files.directory.name.lower()).lstrip("_-")
    if not name:
        raise root.error("the project has no name", "add one to the file, or pass --name")
    with top.get("name", root).located():
        document.variables["COMPOSE_PROJECT_NAME"] = check_name(name, "project name")
    volumes = {key: _volume(name, key, it) for key, it in sections["volumes"].items()}
    networks: dict[str, Any] = {"default": {"Name": f"{name}_default"}}
    networks |= {key: _network(name, key, it) for key, it in sections["networks"].items()}
    names = {key: volume for key, (volume, _) in volumes.items()}
    project = service.Project(
        name, files, names, networks, sections["secrets"], sections["configs"]
    )
    description = _description(top.get("services", root), sections["services"], project)
    external = frozenset(volume for volume, is_external in volumes.values() if is_external)
    if files.directory:
        stem = Path(where).stem
        for other in sorted(files.directory.glob(f"{glob.escape(stem)}.override.y*ml")):
            document.warn(f"gear reads one file, and ignores {other.name}")
    description = replace(description, external_volumes=external)
    return Read(description, list(document.warnings), has_derived_name)


def _description(
    place: Value, services: Mapping[str, Value], project: service.Project
) -> Description:
    profiles = set(place.document.variables.get("COMPOSE_PROFILES", "").split(","))
    active = {}
    for name, value in services.items():
        own = value.entries().get("profiles")
        if not own or not own.texts() or profiles & {"*", *own.texts()}:
            active[name] = service.fields_of(value)
        else:
            own.warn("the service does not run, because COMPOSE_PROFILES has none of its profiles")
    if not active:
        raise place.error("the file has no services", "to remove a deployment, pass --remove")
    needs: dict[str, dict[str, None]] = {name: {} for name in active}
    jobs = set()
    for name, fields in active.items():
        for other, condition, is_required, value in service.dependencies(fields):
            if other in active:
                needs[name][other] = None
                jobs.update([other] if condition == service.COMPLETED else [])
            elif is_required:
                raise value.error(f"there is no service {other}, or its profile is not active")
    images = {
        name: service.image_of(name, services[name], it, project) for name, it in active.items()
    }
    # A service without a build may name the image that another one builds.
    built = {
        fields["image"].text(): images[name]
        for name, fields in active.items()
        if "build" in fields and "image" in fields
    }
    components = {
        name: service.component(
            name,
            services[name],
            fields,
            project,
            Image=built.get(images[name], images[name]),
            DependsOn=list(needs[name]),
            Once=name in jobs,
        )
        for name, fields in active.items()
    }
    first_builds: dict[str, object] = {}
    for name, it in components.items():
        if it.build and first_builds.setdefault(it.template.image, it.build) != it.build:
            raise active[name]["build"].error(
                f"another service builds {it.template.image} differently"
            )
    with place.located():
        prefix = f"{project.name}-"
        return file_format.checked(
            Description(components, (), prefix, name=project.name, one_host=True)
        )


def _name(project: str, key: str, fields: Mapping[str, Value]) -> tuple[str, bool]:
    """Return podman's name for a volume or a network, and whether the project only uses it."""
    is_external = "external" in fields and fields["external"].flag()
    own = key if is_external else f"{project}_{key}"
    return fields["name"].text() if "name" in fields else own, is_external


def _check_driver(fields: Mapping[str, Value], supported: str) -> None:
    if "driver" in fields and fields["driver"].text() != supported:
        raise fields["driver"].error(f"gear supports only the driver {supported}")


def _volume(project: str, key: str, value: Value) -> tuple[str, bool]:
    fields = value.fields(("name", "external", "driver"), ("labels",))
    _check_driver(fields, "local")
    name, is_external = _name(project, key, fields)
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", name):
        raise value.error(f"{name!r} is not a valid name for a volume")
    return name, is_external


def _network(project: str, key: str, value: Value) -> dict[str, Any]:
    fields = value.fields(("name", "external", "driver", "internal", "attachable"), ("labels",))
    _check_driver(fields, "bridge")
    name, is_external = _name(project, key, fields)
    internal = "internal" in fields and fields["internal"].flag()
    # A network cannot become internal, so that takes another one.
    is_own = internal and not is_external and "name" not in fields
    return {"Name": f"{name}_internal" if is_own else name, "Internal": internal}

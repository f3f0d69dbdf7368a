"""The files that are derived from a container's record. Nothing here does I/O.

Containers also start on a release of the OS that lacks gear, or one of the commands in their units.

The parts, from top to bottom:

    definition  a container's settings, for the script that its service runs
    service     the service, which starts and stops the container
    sockets     the units of socket activation
    updates     the timer with which a container follows its image's tag
    options     the options of `podman run` that follow from a container's settings
    networks    the commands that create a container's network, and keep other networks out of it
    secrets     secret files, and variables with line breaks, as podman's secrets
    syntax      writes text so that systemd and podman take it literally
"""

from __future__ import annotations

from pathlib import PurePosixPath

from services.containers.host import paths
from services.containers.model.container import Container
from services.containers.model.environment import Variables
from services.containers.units import definition, secrets, service, sockets, syntax, updates

Files = dict[PurePosixPath, str | PurePosixPath]
"""The text of each file, or the target of a symbolic link."""


def derive(container: Container, variables: Variables) -> Files:
    """Return all files of a container."""
    files: Files = variable_files(container, variables)
    files[definition.path(container.name)] = definition.text(container, variables)
    files[service.path(container.name)] = service.text(container)
    files |= dict.fromkeys(service.boot_links(container), service.path(container.name))
    for unit, text in (sockets.texts(container) | updates.texts(container)).items():
        files[paths.UNITS / unit] = text
    for unit in sockets.socket_names(container) if container.started else ():
        files[paths.UNITS / "sockets.target.wants" / unit] = paths.UNITS / unit
    return files


def variable_files(container: Container, variables: Variables) -> Files:
    """Return the files from which a container gets its variables and secrets when it starts."""
    files: Files = {definition.variable_path(container.name): syntax.podman_variables(variables)}
    return files | {secret.file: secret.text for secret in secrets.of(container, variables)}

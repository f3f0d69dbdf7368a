"""The files that are derived from a container's record. Nothing here does I/O.

Containers also start on a release of the OS that lacks gear, or one of the commands in their units.

The parts, from top to bottom:

    quadlet   a container's Quadlet file; see podman-systemd.unit(5)
    sockets   the units of socket activation
    updates   the timer with which a container follows its image's tag
    options   the options of `podman run` that follow from a container's settings
    networks  the commands that create a container's network, and keep other networks out of it
    secrets   secret files, and variables with line breaks, as podman's secrets
    syntax    writes text so that Quadlet, systemd and podman all take it literally
"""

from __future__ import annotations

from pathlib import PurePosixPath

from services.containers.host import paths
from services.containers.model.container import Container
from services.containers.model.environment import Variables, is_multiline
from services.containers.units import quadlet, secrets, sockets, syntax, updates

Files = dict[PurePosixPath, str | PurePosixPath]
"""The text of each file, or the target of a symbolic link."""


def derive(container: Container, variables: Variables) -> Files:
    """Return all files of a container."""
    files: Files = variable_files(container, variables)
    files[quadlet.path(container.name)] = quadlet.text(container, variables)
    for unit, text in (sockets.texts(container) | updates.texts(container)).items():
        files[paths.UNITS / unit] = text
    for unit in sockets.socket_names(container) if container.started else ():
        files[paths.UNITS / "sockets.target.wants" / unit] = paths.UNITS / unit
    return files


def variable_files(container: Container, variables: Variables) -> Files:
    """Return the files from which a container gets its variables and secrets when it starts."""
    files: Files = {quadlet.variable_paths(container.name)[0]: syntax.podman_variables(variables)}
    return files | {secret.file: secret.text for secret in secrets.of(container, variables)}


def forms(container: Container, variables: Variables) -> list[Files]:
    """Return `derive`, and the files that gear wrote before it passed line breaks as secrets.

    Those still run the container as its record says. Its next change replaces them.
    """
    found = [derive(container, variables)]
    if not container.settings.secrets and any(map(is_multiline, variables.values())):
        for_podman, for_systemd = quadlet.variable_paths(container.name)
        names, values = syntax.inherited_variables(variables)
        found.append(derive(container, {}) | {for_podman: names, for_systemd: values})
    return found

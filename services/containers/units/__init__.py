"""The files that are derived from a container's record. Nothing here does I/O.

`quadlet` writes the container's own unit, `sockets` the units for socket activation, and `syntax`
keeps the user's text from being interpreted. None of the files refers to gear, so containers also
start on a release of the OS that lacks it.
"""

from __future__ import annotations

from pathlib import PurePosixPath

from services.containers.host import paths
from services.containers.model.container import Container
from services.containers.model.environment import Variables
from services.containers.units import quadlet, sockets, syntax

Files = dict[PurePosixPath, str | PurePosixPath]
"""The text of each file, or the target of a symbolic link."""


def derive(container: Container, variables: Variables) -> Files:
    """Return all files of a container."""
    files: Files = variable_files(container.name, variables)
    files[quadlet.path(container.name)] = quadlet.text(container)
    for unit, text in sockets.texts(container).items():
        files[paths.UNITS / unit] = text
    for unit in sockets.socket_names(container) if container.started else ():
        files[paths.UNITS / "sockets.target.wants" / unit] = paths.UNITS / unit
    return files


def variable_files(name: str, variables: Variables) -> Files:
    """Return the files from which a container gets its variables when it starts."""
    for_podman, for_systemd = quadlet.variable_paths(name)
    files: Files = {for_podman: syntax.podman_variables(variables)}
    if multiline := syntax.systemd_variables(variables):
        files[for_systemd] = multiline
    return files

"""Keep a container from starting on data that something else writes to.

Two database servers on one directory both look healthy, and lose rows. Their own lock files do not
help, because each container has its own process IDs.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import replace

from services.containers.api.errors import Conflict
from services.containers.api.messages import Progress
from services.containers.host import paths, storage, writers
from services.containers.host.writers import Writer
from services.containers.lifecycle import deployments, store
from services.containers.model.container import Container, Volume
from services.containers.model.names import PREFIX, repository_of

_TEMPORARY = ("gear-run-", "gear-release-")


def admit(
    new: Container, progress: Progress, *, allow_shared: bool = False, peers: Collection[str] = ()
) -> Container:
    """Return a container with the writers that it may have. Raises Conflict for another writer.

    Args:
        peers: containers with which it may share data, besides those of its deployment.
    """
    if not (places := _places(new)):
        return new
    installed = {container.podman_name: container for container, *_ in store.records()}
    old = installed.get(new.podman_name)
    shared = set(old.shared_sources if old else ())
    in_use = old.mounts if old and old.started else ()
    related = {new.name, *peers, *deployments.peers_of(new.name)}
    for writer in writers.find(places):
        mount = places[writer.directory]
        if _allowance(new, mount, writer) in shared or writer.name.startswith(_TEMPORARY):
            continue
        other = installed.get(writer.name)
        if other and (other.name in related or not _is_twin(new, mount, other, writer)):
            continue
        fact = _fact(other.name if other else writer.name, writer, mount)
        if allow_shared:
            shared.add(_allowance(new, mount, writer))
        elif _is_rival(new, mount, writer) and not (other and mount in in_use):
            raise Conflict(
                f"cannot start {new.name}: {fact}",
                "stop that first, and remove a Compose project with `docker compose down`; if both"
                " can safely write there, pass --allow-shared",
            )
        progress(f"warning: {fact}")
    return replace(new, shared_sources=tuple(sorted(shared)))


def foreign_writers(container: Container) -> Iterator[str]:
    """Describe the writers that keep a container from starting, and that gear has not admitted."""
    places = _places(container)
    for writer in writers.find(places):
        mount = places[writer.directory]
        has_unit = paths.real(paths.QUADLETS / f"{writer.name}.container").exists()
        is_admitted = writer.name.startswith(_TEMPORARY) or (
            writer.name.startswith(PREFIX) and has_unit
        )
        is_allowed = is_admitted or _allowance(container, mount, writer) in container.shared_sources
        if not is_allowed and _is_rival(container, mount, writer):
            yield _fact(writer.name, writer, mount)


def require_no_foreign_writer(container: Container) -> None:
    """Raise Conflict if an installed container has got another writer since it was admitted."""
    for fact in foreign_writers(container):
        raise Conflict(
            f"cannot start {container.name}: {fact}",
            "remove that; or, if both can safely write there, allow it",
            command=f"gear start --allow-shared {container.name}",
        )


def _allowance(container: Container, mount: Volume, writer: Writer) -> str:
    """Return what is remembered of an allowed writer.

    A tool may get a new name or PID at each run, so its image or program counts. With the
    container's own image, that would admit a second server, so the name counts.
    """
    image = repository_of(writer.image)
    if image and image != repository_of(container.image):
        return f"{mount.source}:image {image}"
    return f"{mount.source}:{re.sub('^the process [0-9]+ ', '', writer.name)}"


def _places(container: Container) -> dict[str, Volume]:
    return {
        str(path): mount
        for mount in container.mounts
        if not mount.read_only and (path := storage.locate(container.place_of(mount.source)))
    }


def _fact(name: str, writer: Writer, mount: Volume) -> str:
    verb = "also writes" if writer.is_running else "starts at the next boot, and then writes"
    return f"{name} {verb} to {mount.source}"


def _is_twin(new: Container, mount: Volume, other: Container, writer: Writer) -> bool:
    """Return whether another of gear's containers runs the same program on its data directory."""
    is_alike = repository_of(new.image) == repository_of(other.image)
    is_allowed = f"{mount.source}:{new.podman_name}" in other.shared_sources
    return is_alike and writer.is_exact and mount.path in new.image_volumes and not is_allowed


def _is_rival(new: Container, mount: Volume, writer: Writer) -> bool:
    """Tell a second server from a tool that sees many directories, such as a backup agent."""
    if writer.is_container:
        return writer.is_exact or repository_of(writer.image) == repository_of(new.image)
    return not mount.is_host_path or mount.path in new.image_volumes

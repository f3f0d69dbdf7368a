"""Restart the containers of a project together, as Compose does.

Only a container that restarts with a dependency, or joins another's network, waits for the others.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from services.containers.api.messages import Progress
from services.containers.host import network, storage, supervisor, systemd
from services.containers.lifecycle import data, deployments, guards, store
from services.containers.lifecycle.change import is_quadlet, is_unfinished
from services.containers.model.container import Container
from services.lib import proc


def restart(names: Sequence[str], progress: Progress) -> list[Container]:
    """Restart running containers together, and return those that run again.

    This is only a fast path. The result is empty if systemd reports a failure. It is also empty,
    and nothing is restarted, if any container needs more than a restart, such as a new unit file.
    For each container that is missing from the result, the caller then calls `operations.start`,
    which also reports why it fails.
    """
    with store.locked(progress):
        containers = [store.get(name).container for name in names]
        if not all(map(_only_needs_restart, containers)):
            return []
        for container in containers:
            data.require_startable(container)
        followers = deployments.restarting_with_others()
        later = [
            container
            for container in containers
            if container.name in followers or container.settings.network_owner
        ]
        try:
            _restart_units(containers, later, progress)
        except proc.ProgramFailed:
            return []
        return [container for container in containers if network.process_of(container.name)]


def _restart_units(
    containers: Sequence[Container], later: Sequence[Container], progress: Progress
) -> None:
    """Restart containers at once, and then those of them that are in `later`."""
    first = [container for container in containers if container not in later]
    with ExitStack() as stack:
        for container in containers:
            stack.enter_context(guards.stopping(container, progress))
            supervisor.mark_checked(container.name)
        if first:
            systemd.restart_at_once(*(container.service for container in first))
        if later:
            systemd.restart(*(container.service for container in later))


def _only_needs_restart(container: Container) -> bool:
    """Return whether a container runs, and its unit and directories need no update first."""
    is_running = container.started and network.process_of(container.name)
    variables = store.find_variables(container.environment_id) or {}
    is_outdated = (
        storage.relinked(container)
        or is_unfinished(container, variables)
        or is_quadlet(container.name)
    )
    # The connections of a socket-activated container must be diverted during its restart.
    # A container without stable addresses must get them from `operations.start`.
    is_plain = container.has_stable_address and not container.socket_activated
    return bool(
        is_running and is_plain and not (is_outdated or storage.missing_directories(container))
    )

"""Restart the containers of a project in one transaction of systemd.

systemd then stops clients before their servers, and restarts unrelated services at the same time.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from services.containers.api.messages import Progress
from services.containers.host import network, storage, systemd
from services.containers.lifecycle import data, guards, store
from services.containers.lifecycle.change import is_unfinished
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
        try:
            with ExitStack() as stack:
                for container in containers:
                    stack.enter_context(guards.stopping(container, progress))
                systemd.restart(*(container.service for container in containers))
        except proc.ProgramFailed:
            return []
        return [container for container in containers if network.process_of(container.name)]


def _only_needs_restart(container: Container) -> bool:
    """Return whether a container runs, and its unit and directories need no update first."""
    is_running = container.started and network.process_of(container.name)
    variables = store.find_variables(container.environment_id) or {}
    # `relinked`: a mounted path leads through a symbolic link that now points elsewhere.
    # `is_unfinished`: the unit file does not match the stored container, as after a power cut.
    is_outdated = storage.relinked(container) or is_unfinished(container, variables)
    # The connections of a socket-activated container must be diverted during its restart.
    is_plain = container.has_stable_address and not container.socket_activated
    return bool(
        is_running and is_plain and not (is_outdated or storage.missing_directories(container))
    )

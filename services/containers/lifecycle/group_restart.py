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

    If any of them needs more than a restart, none is restarted. The caller restarts each container
    that is not returned with `operations.start`, which also reports why one fails.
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
    is_outdated = storage.relinked(container) or is_unfinished(container, variables)
    # One that an older gear has installed lacks a stable host name and address.
    is_plain = container.has_identity and not container.socket_activated
    return bool(
        is_running and is_plain and not (is_outdated or storage.missing_directories(container))
    )

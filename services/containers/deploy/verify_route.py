"""The route with which a host decides whether its part of a deployment works."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

from services.containers.api.messages import Request, Response, known_fields
from services.containers.host import network, systemd
from services.containers.lifecycle import directories, health, operations, store
from services.containers.links import runtime as links
from services.containers.model.container import Container

LISTEN_WAIT_S = 10.0
"""How long a container without a health check gets to open its ports. It need not open them."""
NEEDED_WAIT_S = 20.0
"""The same for one that others depend on, and that need not publish its ports."""
_INTERVAL_S = 0.2
_LOG_AGE_S = 600
"""How long ago a container that was not awaited may have printed why it exits."""


def verify(request: Request) -> Response:
    """Wait for containers to be healthy, and return warnings about them. Raises Unhealthy.

    Those in `Started` must not exit. Those in `Affected` may restart, as programs do when they lose
    their database. Those in `Needed` are awaited until they listen on any port. For `Others`, a
    problem is only a warning. Those that are also in `Unattended` were started with `NoWait`: they
    may restart until their peers are up, or finish.
    """
    types = dict.fromkeys(("Started", "Needed", "Affected", "Others"), list)
    lists = known_fields(request.json(), "the request", Unattended=list, **types)
    unattended = lists.pop("Unattended", ())
    roles = {str(name): role for role, names in lists.items() for name in names}

    def warnings(name: str) -> list[str]:
        container = store.get(name).container
        if container.socket_activated and not network.process_of(name):
            return []
        if container.has_finished:
            return []
        try:
            if name in unattended:
                if container.may_finish and _has_succeeded(container):
                    operations.mark_finished(name, request.progress)
                    return ["it has exited with status 0, and runs again only when it changes"]
                _await_recovery(container, is_needed=roles[name] == "Needed")
                if (
                    container.may_finish
                    and container.settings.restart == "no"
                    and not _listens(container)
                ):
                    return ["it still runs, so its result is unknown, and it starts at every boot"]
                return []
            if roles[name] in ("Started", "Needed"):
                _await_start(container, is_needed=roles[name] == "Needed")
                return []
            if roles[name] == "Affected":
                _await_recovery(container)
        except health.Unhealthy as error:
            message = f"{name} is unhealthy: {error.message}"
            raise health.Unhealthy(message, error.advice, command=error.command) from None
        if not network.process_of(name):
            return ["it is not running"]
        down = (
            link for link in links.probe(container.podman_name, container.links) if link.problem
        )
        return [*filter(None, [health.problem(container)]), *(f"the link {link}" for link in down)]

    with ThreadPoolExecutor(16) as pool:
        found = dict(zip(roles, pool.map(warnings, roles), strict=True))
    for name in roles:
        directories.measure(store.get(name).container)
    return Response(found)


def _listens(container: Container) -> bool:
    if container.shares_network:  # The sockets may be those of others.
        return False
    return bool(network.listening_ports(network.process_of(container.name)))


def _has_succeeded(container: Container) -> bool:
    """Wait for what may be a job, and return whether it has exited with status 0."""
    began = time.monotonic()
    limit = container.health.timeout if container.settings.restart == "no" else LISTEN_WAIT_S
    while (state := systemd.active_state(container.service)) not in ("inactive", "failed"):
        if state != "active":  # It may succeed when systemd has restarted it.
            limit = container.health.timeout
        if _listens(container) or time.monotonic() - began >= limit:
            break
        time.sleep(_INTERVAL_S)
    return state == "inactive"


def _await_start(container: Container, *, is_needed: bool = False, age: float = 1) -> None:
    pid, deadline = network.process_of(container.name), time.monotonic() + LISTEN_WAIT_S
    health.wait(container, settle=health.SETTLE_S, age=age)
    ports = set() if container.has_health_check else container.tcp_ports
    while not ports <= network.listening_ports(pid) and time.monotonic() < deadline:
        health.wait(container, settle=_INTERVAL_S)
    deadline += NEEDED_WAIT_S - LISTEN_WAIT_S
    while is_needed and not container.has_health_check and time.monotonic() < deadline:
        if network.listening_ports(pid):
            return
        health.wait(container, settle=_INTERVAL_S)


def _await_recovery(container: Container, *, is_needed: bool = False) -> None:
    deadline = time.monotonic() + container.health.timeout
    while True:
        try:
            return _await_start(container, is_needed=is_needed, age=_LOG_AGE_S)
        except health.Unhealthy:
            if time.monotonic() >= deadline or container.settings.restart == "no":
                raise
        time.sleep(_INTERVAL_S)

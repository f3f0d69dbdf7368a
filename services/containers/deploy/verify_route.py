"""The route with which a host decides whether its part of a deployment works.

The request lists containers by their role, which says how strictly each is checked:

- `Started`: it must become healthy, and must not exit.
- `Needed`: the same, but others depend on it. Without a health check, it also gets time to open a
  port.
- `Affected`: it must become healthy, but may restart, as programs do when they lose their database.
- `Others`: it is checked once, and a problem is only a warning.
- `Unattended`, together with another role: it was started without waiting. It may restart until its
  peers are up, and it may finish with status 0.
- `Interrupted`: the user has pressed Ctrl-C. It is not awaited, and the only question is whether it
  may be stopped now.

An unhealthy container makes `gear deploy` undo the deployment. But a `Started` or `Needed`
container that is only late, still runs and can write data may be migrating a database. The error is
then `Slow`, and nothing is undone.

For example, after db-1 has been replaced, the command sends `{"Started": ["db-1"]}`. It then sends
`{"Affected": ["web-1"]}` for the container that links to db-1.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

from services.containers.api.errors import Slow
from services.containers.api.messages import Progress, Request, Response, known_fields
from services.containers.host import local_images, network, systemd
from services.containers.lifecycle import health, operations, store
from services.containers.links import runtime as links
from services.containers.model.container import Container
from services.containers.model.names import canary_name

LISTEN_WAIT_S = 10.0
"""How long a container without a health check gets to open its ports. It need not open them."""
NEEDED_WAIT_S = 20.0
"""How long a `Needed` container gets to open any port, if its image exposes one."""
_INTERVAL_S = 0.05
_LOG_AGE_S = 600
"""How far back the journal is searched for the last output of a container that may restart."""


def verify(request: Request) -> Response:
    """Wait for containers to be healthy, and return warnings about them.

    Raises:
        Slow: a container must not be stopped. This takes precedence over the failure of another.
        Unhealthy: a container has exited, or has not passed its check in time.
    """
    types = dict.fromkeys(("Started", "Needed", "Affected", "Others"), list)
    lists = known_fields(request.json(), "the request", Unattended=list, Interrupted=list, **types)
    for name in lists.pop("Interrupted", ()):
        _require_stoppable(str(name), request.progress)
    unattended = lists.pop("Unattended", ())
    roles = {str(name): role for role, names in lists.items() for name in names}

    timeout = request.seconds("timeout")

    def warnings(name: str) -> list[str]:
        container = store.get(name).container
        role = roles[name]
        # A container that has done its work, or waits for its first connection, has no process that
        # could be checked.
        if container.has_finished or (container.socket_activated and not network.process_of(name)):
            return []
        is_unattended = name in unattended
        try:
            if role != "Others" and _await(container, timeout, role, is_unattended=is_unattended):
                operations.mark_finished(name, request.progress)
                return []
        except health.Unhealthy as error:
            raise _explained(error, container, role) from None
        return _problems(container, role, is_unattended=is_unattended)

    with ThreadPoolExecutor(16) as pool:
        results = {name: pool.submit(warnings, name) for name in roles}
    for result in results.values():
        failure = result.exception()
        if isinstance(failure, Slow):
            raise failure
    return Response({name: result.result() for name, result in results.items()})


def _explained(error: health.Unhealthy, container: Container, role: str) -> Exception:
    """Return the error with the container's name, as Slow if the container must keep running."""
    is_slow = isinstance(error, health.TimedOut) and role != "Affected"
    if is_slow and health.can_write_data(container):
        return Slow(f"{container.name} is not healthy yet, and keeps running: {error.message}")
    message = f"{container.name} is unhealthy: {error.message}"
    return health.Unhealthy(message, error.advice, command=error.command)


def _require_stoppable(name: str, progress: Progress) -> None:
    """Raise Slow if a container may be migrating, or if its canary runs.

    The *canary* is a temporary container with the new version, which answers requests while the
    container itself is replaced.
    """
    # After Ctrl-C in the client, the API server goes on with the change that it has begun. Taking
    # the lock waits for the end of that change.
    with store.locked(progress):
        record = store.find(name)
    if record:
        systemd.await_job(record.container.service)
    if network.process_of(canary_name(name)) or (record and _may_be_migrating(record.container)):
        raise Slow(f"{name} is not healthy yet, and keeps running: the command was interrupted")


def _may_be_migrating(container: Container) -> bool:
    """Return whether a container can write data, and is not ready yet.

    It is ready when it passes its health check. Without a check, it is ready when it listens on at
    least one port, and on all of its published TCP ports.
    """
    if not health.can_write_data(container):
        return False
    if container.has_health_check:
        return bool(health.problem(container))
    listening = network.listening_ports(network.process_of(container.name))
    return not (health.listens(container) and container.tcp_ports <= listening)


def _problems(container: Container, role: str, *, is_unattended: bool) -> list[str]:
    """Return the warnings about a container that has passed the wait for its role.

    A container looks like a job if it may finish, is never restarted and listens on no port. It
    gets a warning, because it has not exited in time. A `Started` or `Needed` container gets no
    other warning. One that is `Affected` or among the `Others` must still be running, and its links
    must work. Only the `Others` were not awaited, so their health check runs here.
    """
    is_job = is_unattended and container.may_finish and container.settings.restart == "no"
    if is_job and not health.listens(container):
        return ["it still runs, so its result is unknown, and it starts at every boot"]
    if role in ("Started", "Needed"):
        return []
    if not network.process_of(container.name):
        return ["it is not running"]
    problem = health.problem(container) if role == "Others" else ""
    down = (link for link in links.probe(container.podman_name, container.links) if link.problem)
    return [*filter(None, [problem]), *(f"the link {link}" for link in down)]


def _has_succeeded(container: Container, deadline: float) -> bool:
    """Wait for a container that may be meant to exit, and return whether it has succeeded.

    The result is True if the container exits with status 0. It is False if the container fails for
    good, or if the wait ends first:

    - With the restart policy `no`, the wait lasts until the deadline.
    - With `on-failure`, the container may just as well be a worker that runs for ever. The wait
      ends once it has run for `health.SETTLE_S`. But after a failure and a restart by systemd, the
      wait lasts until the deadline.
    - The wait always ends when the container listens on a port, because it is then a server.
    """
    limit = deadline
    if container.settings.restart != "no":
        limit = time.monotonic() + _time_to_settle(container)
    while (state := systemd.active_state(container.service)) not in ("inactive", "failed"):
        if state != "active":  # It may succeed when systemd has restarted it.
            limit = deadline
        if health.listens(container) or time.monotonic() >= limit:
            break
        time.sleep(4 * _INTERVAL_S)
    return state == "inactive"


def _await(container: Container, timeout: float, role: str, *, is_unattended: bool) -> bool:
    """Wait until a container is healthy or has finished, and return whether it has finished.

    `timeout` is in seconds, and 0 means the container's own. If the container exits, Unhealthy is
    raised at once. The exception is a container that is `Affected` or `Unattended`, and that
    systemd restarts: the wait for it begins again, until the time is up.
    """
    # `await_job` waits for systemd's own start job, which may still be queued.
    if is_unattended:
        systemd.await_job(container.service)
    deadline = time.monotonic() + (timeout or container.health.timeout)
    may_restart = is_unattended or role == "Affected"
    while True:
        if is_unattended and container.may_finish and _has_succeeded(container, deadline):
            return True
        try:
            health.wait(
                container,
                settle=_time_to_settle(container),
                age=_LOG_AGE_S if may_restart else 1,
                timeout=timeout,
            )
            if not container.has_health_check:
                _await_ports(container, is_needed=role == "Needed")
            return False
        except health.Unhealthy as error:
            is_final = isinstance(error, health.TimedOut) or container.settings.restart == "no"
            if is_final or not may_restart or time.monotonic() >= deadline:
                raise
        time.sleep(4 * _INTERVAL_S)


def _time_to_settle(container: Container) -> float:
    """Return how much longer a container without a health check must run to count as healthy."""
    return max(health.SETTLE_S - network.age_of(container.name), 0)


def _await_ports(container: Container, *, is_needed: bool) -> None:
    """Give a container the time to open the ports that others will use."""
    pid = network.process_of(container.name)
    began = time.monotonic()
    image = None
    if is_needed and not network.listening_ports(pid):
        image = local_images.find_image(container.image_id)
    is_server = bool(image and image.exposed_ports)
    while True:
        listening = network.listening_ports(pid)
        elapsed = time.monotonic() - began
        lacks_published = not container.tcp_ports <= listening and elapsed < LISTEN_WAIT_S
        lacks_any = is_server and not listening and elapsed < NEEDED_WAIT_S
        if not (lacks_published or lacks_any):
            return
        time.sleep(_INTERVAL_S)
        if network.process_of(container.name) != pid:
            raise health.exited(container, since=time.time() - elapsed - 1)

"""Start a container, and decide whether it works.

A container with a health check works once it passes that check. One without a check works once it
listens on a port, or has kept running for the time that the caller asks for.

A container that is still not healthy at its timeout is normally stopped. But if `can_write_data` is
true, it may be migrating a database. The caller then leaves it running, and raises the error from
`left_running`.
"""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Collection, Iterable

from services.containers.api.errors import ApiError, Slow
from services.containers.api.messages import Progress
from services.containers.host import local_images, network, supervisor, systemd
from services.containers.lifecycle import store
from services.containers.model.container import DEFAULT_HEALTH_TIMEOUT_S, Container
from services.containers.units import options
from services.lib import proc
from services.lib.machine import podman

SETTLE_S = 2.0
"""How long a container must keep running, if it neither has a health check nor listens."""
_MIN_INTERVAL_S = 0.05
_MAX_INTERVAL_S = 1.0
_PROBE_TIMEOUT_S = 5.0


class Unhealthy(ApiError):
    """A container did not start, has exited, or fails its check."""


class TimedOut(Unhealthy):
    """A container still runs, but has not passed its checks in time."""


def launch(container: Container, *, may_exit: bool = False) -> None:
    """Start or restart a container's service, and check that its process exists.

    With `may_exit`, neither a failed start nor a missing process is an error. The caller then
    checks the container later.
    """
    since = time.time()
    try:
        systemd.restart(container.service)
    except proc.ProgramFailed as error:
        if may_exit:
            return  # systemd also reports a failure if the process exits at once.
        reason = _last_error(container, since) or error.tail.partition("\n")[0]
        raise _unhealthy(container, f"it did not start: {reason}") from error
    if not (may_exit or network.process_of(container.name)):
        raise exited(container, since)


def wait(
    container: Container,
    ports: Collection[int] = (),
    settle: float = 0,
    *,
    age: float = 1,
    timeout: float = 0,
) -> None:
    """Wait until a running container passes its checks. Raises Unhealthy.

    Args:
        ports: internal ports on which it must also listen.
        settle: how long it must keep running, if it has no check and does not listen.
        age: how many seconds old its last output may be, to be quoted in the error.
        timeout: how many seconds to wait. With 0, `_timeout_of` decides.
    """
    began = time.monotonic()
    since = time.time() - age
    pid = network.process_of(container.name)
    address = network.address_of(container.podman_name) if container.health.port else ""
    has_failed = False
    while True:
        closed = sorted(set(ports) - network.listening_ports(pid))
        if closed:
            failure = f"it does not listen on port {closed[0]}"
        else:
            failure = (
                _problem_again(container, address) if has_failed else problem(container, address)
            )
            has_failed = bool(failure)
        if not pid or network.process_of(container.name) != pid:
            raise exited(container, since)
        elapsed = time.monotonic() - began
        # Without a health check, the lack of a failure shows little. The container must then also
        # have run for `settle` seconds, or listen on some port.
        if not failure and (container.has_health_check or elapsed >= settle or listens(container)):
            return
        # The image may allow more time than the settings. Asking podman for it is slow, so that is
        # done only when the settings' time is up.
        if not timeout and elapsed >= container.health.timeout:
            timeout = _timeout_of(container)
        if failure and 0 < timeout <= elapsed:
            raise _unhealthy(container, f"after {timeout:.0f} s, {failure}", TimedOut)
        time.sleep(min(_MIN_INTERVAL_S + elapsed / 20, _MAX_INTERVAL_S))


def _problem_again(container: Container, address: str) -> str:
    """Repeat the checks after a failure.

    podman counts each failure of its own check. So that check runs again only once an uncounted
    probe has passed.
    """
    return problem(container, address, is_counted=False) or problem(container, address)


def listens(container: Container) -> bool:
    """Return whether a container is known to listen on some port."""
    if container.shares_network:  # The sockets may be those of the host or of another container.
        return False
    return bool(network.listening_ports(network.process_of(container.name)))


def can_write_data(container: Container) -> bool:
    """Return whether stopping a container may cut a migration short, here or in a database.

    A container that is not running writes nothing. A running one may write to a writable mount of
    its own. It may also write to a database elsewhere, if it has a network link to another server,
    an outgoing connection, or a neighbour in one of its networks that has a writable mount.
    """
    if not (pid := network.process_of(container.name)):
        return False
    networks = {joined.name for joined in container.settings.networks}
    neighbours = (
        other
        for other, *_ in store.records()
        if networks.intersection(joined.name for joined in other.settings.networks)
    )
    mounts = (mount for member in (container, *neighbours) for mount in member.mounts)
    if container.links or any(not mount.read_only for mount in mounts):
        return True
    # A connection whose local port is not a listening one is an outgoing connection.
    return bool(network.busy_ports(pid) - network.listening_ports(pid))


def left_running(
    name: str, cause: TimedOut | KeyboardInterrupt, way_back: str, progress: Progress
) -> Slow | KeyboardInterrupt:
    """Return what to raise when the wait for a container has ended, and it is not stopped.

    `way_back` is the command that undoes the change, such as `gear rollback db`.
    """
    fact = f"{name} is not healthy yet, and keeps running"
    if isinstance(cause, KeyboardInterrupt):
        progress(f"{fact}; to go back: {way_back}")
        return cause
    hint = f"watch it with `{cause.command} -f`; or go back"
    return Slow(f"{fact}: {cause.message}", hint, command=way_back)


def _timeout_of(container: Container) -> float:
    """Return how many seconds to wait for a container.

    That is normally the timeout in its settings. But its image may have a health check for which
    Docker would wait longer, such as 180 seconds, and then that time applies. A user who has set
    less than the default timeout wants to fail early, and the image's time is ignored.
    """
    own = container.health.timeout
    if own < DEFAULT_HEALTH_TIMEOUT_S or not container.image_has_check:
        return own
    image = local_images.find_image(container.image_id)
    return max(own, image.check_seconds if image else 0)


def verdicts(containers: Iterable[Container]) -> dict[str, str]:
    """Return `healthy`, `unhealthy` or `starting` for each running container that has a check."""
    running = [
        container
        for container in containers
        if container.has_health_check and network.process_of(container.name)
    ]
    listed = podman.run("ps", "--format={{.Names}} {{.Status}}", "--all").text if running else ""
    # A line reads "ctr-web Up 5 minutes (healthy)".
    of_podman = dict(re.findall(r"^(\S+) .*\((\w+)\)$", listed, re.MULTILINE))
    # As for Docker, a paused container is unhealthy, whatever its last check said.
    of_podman |= dict.fromkeys(re.findall(r"^(\S+) Paused", listed, re.MULTILINE), "unhealthy")
    by_name: dict[str, str] = {}
    for container in running:
        if _port_problem(container):
            by_name[container.name] = "unhealthy"
        else:
            # podman has no verdict on a container whose only check is that of its port.
            by_name[container.name] = of_podman.get(container.podman_name, "healthy")
    return by_name


def verdict(container: Container) -> tuple[str, str]:
    """Return a running container's entry of `verdicts`, and the reason if it is unhealthy."""
    if reason := _port_problem(container):
        return "unhealthy", reason
    state = verdicts([container]).get(container.name, "")
    return state, "its health command fails" if state == "unhealthy" else ""


def _port_problem(container: Container, address: str = "") -> str:
    if not container.health.port:
        return ""
    address = address or network.address_of(container.podman_name)
    if not address:
        return "it has no address"
    return probe(address, container.health.port, container.health.path)


def problem(container: Container, address: str = "", *, is_counted: bool = True) -> str:
    """Run a running container's checks once. Return why it fails them, or an empty string.

    With `is_counted`, the health command runs as podman's own check, whose failures podman counts.
    """
    if failure := _port_problem(container, address):
        return failure
    if container.has_health_command:
        if is_counted:
            words = ["healthcheck", "run", container.podman_name]
            limit = ""
        else:
            words = options.probe(container)
            limit = container.health_timing.get("timeout", "")  # Such as "30s".
        try:
            timeout = float(limit.rstrip("s") or container.health.timeout) + _PROBE_TIMEOUT_S
            done = podman.run(*words, check=False, timeout=timeout)
        except proc.ProgramTimeout:
            return "its health command does not end"
        if done.returncode:
            return "its health command fails"
    return ""


def probe(address: str, port: int, path: str) -> str:
    """Connect to a port, and request `path` unless it is empty. Return what went wrong."""
    try:
        with socket.create_connection((address, port), _PROBE_TIMEOUT_S) as connection:
            if not path:
                return ""
            request = f"GET {path} HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\n\r\n"
            connection.sendall(request.encode())
            with connection.makefile("rb") as response:
                status = re.match(rb"HTTP/\S+ ([0-9]{3})", response.readline(1024))
    except OSError as error:
        return f"its port {port} does not answer: {(error.strerror or 'timed out').lower()}"
    if not status:
        return f"its port {port} does not speak HTTP"
    return "" if 200 <= int(status[1]) < 400 else f"GET {path} returns status {int(status[1])}"


def exited(container: Container, since: float) -> Unhealthy:
    """Return the error for a container that has exited, with its last output since a Unix time."""
    last_output = _last_error(container, since)
    return _unhealthy(
        container, f"it exited after printing {last_output!r}" if last_output else "it exited"
    )


def _last_error(container: Container, since: float) -> str:
    container_id = supervisor.id_of(container.name)
    return systemd.last_error(container.service, container.podman_name, since, container_id)


def _unhealthy(container: Container, reason: str, kind: type[Unhealthy] = Unhealthy) -> Unhealthy:
    return kind(reason, "read its log", command=f"journalctl -u {container.service}")

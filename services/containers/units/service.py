"""Writes a container's systemd service, which only starts and stops it.

The service runs `host.supervisor`'s script. It stays the same when the container gets another
image, command or variables, so most changes need no reload of systemd.

`has_stable_address` is false for a container that an older gear has installed. Such a container is
never treated as a job, and its data is not checked before a start.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath

from services.containers.host import network_support, paths, supervisor
from services.containers.host.storage import is_system_path
from services.containers.model.container import Container, Volume
from services.containers.model.names import PREFIX, service_name
from services.containers.units import sockets, syntax, updates

_STOP_MARGIN_S = 80
"""How much longer than the container's own stop timeout systemd waits for the unit to stop."""


def path(name: str) -> PurePosixPath:
    return paths.UNITS / service_name(name)


def boot_links(container: Container) -> list[PurePosixPath]:
    """Return the symbolic links with which a container starts at boot."""
    if container.socket_activated or not container.started:
        return []
    units = ("multi-user.target", *_network_owners(container))
    return [paths.UNITS / f"{unit}.wants" / container.service for unit in units]


def text(container: Container) -> str:
    host_paths = [mount.source for mount in container.resolved_mounts if mount.is_host_path]
    script = f"sh {supervisor.SCRIPT}"
    sections = {
        "Unit": [
            f"Description=Container {container.name}",
            "StartLimitIntervalSec=0",
            f"Wants=network-online.target {supervisor.TARGET}",
            f"After=network-online.target {supervisor.TARGET}",
            *(f"Wants={timer}" for timer in updates.timer_names(container)),
            *(
                f"RequiresMountsFor={syntax.word(path)}"
                for path in (str(paths.STATE), "/var/lib/containers", *host_paths)
            ),
            *_dependencies(container),
        ],
        "Service": [
            "Type=forking",
            f"PIDFile=/run/{PREFIX}{container.name}.main",
            f"ExecStart={script} start {container.name}",
            f"ExecStop={script} stop {container.name}",
            f"ExecStopPost=-{script} ended {container.name}",
            *sockets.container_settings(container),
            "KillMode=mixed",
            f"Slice={container.slice}.slice",
            f"SyslogIdentifier={PREFIX}{container.name}",
            # podman prints only the container's ID there. The container has its own log.
            "StandardOutput=null",
            "StandardError=journal",
            f"Restart={container.settings.restart}",
            "RestartSec=1",
            "RestartSteps=5",
            "RestartMaxDelaySec=30",
            # At boot, the script waits up to 3 minutes for each container that this one needs.
            f"TimeoutStartSec={5 + 3 * len(container.after)}min",
            f"TimeoutStopSec={container.settings.stop_timeout + _STOP_MARGIN_S}",
            f"SuccessExitStatus={_clean_exits(container)}",
        ],
        "Install": [] if container.socket_activated else ["WantedBy=multi-user.target"],
    }
    return syntax.unit(container.name, sections)


def _clean_exits(container: Container) -> str:
    """Return the exit statuses besides 0 that systemd shall treat as a success.

    podman reports a signal as 128 plus its number, so 143 is SIGTERM and 137 is SIGKILL. A normal
    stop can end with either. But 137 is also the status of a container that has run out of memory.
    So 137 counts as a failure where the result matters: with `Restart=on-failure`, and for a job,
    which is a container that may finish its work and exit.
    """
    is_job = container.has_stable_address and container.may_finish
    return "143" if is_job or container.settings.restart == "on-failure" else "137 143"


def _dependencies(container: Container) -> Iterator[str]:
    if container.attachments:
        yield f"Wants={network_support.SERVICE}"
        yield f"After={network_support.SERVICE}"
    yield from (f"After={service_name(other)}" for other in container.after)
    for unit in _network_owners(container):
        yield f"PartOf={unit}"
        yield f"After={unit}"
    if any(not mount.read_only for mount in guarded_mounts(container)):
        # These two services start other tools' containers at boot. `gear check-data` must run after
        # them, to see whether one of those containers writes to the same data.
        yield "After=podman-restart.service docker.service"


def _network_owners(container: Container) -> list[str]:
    """Return the unit of the gear container whose network namespace this one joins, if any.

    Each start of that owner makes a new namespace. So this container has to start, stop and restart
    together with the owner.
    """
    owner = container.settings.network_owner
    return [f"{owner}.service"] if owner.startswith(PREFIX) else []


def guarded_mounts(container: Container) -> list[Volume]:
    """Return the mounts that `gear check-data` examines before each start.

    Those are the writable volumes, and all paths of the host, even read-only ones. The system's own
    paths are left out.
    """
    return [
        mount
        for mount in (container.mounts if container.has_stable_address else ())
        if (mount.is_host_path or not mount.read_only) and not is_system_path(mount.source)
    ]

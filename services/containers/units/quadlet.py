"""Writes a container's Quadlet file, from which podman generates its service.

See podman-systemd.unit(5). Most options are passed in `PodmanArgs=`, whose quoting is the same in
every podman since 4.4. Quadlet's keys for single options are mostly avoided, because they were
added in different versions and each has its own quoting rules.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import PurePosixPath

from services.containers.host import gear_command, network_support, paths
from services.containers.host.storage import is_system_path
from services.containers.model.container import Container, Port, Volume
from services.containers.model.environment import Variables
from services.containers.model.link import podman_arguments
from services.containers.model.names import PREFIX, podman_name, service_name
from services.containers.model.settings import DEFAULT_STOP_TIMEOUT_S
from services.containers.units import networks, options, secrets, sockets, syntax, updates

REFUSED_STATUS = 3
"""The exit status with which `gear check-data` keeps a container from starting."""
_STOP_MARGIN_S = 60
_DEPENDENCY_WAIT_S = 180


def path(name: str, directory: PurePosixPath = paths.QUADLETS) -> PurePosixPath:
    return directory / f"{podman_name(name)}.container"


def variable_paths(name: str) -> tuple[PurePosixPath, PurePosixPath]:
    """Return the files with a container's variables.

    The first is podman's `--env-file`. The second is the unit's `EnvironmentFile=`, which an
    earlier release used for values with line breaks.
    """
    return paths.VARIABLE_FILES / f"{name}.env", paths.VARIABLE_FILES / f"{name}.multiline"


def image_in(unit: str) -> tuple[str, str]:
    """Return the name and the ID of the image that a file runs. They may be empty."""
    keys = ("X-ContainerImage=", "Image=sha256:")
    name, image_id = (re.search(f"^{key}(.*)", unit, re.MULTILINE) for key in keys)
    return name[1] if name else "", image_id[1] if image_id else ""


def text(container: Container, variables: Variables | None = None, *more_options: str) -> str:
    """Return the Quadlet file of a container.

    No value of `variables` appears in it. Most variables are in the container's `--env-file`. That
    format cannot have a line break, so a variable with one is passed as a podman secret, and the
    Quadlet file names that variable.
    """
    process, podman_secrets = container.settings, secrets.of(container, variables or {})
    arguments = (*_options(container), *(secret.option for secret in podman_secrets), *more_options)
    has_own_timeout = process.stop_timeout != DEFAULT_STOP_TIMEOUT_S
    host_paths = [mount.source for mount in container.resolved_mounts if mount.is_host_path]
    at_boot = container.started and not container.socket_activated
    wanted_by = ["multi-user.target", *_network_owners(container)]
    sections = {
        "Unit": [
            f"Description=Container {container.name}",
            f"X-ContainerImage={container.image}",
            "StartLimitIntervalSec=0",
            *(f"Wants={timer}" for timer in updates.timer_names(container)),
            *(f"RequiresMountsFor={syntax.word(path)}" for path in (str(paths.STATE), *host_paths)),
            *_dependencies(container),
        ],
        "Container": [
            f"ContainerName={container.podman_name}",
            f"Image=sha256:{container.image_id}",
            *(
                f"PublishPort=127.0.0.1:{port.backend}:{port.internal}"
                if container.socket_activated
                else f"PublishPort={port.host_side}:{port.internal}{port.suffix}"
                for port in container.ports
                if port not in _dns_ports(container)
            ),
            *(["PodmanArgs=$GEAR_PORTS"] if _dns_ports(container) else []),
            *(f"PodmanArgs={syntax.command_word(option)}" for option in arguments),
            *([f"Exec={_command(process.command)}"] if process.command else []),
        ],
        "Service": [
            f"Slice={container.slice}.slice",
            f"EnvironmentFile=-{variable_paths(container.name)[1]}",
            # podman prints only the container's ID there. The container has its own log.
            "StandardOutput=null",
            "StandardError=journal",
            f"Restart={process.restart}",
            "RestartSec=1",
            "RestartSteps=5",
            "RestartMaxDelaySec=30",
            "TimeoutStartSec=5min",
            f"SuccessExitStatus={_clean_exits(container)}",
            f"ExecStopPost=-rm -f {paths.pid_file(container.name)}",
            *sockets.container_settings(container),
            *(
                [f"TimeoutStopSec={process.stop_timeout + _STOP_MARGIN_S}"]
                if has_own_timeout
                else []
            ),
            *options.limits(container),
            *(
                f"ExecStartPre={' '.join(map(syntax.argument, command))}"
                for network in process.networks
                for command in networks.commands(network, container.attachment(network.name))
            ),
            *(
                f"ExecStartPre=mkdir -p {syntax.argument(path)}"
                for path in container.runtime_directories
            ),
            *_health_waits(container),
            *_data_check(container),
            *_dns_port_settings(container),
            *_hairpin_settings(container),
            *_udp_settings(container),
            *secrets.unit_settings(podman_secrets),
        ],
        "Install": [f"WantedBy={unit}" for unit in wanted_by] if at_boot else [],
    }
    return syntax.unit(container.name, sections)


def _options(container: Container) -> Iterator[str]:
    yield "--pull=never"
    yield "--log-driver=journald"
    yield f"--pidfile={paths.pid_file(container.name)}"
    yield f"--env-file={variable_paths(container.name)[0]}"
    yield from options.storage(container)
    yield from options.health(container)
    yield from podman_arguments(container.links)
    yield from options.process(container)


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
    if any(not mount.read_only for mount in _guarded_mounts(container)):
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


def _guarded_mounts(container: Container) -> list[Volume]:
    """Return the mounts that `gear check-data` examines before each start.

    Those are the writable volumes, and all paths of the host, even read-only ones. The system's own
    paths are left out.
    """
    return [
        mount
        for mount in (container.mounts if container.has_stable_address else ())
        if (mount.is_host_path or not mount.read_only) and not is_system_path(mount.source)
    ]


def _data_check(container: Container) -> Iterator[str]:
    """Yield the line that runs `gear check-data` before each start.

    `check-data` cannot look the mounts up, because gear saves a container's settings only after the
    container has started. So the line passes them as arguments.
    """
    if mounts := _guarded_mounts(container):
        words = (
            # The shell fails only if gear exits with `REFUSED_STATUS`. So the container still
            # starts if gear crashes, or is an older release without `check-data`.
            *("sh", "-c", f'"$@"; [ $? != {REFUSED_STATUS} ]', "sh"),
            *(*gear_command(), "check-data", container.name, container.image),
            *(
                f"--volume={mount.source}:{mount.path}{':ro' if mount.read_only else ''}"
                for mount in mounts
            ),
            *(f"--declared={path}" for path in container.image_volumes),
            *(f"--allowed={allowance}" for allowance in container.shared_sources),
            *(
                f"--place={source}:{place}"
                for source, place in container.data_places
                if source != place
            ),
        )
        yield f"ExecStartPre={_command(words)}"


def _dns_ports(container: Container) -> list[Port]:
    return container.dns_ports if container.has_stable_address else []


def _dns_port_settings(container: Container) -> Iterator[str]:
    """Yield the lines that publish port 53 on each of the host's addresses.

    podman's DNS server has port 53 on the gateway of a named network, so a container in such a
    network cannot have it on 0.0.0.0. DHCP may change the host's addresses. So before each start, a
    script writes one `--publish` for each address into the variable `GEAR_PORTS`, which `text` adds
    to podman's arguments.
    """
    if ports := _dns_ports(container):
        file = paths.port_options(container.name)
        words = (f"--publish=$own:{port.external}:{port.internal}{port.suffix}" for port in ports)
        script = (
            f"{{ {network_support.OWN_ADDRESSES}; }} | while read -r own;"
            f" do echo {' '.join(words)}; done | echo GEAR_PORTS=$(cat) >{file}"
        )
        yield f"ExecStartPre={_command(('sh', '-c', script))}"
        yield f"EnvironmentFile=-{file}"


def _health_waits(container: Container) -> Iterator[str]:
    """Yield the line that delays the start until the containers in `after` are healthy.

    `podman healthcheck run` exits with 1 only if a container runs and fails its check. So a
    container that is stopped, or has no check, causes no wait. After `_DEPENDENCY_WAIT_S`, this
    container starts anyway.
    """
    if container.after:
        script = (
            "for name; do while podman healthcheck run $name 2>&1; [ $? = 1 ]; do sleep 1;"
            " done; done"
        )
        words = ("sh", "-c", script, "sh", *map(container.podman_name_of, container.after))
        yield f"ExecStartPre=-timeout {_DEPENDENCY_WAIT_S} {_command(words)}"


def _hairpin_settings(container: Container) -> Iterator[str]:
    """Yield the line that lets a container reach its own published ports."""
    if container.has_stable_address and container.ports:
        words = ("sh", "-c", network_support.HAIRPIN, "sh", str(paths.pid_file(container.name)))
        yield f"ExecStartPost=-{_command(words)}"


def _udp_settings(container: Container) -> Iterator[str]:
    """Yield the line that lets clients that were already sending reach the new UDP ports."""
    if ports := [str(port.external) for port in container.ports if port.protocol == "udp"]:
        yield f"ExecStartPost=-{shlex.join([*gear_command(), 'reset-udp', *ports])}"


def _command(words: tuple[str, ...]) -> str:
    return " ".join(map(syntax.command_word, words))

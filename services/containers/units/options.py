"""The options of `podman run` that follow from a container's settings.

Services, one-off commands and fleet units all use these.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from services.containers.model.container import Container, Volume
from services.containers.model.settings import DEFAULT_STOP_TIMEOUT_S
from services.containers.units import networks

UID_COUNT = 65536


def storage(container: Container) -> Iterator[str]:
    """Yield the user namespace and the volumes."""
    if container.isolate:
        yield f"--uidmap=0:{container.first_uid}:{UID_COUNT}"
        yield f"--gidmap=0:{container.first_uid}:{UID_COUNT}"
    for mount in container.mounts:
        options = ",".join(_mount_options(container, mount))
        yield f"--volume={container.place_of(mount.source)}:{mount.path}:{options}"
    if container.lacks_working_directory:
        # Unlike Docker, podman would not create it. This volume goes away with the container.
        yield f"--volume={container.settings.working_directory}"


def _mount_options(container: Container, mount: Volume) -> Iterator[str]:
    yield "ro" if mount.read_only else "rw"
    # With idmap, files have the same owners on disk as inside, with or without isolation.
    if container.isolate and mount.source not in container.unmapped_sources:
        yield "idmap"
    for mount_option in container.settings.mount_options:
        path, _, option = mount_option.partition(":")
        if path == mount.path:
            yield option


def health(container: Container) -> Iterator[str]:
    if container.settings.no_health_check and not container.health.command:
        yield "--no-healthcheck"
        return
    timing = container.health_timing
    # podman applies the timing only to a command that it is given, and not to the image's.
    match container.own_check or (container.image_check if timing else ()):
        case ():
            return
        # podman misreads a list that starts with CMD, and gives a list of one word to a shell.
        case ("CMD", word) if len(word.split()) == 1:
            yield f"--health-cmd=CMD {word}"
        case ("CMD", *words):
            yield f"--health-cmd={json.dumps(words)}"
        case check:
            yield f"--health-cmd={json.dumps(check)}"
    yield from (f"--health-{name}={value}" for name, value in timing.items())


def probe(container: Container) -> list[str]:
    """Return podman's arguments that run a health command without counting towards its retries."""
    match container.own_check or container.image_check:
        case ("CMD", *words):
            return ["exec", container.podman_name, *words]
        case ("CMD-SHELL", *words):
            return ["exec", container.podman_name, "/bin/sh", "-c", " ".join(words)]
    return ["healthcheck", "run", container.podman_name]


def process(container: Container) -> Iterator[str]:
    """Yield everything that has an option of its own, apart from secrets."""
    settings = container.settings
    if settings.entrypoint is not None:
        yield f"--entrypoint={json.dumps(settings.entrypoint) if settings.entrypoint else ''}"
    if settings.stop_timeout != DEFAULT_STOP_TIMEOUT_S:
        yield f"--stop-timeout={settings.stop_timeout}"
    values = {
        "user": settings.user,
        "workdir": settings.working_directory,
        "hostname": container.hostname,
        "shm-size": settings.shared_memory,
        "stop-signal": settings.stop_signal,
        # Runtimes such as the JVM read the limits of their own cgroup, and not of its parents.
        "memory": settings.memory if container.has_controllers else 0,
        "cpus": settings.cpus if container.has_controllers else 0,
        "security-opt": "no-new-privileges" if settings.no_new_privileges else "",
    }
    yield from (f"--{name}={value}" for name, value in values.items() if value)
    switches = {
        "--init": settings.init,
        "--read-only": settings.read_only,
        "--privileged": settings.privileged,
    }
    yield from (name for name, is_on in switches.items() if is_on)
    lists = {
        "cap-drop": settings.drop_capabilities,
        "cap-add": settings.add_capabilities,
        "tmpfs": settings.tmpfs,
        "label": settings.labels,
        "add-host": settings.extra_hosts,
        "dns": settings.name_servers,
        "sysctl": settings.sysctls,
        "ulimit": settings.ulimits,
        "group-add": settings.groups,
        "dns-search": settings.search_domains,
        "dns-option": settings.resolver_options,
        "device": settings.devices,
        "security-opt": settings.security_options,
    }
    yield from (f"--{name}={item}" for name, items in lists.items() for item in items)
    yield from networks.run_options(container)


def limits(container: Container) -> Iterator[str]:
    """Yield the settings of systemd that limit a container's unit."""
    if memory := container.settings.memory:
        yield f"MemoryMax={memory}"
    if cpus := container.settings.cpus:
        yield f"CPUQuota={round(cpus * 100)}%"

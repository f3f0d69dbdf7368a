"""The options of `podman run` that follow from a container's settings.

Services, one-off commands and fleet units all use these.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from services.containers.model.container import Container
from services.containers.model.settings import DEFAULT_STOP_TIMEOUT_S
from services.containers.units import networks

UID_COUNT = 65536


def storage(container: Container) -> Iterator[str]:
    """Yield the user namespace and the volumes."""
    if container.isolate:
        yield f"--uidmap=0:{container.first_uid}:{UID_COUNT}"
        yield f"--gidmap=0:{container.first_uid}:{UID_COUNT}"
    for mount in container.mounts:
        # With idmap, files have the same owners on disk as inside, with or without isolation.
        mapped = container.isolate and mount.source not in container.unmapped_sources
        options = ("ro" if mount.read_only else "rw") + (",idmap" if mapped else "")
        for path, _, option in (it.partition(":") for it in container.settings.mount_options):
            if path == mount.path:
                options += f",{option}"
        yield f"--volume={mount.source}:{mount.path}:{options}"


def health(container: Container) -> Iterator[str]:
    if command := container.health.command:
        yield f"--health-cmd={json.dumps(['CMD-SHELL', command])}"
    elif arguments := container.settings.health_arguments:
        # podman misreads a list that starts with CMD, and gives a list of one word to a shell.
        is_word = len(arguments) == len(arguments[0].split()) == 1
        yield f"--health-cmd={f'CMD {arguments[0]}' if is_word else json.dumps(arguments)}"
    elif container.settings.no_health_check:
        yield "--no-healthcheck"


def process(container: Container) -> Iterator[str]:
    """Yield everything that has an option of its own, apart from secrets."""
    it = container.settings
    if it.entrypoint is not None:
        yield f"--entrypoint={json.dumps(it.entrypoint) if it.entrypoint else ''}"
    if it.stop_timeout != DEFAULT_STOP_TIMEOUT_S:
        yield f"--stop-timeout={it.stop_timeout}"
    values = {
        "user": it.user,
        "workdir": it.working_directory,
        "hostname": container.hostname,
        "shm-size": it.shared_memory,
        "stop-signal": it.stop_signal,
        # Runtimes such as the JVM read the limits of their own cgroup, and not of its parents.
        "memory": container.has_controllers and it.memory,
        "cpus": container.has_controllers and it.cpus,
        "security-opt": it.no_new_privileges and "no-new-privileges",
    }
    yield from (f"--{name}={value}" for name, value in values.items() if value)
    switches = {"--init": it.init, "--read-only": it.read_only, "--privileged": it.privileged}
    yield from (name for name, is_on in switches.items() if is_on)
    lists = {
        "cap-drop": it.drop_capabilities,
        "cap-add": it.add_capabilities,
        "tmpfs": it.tmpfs,
        "label": it.labels,
        "add-host": it.extra_hosts,
        "dns": it.name_servers,
        "sysctl": it.sysctls,
        "ulimit": it.ulimits,
        "group-add": it.groups,
        "dns-search": it.search_domains,
        "dns-option": it.resolver_options,
        "device": it.devices,
        "security-opt": it.security_options,
    }
    yield from (f"--{name}={item}" for name, items in lists.items() for item in items)
    yield from networks.run_options(container)


def limits(container: Container) -> Iterator[str]:
    """Yield the settings of systemd that limit a container's unit."""
    if memory := container.settings.memory:
        yield f"MemoryMax={memory}"
    if cpus := container.settings.cpus:
        yield f"CPUQuota={round(cpus * 100)}%"

"""Writes a container's settings as shell variables and functions, for `host.supervisor`'s script.

No value of the container's variables appears in the file. Most are in its `--env-file`. That format
cannot have a line break, so a variable with one is passed as a podman secret.

The functions use this file's variables, and three that the script sets: `$id` is the container's
ID, `$ports` is the output of `dns_ports`, and `$run` is /run/ctr-NAME, the start of the paths of
its runtime files.

Some steps are left out if `has_stable_address` is false, which means that an older gear has
installed the container.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from pathlib import PurePosixPath

from services.containers.host import gear_command, network_support, paths
from services.containers.model import link
from services.containers.model.container import Container, Port
from services.containers.model.environment import Variables
from services.containers.model.names import PREFIX
from services.containers.units import networks, options, secrets, service, syntax

REFUSED_STATUS = 3
"""The exit status with which `gear check-data` keeps a container from starting."""


def path(name: str) -> PurePosixPath:
    return paths.DEFINITIONS / f"{PREFIX}{name}.sh"


def variable_path(name: str) -> PurePosixPath:
    """Return the file that podman gets as `--env-file`."""
    return paths.VARIABLE_FILES / f"{name}.env"


def image_in(text: str) -> tuple[str, str]:
    """Return the name and the ID of the image that a file runs. They may be empty."""
    return _variable_in(text, "image"), _variable_in(text, "image_id")


def _variable_in(text: str, name: str) -> str:
    """Return the value from a line `NAME=VALUE` or `NAME='VALUE'`, or "" if there is none."""
    match = re.search(f"^{name}='?([^'\n]*)", text, re.M)
    return match[1] if match else ""


def text(container: Container, variables: Variables | None = None) -> str:
    podman_secrets = secrets.of(container, variables or {})
    arguments = [*_options(container), *(secret.option for secret in podman_secrets)]
    command = container.settings.command
    # The script replaces the container when the checksum of these settings changes.
    settings = repr((arguments, container.image_id, command)).encode()
    files = (variable_path(container.name), *(secret.file for secret in podman_secrets))
    shell_variables = {
        "container": container.podman_name,
        "image": container.image,
        "image_id": container.image_id,
        "settings": sha256(settings).hexdigest(),
        "variable_files": " ".join(map(str, files)),
        "secret_names": " ".join(secret.name for secret in podman_secrets),
        "owner": container.settings.network_owner,
        "after": " ".join(container.after),
        "links": link.compact(container.links),
        "boot_links": " ".join(map(str, service.boot_links(container))),
    }
    # Links are not among the settings, because the hook reads the present ones from this file.
    arguments += link.podman_arguments(container.links)
    words = [*map(shlex.quote, arguments), "$ports", "$image", *map(shlex.quote, command)]
    create = "podman create " + " \\\n        ".join(words)
    hook_options = shlex.join(link.hook_options(container.links))
    functions: dict[str, Iterable[str]] = {
        "create_secrets": secrets.commands(podman_secrets),
        "podman_create": [*_network_creations(container), create],
        "podman_start": [f"podman start {hook_options} $id"],
        "dns_ports": _dns_port_commands(_dns_ports(container)),
        "check_data": _data_check(container),
        "before_start": [
            *_isolations(container),
            *(shlex.join(("mkdir", "-p", path)) for path in container.runtime_directories),
        ],
        "after_start": _after_start(container),
        "attach_links": _attach_links(container),
        "probe": _probe(container),
    }
    lines = [f"{name}={shlex.quote(value)}\n" for name, value in shell_variables.items()]
    for name, body in functions.items():
        commands = list(body) or [":"]  # A shell function cannot be empty.
        lines += [f"{name}() {{\n", *(f"    {line}\n" for line in commands), "}\n"]
    return syntax.header(container.name) + "".join(lines)


def _options(container: Container) -> Iterator[str]:
    yield f"--name={container.podman_name}"
    yield "--replace"
    yield "--pull=never"
    yield "--log-driver=journald"
    yield "--sdnotify=ignore"
    yield f"--cgroup-parent={container.slice}.slice"
    yield f"--label=PODMAN_SYSTEMD_UNIT={container.service}"
    yield f"--annotation=gear.container={container.name}"
    yield f"--pidfile={paths.pid_file(container.name)}"
    yield f"--conmon-pidfile={paths.pid_file(container.name).with_suffix('.conmon')}"
    yield f"--env-file={variable_path(container.name)}"
    for port in container.ports:
        if container.socket_activated:
            yield f"--publish=127.0.0.1:{port.backend}:{port.internal}"
        elif port not in _dns_ports(container):
            yield f"--publish={port.host_side}:{port.internal}{port.suffix}"
    yield from options.storage(container)
    yield from options.health(container)
    yield from options.process(container)


def _probe(container: Container) -> Iterator[str]:
    if container.has_health_command:
        yield shlex.join(("podman", *options.probe(container)))


def _network_creations(container: Container) -> Iterator[str]:
    for network in container.settings.networks:
        creation, *_ = networks.commands(network, container.attachment(network.name))
        file = f"/etc/containers/networks/{network.name}.json"
        yield f"[ -e {file} ] || {shlex.join(creation)} >/dev/null"


def _isolations(container: Container) -> Iterator[str]:
    for network in container.settings.networks:
        _, *commands = networks.commands(network, container.attachment(network.name))
        yield from (f"{shlex.join(command)} || return" for command in commands)


def _data_check(container: Container) -> Iterator[str]:
    """Yield the lines that run `gear check-data`.

    It cannot look the mounts up, because gear saves a container's settings only after the container
    has started. The container still starts if gear crashes, or the OS has none.
    """
    if mounts := service.guarded_mounts(container):
        words = [*gear_command(), "check-data", container.name, container.image]
        for mount in mounts:
            words.append(f"--volume={mount.source}:{mount.path}{':ro' if mount.read_only else ''}")
        words += (f"--declared={path}" for path in container.image_volumes)
        words += (f"--allowed={allowance}" for allowance in container.shared_sources)
        for source, place in container.data_places:
            if source != place:
                words.append(f"--place={source}:{place}")
        yield shlex.join(words)
        yield f"[ $? != {REFUSED_STATUS} ]"


def _dns_ports(container: Container) -> list[Port]:
    return container.dns_ports if container.has_stable_address else []


def _dns_port_commands(ports: Sequence[Port]) -> Iterator[str]:
    """Yield the line that prints one `--publish` of port 53 for each of the host's addresses.

    DHCP may change those, so they are looked up at each start.
    """
    if ports:
        words = (f"--publish=$own:{port.external}:{port.internal}{port.suffix}" for port in ports)
        addresses = network_support.OWN_ADDRESSES
        yield f"{{ {addresses}; }} | while read -r own; do echo {' '.join(words)}; done"


def _after_start(container: Container) -> Iterator[str]:
    """Yield the lines that open the published ports to the container itself, and to UDP flows."""
    if container.has_stable_address and container.ports:
        # HAIRPIN takes the PID file as $1.
        yield f"set -- $run.pid; {network_support.HAIRPIN}"
    if ports := [str(port.external) for port in container.ports if port.protocol == "udp"]:
        yield shlex.join([*gear_command(), "reset-udp", *ports])


def _attach_links(container: Container) -> Iterator[str]:
    """Yield the line that sets the links after `docker start`, which does not run their hook."""
    if container.links:
        yield f'sh {link.HOOK_DIRECTORY}/hook.sh attach $id "$(cat $run.pid)" $links'

"""The `run` command, which generates and starts a unit for a podman container."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

from services.fleet.client.api import Client
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.lifecycle import await_started
from services.fleet.client.units import options_json
from services.fleet.ctl.flags import Arguments, wait_of
from services.fleet.model import START_TIMEOUT_S, Option
from services.fleet.unit import (
    UnitError,
    discovery,
    dump,
    from_argument,
    parse,
    unit,
    variables,
    volumes,
)
from services.fleet.unit.text import quoted

_IMAGE = re.compile(r"[\w.:/@+-]+", re.ASCII)
_HUB = "docker.io"


def run(client: Client, flags: Arguments) -> int:
    """Generate a unit that runs a container, and start it."""
    if not _IMAGE.fullmatch(flags.image):
        what = f"{flags.image!r} is not a valid image name" if flags.image else "No image given"
        raise FleetError(what, command="fleetctl run --image IMAGE [-- COMMAND]")
    name = from_argument(flags.name or _name(flags.image))
    values = _variables(flags.env)
    variables_id = variables.new_id()
    _hide_from_process_list(flags.env)
    try:
        text = unit(name, dump(_options(flags, name, variables_id, values))).contents
    except UnitError as error:
        raise FleetError(f"{name}: {error.message}", error.hint) from error
    if flags.dry_run:
        sys.stdout.write(text)
        if values:
            client.warn("This unit cannot run as it is, because a dry run stores no variables")
        return 0
    if client.unit(name):
        hint = "choose another name with --name, or destroy the unit"
        raise FleetError(f"Unit {name} already exists", hint, command=f"fleetctl destroy {name}")
    if values:
        client.set_variables(name, variables_id, values)
    client.set_unit(name, options=options_json(parse(text)), desiredState="launched")
    if flags.no_block:
        print(f"Triggered unit {name} start")
    else:
        await_started(client, wait_of(flags), name, getattr(flags, "global"))
        _print_dns_name(client, name)
    return 0


def _print_dns_name(client: Client, unit: str) -> None:
    """Print the DNS name of a unit, if it has one."""
    with suppress(ApiError):  # A cluster without DNS has no names.
        endpoints = client.call("GET", f"endpoints?unitName={quote(unit)}")["endpoints"]
        if endpoints:
            print(f"Unit {unit} has the DNS name {endpoints[0]['name']}")


def full_image(image: str) -> str:
    """Qualify an image name as Docker does, because podman cannot prompt for a registry here."""
    first, slash, _ = image.partition("/")
    looks_like_host = "." in first or ":" in first or first == "localhost"
    if slash and looks_like_host:
        return image
    return f"{_HUB}/{image}" if slash else f"{_HUB}/library/{image}"


def _name(image: str) -> str:
    """Derive a unit name from an image, such as `nginx` from docker.io/library/nginx:1.27."""
    last = image.rpartition("/")[2].partition("@")[0].partition(":")[0]
    return re.sub(r"[^\w.-]", "-", last, flags=re.ASCII)


def _variables(words: Sequence[str]) -> dict[str, str]:
    """Return the variables of `--env`. A name without a value has the one that it has here."""
    values = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not equals and name not in os.environ:
            raise FleetError("--env names a variable that is not set", "export it, or add =VALUE")
        values[name] = value if equals else os.environ[name]
    try:
        variables.check(values)
    except ValueError as error:
        raise FleetError(f"--env: {error}") from None
    return values


def _hide_from_process_list(words: Sequence[str]) -> None:
    """Overwrite the values of `--env` in this process's command line, which all users can read."""
    pairs = [os.fsencode(word) for word in words if "=" in word]
    with suppress(OSError), open("/proc/self/mem", "r+b", buffering=0) as memory:
        # The address is `arg_start`, field 48 in proc_pid_stat(5). Field 2 ends with ")".
        fields_from_third = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
        address = int(fields_from_third[48 - 3])
        for argument in Path("/proc/self/cmdline").read_bytes().split(b"\0"):
            address += len(argument)  # This is now the end of the argument.
            for pair in filter(argument.endswith, pairs):
                value_length = len(pair.partition(b"=")[2])
                memory.seek(address - value_length)
                memory.write(b"*" * value_length)
            address += 1  # The null byte after it.


def _named(volume: str, unit_name: str) -> str:
    """Give a name to an anonymous volume, such as `/data`, so that `--rm` does not delete it."""
    return volume if ":" in volume else f"{volumes.name_for(unit_name, volume)}:{volume}"


def _options(
    flags: Arguments, unit_name: str, variables_id: str, values: variables.Variables
) -> Iterator[Option]:
    yield Option("Unit", "Description", f"Container {flags.image}".replace("%", "%%"))
    yield Option("Unit", "Wants", "network-online.target")
    yield Option("Unit", "After", "network-online.target")
    yield Option("Service", "Type", "notify")
    yield Option("Service", "NotifyAccess", "all")
    # Keep the container in the unit's cgroup, so that it can be measured and killed.
    yield Option("Service", "Delegate", "yes")
    yield Option("Service", "KillMode", "mixed")
    # podman's default limit is the same, but fails where the pids controller is missing. So
    # `--pids-limit=0` below turns that one off.
    yield Option("Service", "TasksMax", "2048")
    yield Option("Service", "Restart", "always")
    yield Option("Service", "TimeoutStartSec", "15min")
    argv = ["--rm", "--replace", "--sdnotify=conmon", "--cgroups=split", "--pids-limit=0"]
    argv += ["--detach"]
    argv += [f"--publish={port}" for port in flags.publish]
    mounts = [_named(volume, unit_name) for volume in flags.volume]
    argv += [f"--volume={volume}" for volume in mounts]
    argv += [f"--memory={flags.memory}"] if flags.memory else []
    argv += [f"--cpus={flags.cpu}"] if flags.cpu else []
    argv += _health_arguments(flags)
    words = [*map(quoted, argv), *variables.podman_arguments(variables_id, values)]
    command = " ".join((*words, *map(quoted, (full_image(flags.image), *flags.args))))
    for line in variables.service_lines(variables_id, values):
        yield Option("Service", *line.split("=", 1))
    yield Option("Service", "ExecStart", f"/usr/bin/podman run --name=%N {command}")
    yield Option("Service", "ExecStop", "/usr/bin/podman stop --ignore --time=10 %N")
    yield Option("Service", "ExecStopPost", "/usr/bin/podman rm --force --ignore %N")
    yield from _fleet_options(flags, mounts)


def _fleet_options(flags: Arguments, mounts: list[str]) -> Iterator[Option]:
    for port in flags.publish:
        yield Option("X-Fleet", "Ports", _host_port(port))
    if flags.port_name:
        port_names = [word for text in flags.port_name for word in text.split()]
        yield Option("X-Fleet", "PortNames", " ".join(port_names))
    for name, value in (("Memory", flags.memory), ("CPU", flags.cpu)):
        if value:
            yield Option("X-Fleet", name, value)
    for pair in (pair.strip() for text in flags.metadata for pair in text.split(",")):
        yield Option("X-Fleet", "MachineMetadata", pair)
    fleet_lines = [f"Data={flags.data}"] if flags.data else []
    if getattr(flags, "global"):
        fleet_lines.append("Global=true")
    for line in (*volumes.fleet_options(mounts, fleet_lines), *fleet_lines):
        yield Option("X-Fleet", *line.split("=", 1))


def _health_arguments(flags: Arguments) -> list[str]:
    """Return podman's arguments for a health check, which fleet then follows."""
    if not flags.health_cmd:
        if flags.health_interval:  # podman would ignore it.
            raise FleetError("--health-interval needs --health-cmd", "add a command to run")
        return []
    try:
        seconds = discovery.interval(flags.health_interval or str(discovery.INTERVAL_S))
    except ValueError as error:
        message = f"--health-interval={flags.health_interval} is invalid"
        raise FleetError(message, str(error)) from error
    return [
        f"--health-cmd={flags.health_cmd}",
        f"--health-interval={seconds:g}s",
        f"--health-start-period={START_TIMEOUT_S:g}s",
    ]


def _host_port(published: str) -> str:
    """Return the host port of `8080:80`, `192.0.2.1:8080:80/tcp` or `80`."""
    parts = published.partition("/")[0].rsplit(":", 2)
    port = parts[-2] if len(parts) > 1 else parts[0]
    if not port.replace("-", "").isdecimal():  # It may be a range.
        raise FleetError(
            f"--publish={published} has no valid host port", "use a value such as 8080:80"
        )
    return port

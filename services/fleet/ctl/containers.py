"""run: a container as a unit of the cluster."""

from __future__ import annotations

import re
import sys
from argparse import Namespace
from collections.abc import Iterator

from services.fleet.ctl.client import Client
from services.fleet.ctl.errors import CommandError
from services.fleet.ctl.lifecycle import await_started
from services.fleet.ctl.units import rows
from services.fleet.model import Option
from services.fleet.unit import UnitError, dump, from_argument, parse, unit

_PLAIN = re.compile(r"[\w@+=:,./-]+", re.ASCII)
_IMAGE = re.compile(r"[\w.:/@+-]+", re.ASCII)
_HUB = "docker.io"


def run(client: Client, flags: Namespace) -> int:
    """Write a unit that runs a container, and start it."""
    if not _IMAGE.fullmatch(flags.image):
        what = f"{flags.image!r} names no image" if flags.image else "Which image?"
        raise CommandError(what, "fleetctl run --image IMAGE [-- COMMAND]")
    name = from_argument(flags.name or _name(flags.image))
    try:
        text = unit(name, dump(_options(flags))).text
    except UnitError as error:
        raise CommandError(f"{name}: {error.message}", error.hint) from error
    if flags.dry_run:
        sys.stdout.write(text)
        return 0
    if client.unit(name):
        hint = f"choose another with --name, or `fleetctl destroy {name}`"
        raise CommandError(f"Unit {name} exists", hint)
    client.set_unit(name, options=rows(parse(text)), desiredState="launched")
    if flags.no_block:
        print(f"Triggered unit {name} start")
    else:
        await_started(client, flags, [name], {})
    return 0


def full_image(image: str) -> str:
    """An image with its registry, which `docker` would add: machines have nobody to ask."""
    first, slash, _ = image.partition("/")
    if slash and ("." in first or ":" in first or first == "localhost"):
        return image
    return f"{_HUB}/{image}" if slash else f"{_HUB}/library/{image}"


def quoted(word: str) -> str:
    """A word of a command as systemd reads it back."""
    word = word.replace("%", "%%").replace("$", "$$")
    if _PLAIN.fullmatch(word):
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def _name(image: str) -> str:
    """`nginx` for docker.io/library/nginx:1.27@sha256:…"""
    last = image.rpartition("/")[2].partition("@")[0].partition(":")[0]
    return re.sub(r"[^\w.-]", "-", last, flags=re.ASCII)


def _options(flags: Namespace) -> Iterator[Option]:
    yield Option("Unit", "Description", f"Container {flags.image}".replace("%", "%%"))
    yield Option("Unit", "Wants", "network-online.target")
    yield Option("Unit", "After", "network-online.target")
    yield Option("Service", "Type", "notify")
    yield Option("Service", "NotifyAccess", "all")
    # The container stays in the unit's control group, where it is measured and can be killed.
    yield Option("Service", "Delegate", "yes")
    yield Option("Service", "KillMode", "mixed")
    yield Option("Service", "Restart", "always")
    yield Option("Service", "TimeoutStartSec", "15min")
    words = ["--rm", "--replace", "--sdnotify=conmon", "--cgroups=split", "--detach"]
    words += [f"--publish={port}" for port in flags.publish]
    words += [f"--env={pair}" for pair in flags.env]
    words += [f"--volume={volume}" for volume in flags.volume]
    words += [f"--memory={flags.memory}"] if flags.memory else []
    words += [f"--cpus={flags.cpu}"] if flags.cpu else []
    command = " ".join(quoted(word) for word in (*words, full_image(flags.image), *flags.words))
    yield Option("Service", "ExecStart", f"/usr/bin/podman run --name=%N {command}")
    yield Option("Service", "ExecStop", "/usr/bin/podman stop --ignore --time=10 %N")
    yield Option("Service", "ExecStopPost", "/usr/bin/podman rm --force --ignore %N")
    for port in flags.publish:
        yield Option("X-Fleet", "Ports", _host_port(port))
    for name, value in (("Memory", flags.memory), ("CPU", flags.cpu)):
        if value:
            yield Option("X-Fleet", name, value)
    for pair in flags.metadata:
        yield Option("X-Fleet", "MachineMetadata", pair)
    if getattr(flags, "global"):
        yield Option("X-Fleet", "Global", "true")


def _host_port(published: str) -> str:
    """The port of the machine in `8080:80`, `192.0.2.1:8080:80/tcp` or `80`."""
    parts = published.partition("/")[0].rsplit(":", 2)
    port = parts[-2] if len(parts) > 1 else parts[0]
    if not port.replace("-", "").isdecimal():
        raise CommandError(f"--publish={published} names no port of the machine", "want 8080:80")
    return port

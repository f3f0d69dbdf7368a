"""podman's flags for the network that a pod's apps share."""

from __future__ import annotations

import re
from collections.abc import Sequence

from services.containers.rkt.flags import Flags, Unsupported
from services.containers.rkt.manifest import App
from services.lib.errors import StrakeError

DEFAULT = "podman"
_PORT = re.compile(r"([^:]+):(?:(.+):)?([0-9]{1,5})")


def is_host(flags: Flags) -> bool:
    return flags.items("net") == ["host"]


def attachments(flags: Flags) -> list[str]:
    """Return the --network flags. Any name other than rkt's own is a network of podman."""
    wanted = flags.items("net") or ["default"]
    if wanted in (["host"], ["none"]):
        return [f"--network={wanted[0]}"]
    found = []
    for item in wanted:
        name, _, argument = item.partition(":")
        if name in ("host", "none"):
            raise StrakeError(f"--net={name} cannot be combined with other networks or arguments")
        if name == "default-restricted":
            raise Unsupported(
                "--net=default-restricted", "use a network from `podman network create --internal`"
            )
        if argument and not re.fullmatch(r"IP=[0-9a-fA-F.:]+", argument):
            raise Unsupported(f"the argument {argument} of --net", "only IP=ADDRESS is")
        name = DEFAULT if name in ("default", "all") else name
        found.append(f"--network={name}:ip={argument[3:]}" if argument else f"--network={name}")
    return found


def published_ports(flags: Flags, apps: Sequence[App], has_sockets: bool) -> list[str]:
    """Return the --publish flags. With socket activation, systemd listens in place of podman."""
    found = []
    for text in flags.items("port"):
        match = _PORT.fullmatch(text)
        if not match or not 0 < int(match[3]) < 65536:
            raise StrakeError(f"invalid port {text!r}", "write --port=NAME:[HOSTIP:]HOSTPORT")
        ports = [app.ports[match[1]] for app in apps if match[1] in app.ports]
        if len(ports) != 1:
            known = ", ".join(name for app in apps for name in app.ports) or "none"
            how_many = "several apps have" if ports else "no app has"
            raise StrakeError(f"{how_many} a port named {match[1]}", f"the ports are: {known}")
        port = ports[0]
        address = f"{match[2]}:" if match[2] else ""
        if not (port.socket_activated and has_sockets):
            ranges = (_range(int(match[3]), port.count), _range(port.number, port.count))
            found.append(f"--publish={address}{':'.join(ranges)}/{port.protocol}")
    return found


def _range(first: int, count: int) -> str:
    return f"{first}-{first + count - 1}" if count > 1 else str(first)


def name_resolution(flags: Flags) -> list[str]:
    """Return the flags for resolv.conf and hosts. podman starts from the host's files."""
    found = [f"--dns={server}" for server in flags.items("dns") if server != "host"]
    found += [f"--dns-search={x}" for x in flags.items("dns-search") or flags.items("dns-domain")]
    found += [f"--dns-option={option}" for option in flags.items("dns-opt")]
    for entry in flags.items("hosts-entry"):
        address, equals, name = entry.partition("=")
        if equals:
            found.append(f"--add-host={name}:{address}")
        elif entry != "host":
            raise StrakeError(f"invalid hosts entry {entry!r}", "write --hosts-entry=IP=NAME")
    return found

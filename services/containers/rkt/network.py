"""podman's flags for the network that a pod's apps share."""

from __future__ import annotations

import re
from collections.abc import Sequence

from services.containers.rkt.flags import Flags, Unsupported
from services.containers.rkt.manifest import App, Port
from services.lib.errors import StrakeError

DEFAULT = "podman"
_PORT = re.compile(r"(?P<name>[^:]+):(?:(?P<host_ip>.+):)?(?P<host_port>[0-9]{1,5})")


def is_host(flags: Flags) -> bool:
    return flags.items("net") == ["host"]


def attachments(flags: Flags) -> list[str]:
    """Return the --network flags. Any name other than rkt's own is a network of podman."""
    wanted = flags.items("net") or ["default"]
    if wanted in (["host"], ["none"]):
        return [f"--network={wanted[0]}"]
    podman_flags = []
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
        address = argument.removeprefix("IP=")
        podman_flags.append(f"--network={name}:ip={address}" if address else f"--network={name}")
    return podman_flags


def published_ports(flags: Flags, apps: Sequence[App], has_sockets: bool) -> list[str]:
    """Return the --publish flags. With socket activation, systemd listens in place of podman."""
    podman_flags = []
    for text in flags.items("port"):
        match = _PORT.fullmatch(text)
        if not match or not 0 < int(match["host_port"]) < 65536:
            raise StrakeError(f"invalid port {text!r}", "write --port=NAME:[HOSTIP:]HOSTPORT")
        port = _named_port(match["name"], apps)
        address = f"{match['host_ip']}:" if match["host_ip"] else ""
        if not (port.socket_activated and has_sockets):
            host_range = _range(int(match["host_port"]), port.count)
            app_range = _range(port.number, port.count)
            podman_flags.append(f"--publish={address}{host_range}:{app_range}/{port.protocol}")
    return podman_flags


def _named_port(port_name: str, apps: Sequence[App]) -> Port:
    ports = [app.ports[port_name] for app in apps if port_name in app.ports]
    if len(ports) != 1:
        known = ", ".join(name for app in apps for name in app.ports) or "none"
        how_many = "several apps have" if ports else "no app has"
        raise StrakeError(f"{how_many} a port named {port_name}", f"the ports are: {known}")
    return ports[0]


def _range(first: int, count: int) -> str:
    return f"{first}-{first + count - 1}" if count > 1 else str(first)


def name_resolution(flags: Flags) -> list[str]:
    """Return the flags for resolv.conf and hosts. podman starts from the host's files."""
    podman_flags = [f"--dns={server}" for server in flags.items("dns") if server != "host"]
    domains = flags.items("dns-search") or flags.items("dns-domain")
    podman_flags += [f"--dns-search={domain}" for domain in domains]
    podman_flags += [f"--dns-option={option}" for option in flags.items("dns-opt")]
    for entry in flags.items("hosts-entry"):
        address, equals, name = entry.partition("=")
        if equals:
            podman_flags.append(f"--add-host={name}:{address}")
        elif entry != "host":
            raise StrakeError(f"invalid hosts entry {entry!r}", "write --hosts-entry=IP=NAME")
    return podman_flags

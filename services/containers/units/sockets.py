"""The units of socket activation.

An ordinary image cannot take a listening socket from systemd. So each port has a socket that starts
systemd-socket-proxyd(8), which needs the container and forwards to its backend port on loopback.
"""

from __future__ import annotations

from services.containers.host import paths
from services.containers.model.container import Container, Port
from services.containers.model.names import podman_name
from services.containers.units import syntax

_PROXY = "/usr/lib/systemd/systemd-socket-proxyd"
_MAX_CONNECTIONS = 4096
_FILES_PER_CONNECTION = 6
"""The proxy opens two sockets for a connection, and both ends of a pipe for each direction."""


def socket_names(container: Container) -> list[str]:
    return [_socket_name(container, port) for port in _ports(container)]


def proxy_names(container: Container) -> list[str]:
    return [_proxy_name(container, port) for port in _ports(container)]


def texts(container: Container) -> dict[str, str]:
    """Return the sockets and their proxies by unit name."""
    units = {}
    for port in _ports(container):
        units[_socket_name(container, port)] = _socket(container, port)
        units[_proxy_name(container, port)] = _proxy(container, port)
    return units


def container_settings(container: Container) -> list[str]:
    """Return the line for the container's unit that stops the proxies when the container stops.

    New connections then wait in the sockets, and start the container again. While gear replaces the
    container, the proxies must keep running. gear holds the handover lock during that time, so
    `flock --nonblock` fails and does not run the stop command.
    """
    if not container.socket_activated:
        return []
    stop = f"systemctl stop --no-block {' '.join(proxy_names(container))}"
    return [f"ExecStopPost=-flock --nonblock {paths.handover_lock(container.name)} {stop}"]


def _ports(container: Container) -> tuple[Port, ...]:
    return container.ports if container.socket_activated else ()


def _socket_name(container: Container, port: Port) -> str:
    """Return `ctr-web.socket` for the first port, and one like `ctr-web:81.socket` for others."""
    suffix = "" if port == container.ports[0] else f":{port.external}"
    return f"{podman_name(container.name)}{suffix}.socket"


def _proxy_name(container: Container, port: Port) -> str:
    return f"{podman_name(container.name)}:{port.external}.service"


def _socket(container: Container, port: Port) -> str:
    sections = {
        "Unit": [f"Description=Port {port.external} of container {container.name}"],
        "Socket": [
            f"ListenStream={port.host_side}",
            *(["FreeBind=yes"] if port.address else []),
            "BindIPv6Only=both",
            f"Service={_proxy_name(container, port)}",
        ],
        "Install": ["WantedBy=sockets.target"],
    }
    return syntax.unit(container.name, sections)


def _proxy(container: Container, port: Port) -> str:
    socket = _socket_name(container, port)
    # The proxy does not retry, so it starts only when the container accepts connections.
    wait = f"until : </dev/tcp/127.0.0.1/{port.backend}; do sleep 0.05; done 2>/dev/null"
    options = f"--connections-max={_MAX_CONNECTIONS} --exit-idle-time=5min"
    sections = {
        "Unit": [
            f"Description=Proxy for port {port.external} of container {container.name}",
            f"Requires={socket}",
            f"Wants={container.service}",
            f"After={socket} {container.service}",
            "StartLimitIntervalSec=0",
        ],
        "Service": [
            f"ExecStartPre=bash -c '{wait}'",
            f"ExecStart={_PROXY} {options} 127.0.0.1:{port.backend}",
            f"LimitNOFILE={_MAX_CONNECTIONS * _FILES_PER_CONNECTION + 64}",
            "SuccessExitStatus=SIGTERM",
            "DynamicUser=yes",
        ],
    }
    return syntax.unit(container.name, sections)

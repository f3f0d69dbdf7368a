"""Observe the host's ports, and the process and sockets of a running container."""

from __future__ import annotations

import errno
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path

from services.containers.host import paths
from services.lib.machine import podman

_LISTEN = "0A"
_IN_USE = frozenset({"01", "03", "04", "08", "09"})
"""ESTABLISHED, SYN_RECV, FIN_WAIT1, CLOSE_WAIT and LAST_ACK: the server may have more to send."""


def is_port_free(port: int, address: str = "", protocol: str = "tcp") -> bool:
    """Return whether nothing listens on a port, at an address of the host or at any."""
    families = [socket.AF_INET6] if ":" in address else [socket.AF_INET, socket.AF_INET6]
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    for family in families[:1] if address else families:
        try:
            with socket.socket(family, kind) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol == "tcp")
                probe.bind((address, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return False
    return True


def has_address(address: str) -> bool:
    """Return whether a port can be bound to an IP address on this host."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True


def process_of(name: str) -> int:
    """Return the ID of a container's first process, or 0 if that has ended."""
    try:
        pid = int(paths.real(paths.pid_file(name)).read_text())
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except (OSError, ValueError):
        return 0
    return 0 if state in "ZX" else pid


def listening_ports(pid: int) -> set[int]:
    """Return the TCP ports that are open to other hosts in a process's network namespace."""
    loopback = ("0100007F", "00000000000000000000000001000000")
    return {
        port for host, port, state in _sockets(pid) if state == _LISTEN and host not in loopback
    }


def busy_ports(pid: int) -> set[int]:
    """Return the local TCP ports that have open connections in a process's network namespace."""
    return {port for _, port, state in _sockets(pid) if state in _IN_USE}


def _sockets(pid: int) -> Iterator[tuple[str, int, str]]:
    for table in ("tcp", "tcp6"):
        try:
            lines = Path(f"/proc/{pid}/net/{table}").read_text().splitlines()[1:]
        except OSError:
            continue
        for line in lines:
            _, local, _, state, _ = line.split(None, 4)
            host, _, port = local.partition(":")
            yield host, int(port, 16), state


def address_of(container: str) -> str:
    """Return the IPv4 address of a running podman container, or an empty string."""
    template = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}"
    found = podman.run("container", "inspect", template, container, check=False).text.split()
    return found[0] if found else ""


def is_internal(name: str) -> bool | None:
    """Return whether a podman network has no route to others, or None if it does not exist."""
    shown = podman.run("network", "inspect", "--format={{.Name}} {{.Internal}}", name, check=False)
    # podman also finds a network by the start of its ID.
    return {f"{name} true": True, f"{name} false": False}.get(shown.text.strip())


def has_nftables() -> bool:
    return bool(shutil.which("nft", path="/usr/sbin:/usr/bin:/sbin:/bin"))

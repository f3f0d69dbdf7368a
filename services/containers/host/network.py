"""Observe the host's ports, and the process and sockets of a running container."""

from __future__ import annotations

import errno
import json
import os
import shutil
import socket
import sys
import time
from collections.abc import Callable, Iterator
from ipaddress import IPv6Address, ip_address, ip_network
from pathlib import Path
from typing import NamedTuple

from services.containers.host import network_support, paths, queries
from services.containers.model.container import DNS_PORT, Container
from services.containers.model.settings import Subnet
from services.lib import proc
from services.lib.machine import podman

_LISTEN = "0A"
"""The state LISTEN, as /proc/net/tcp writes it."""
_IN_USE = frozenset({"01", "03", "04", "08", "09"})
"""ESTABLISHED, SYN_RECV, FIN_WAIT1, CLOSE_WAIT and LAST_ACK: the server may have more to send."""


class PodmanNetwork(NamedTuple):
    """A network that exists on the host."""

    bridge: str
    """The name of its bridge interface, or "" if it has another driver, such as macvlan."""
    subnets: tuple[Subnet, ...]
    mtu: int = 0
    is_internal: bool = False

    @property
    def has_ipv6(self) -> bool:
        return any(":" in subnet.prefix for subnet in self.subnets)


def is_port_free(port: int, address: str = "", protocol: str = "tcp") -> bool:
    """Return whether nothing listens on a port, at an address of the host or at any."""
    families = [socket.AF_INET, socket.AF_INET6]
    if address:
        families = [socket.AF_INET6 if ":" in address else socket.AF_INET]
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    for family in families:
        try:
            with socket.socket(family, kind) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol == "tcp")
                probe.bind((address, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return False
    return True


def port_probe(container: Container) -> Callable[[int, str, str], bool]:
    """Return `is_port_free` for the addresses at which a container's unit publishes its ports.

    There is one special case. In a named network, podman's resolver has port 53 at the gateway's
    address, so a container cannot publish port 53 on all addresses at once. Its unit publishes it
    on each of the host's own addresses instead, and only those are tested.
    """

    def is_free(port: int, address: str, protocol: str) -> bool:
        addresses = [address]
        if port == DNS_PORT and not address and container.dns_ports:
            addresses = proc.run(["sh", "-c", network_support.OWN_ADDRESSES]).text.split()
        return all(is_port_free(port, own, protocol) for own in addresses)

    return is_free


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
    # `state` is the field after the program's name in parentheses. Z is a zombie, and X is dead.
    return 0 if state in "ZX" else pid


def age_of(name: str) -> float:
    """Return the seconds since a container has started, or 0 if that is unknown."""
    try:
        return max(time.time() - paths.real(paths.pid_file(name)).stat().st_mtime, 0)
    except FileNotFoundError:
        return 0


def listening_ports(pid: int) -> set[int]:
    """Return the TCP ports that are open to other hosts in a process's network namespace."""
    return {
        port for host, port, state in _sockets(pid) if state == _LISTEN and not _is_loopback(host)
    }


def host_ports() -> set[int]:
    """Return the TCP ports on which something listens on this host, at any address."""
    return {port for _, port, state in _sockets(os.getpid()) if state == _LISTEN}


def busy_ports(pid: int) -> set[int]:
    """Return the local TCP ports that have open connections in a process's network namespace."""
    return {port for _, port, state in _sockets(pid) if state in _IN_USE}


def _sockets(pid: int) -> Iterator[tuple[str, int, str]]:
    """Yield (local address in hex, local port, state) for each TCP socket that a process sees."""
    for table in ("tcp", "tcp6"):
        try:
            lines = Path(f"/proc/{pid}/net/{table}").read_text().splitlines()[1:]
        except OSError:
            continue
        for line in lines:
            _, local, _, state, _ = line.split(None, 4)
            host, _, port = local.partition(":")
            yield host, int(port, 16), state


def _is_loopback(host: str) -> bool:
    """Return whether an address from /proc/net/tcp or tcp6 is a loopback address.

    The kernel writes each 32 bits in the CPU's byte order, so 127.0.0.1 is `0100007F`. An IPv6
    socket that listens on 127.0.0.1, as Java's do, has the address ::ffff:127.0.0.1.
    """
    words = (int(host[start : start + 8], 16) for start in range(0, len(host), 8))
    address = ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words))
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        return address.ipv4_mapped.is_loopback
    return address.is_loopback


def address_of(container: str) -> str:
    """Return the IPv4 address of a running podman container, or an empty string."""
    template = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}"
    addresses = podman.run("container", "inspect", template, container, check=False).text.split()
    return addresses[0] if addresses else ""


def is_internal(name: str) -> bool | None:
    """Return whether a podman network has no route to others, or None if it does not exist."""
    found = podman_networks().get(name)
    return found.is_internal if found else None


def podman_networks() -> dict[str, PodmanNetwork]:
    listed = queries.ask("network", "ls", "--format=json", check=True)
    return {
        network["name"]: PodmanNetwork(
            network["network_interface"] if network["driver"] == "bridge" else "",
            tuple(
                Subnet(subnet["subnet"], subnet.get("gateway", ""))
                for subnet in network.get("subnets") or ()
            ),
            int((network.get("options") or {}).get("mtu", 0)),
            bool(network.get("internal")),
        )
        for network in json.loads(listed.stdout or "[]")
    }


def used_addresses(name: str) -> dict[str, str]:
    """Return the running podman container that has each address of a network."""
    ids = queries.ask("ps", "--quiet", f"--filter=network={name}", check=True).text.split()
    if not ids:
        return {}
    users = {}
    inspected = podman.run("container", "inspect", *ids, check=False)
    for container in json.loads(inspected.stdout or "[]"):
        own = (container["NetworkSettings"].get("Networks") or {}).get(name, {})
        for key in ("IPAddress", "GlobalIPv6Address"):
            if address := own.get(key):
                users[address] = container["Name"]
    return users


def interface_subnets() -> dict[str, str]:
    """Return the network interface of each subnet in which the host has an address."""
    return {
        str(ip_network(f"{entry['local']}/{entry['prefixlen']}", strict=False)): interface["ifname"]
        for interface in json.loads(proc.run(["ip", "-json", "address"]).stdout or "[]")
        for entry in interface.get("addr_info", ())
    }


def has_nftables() -> bool:
    return bool(shutil.which("nft", path="/usr/sbin:/usr/bin:/sbin:/bin"))

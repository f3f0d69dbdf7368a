"""The IP addresses of this machine, and which of them a member uses.

A *member* is a machine that runs etcd. The *platform* is the cloud or hypervisor, whose addresses
for this machine are in /etc/environment.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import IPv6Address, ip_address, ip_network
from pathlib import Path

from services.fleet.addresses import AddressError, is_ip
from services.lib.machine.identity import PEER_PORT

_ENVIRONMENT = Path("/etc/environment")
_LOCAL_IPV4 = re.compile(r"-- ([\d.]+)\n\s+/32 host LOCAL")
"""In /proc/net/fib_trie, the line `|-- 10.0.0.2` followed by the line `/32 host LOCAL`."""
_PLATFORM_ADDRESS = re.compile(r"^COREOS_(P\w+_IPV[46])=([0-9A-Fa-f.:]+)$", re.MULTILINE)
"""A line such as `COREOS_PRIVATE_IPV4=10.0.0.2` or `COREOS_PUBLIC_IPV6=2001:db8::2`."""


def own_addresses() -> tuple[str, ...]:
    """Return the addresses of all interfaces, and the public ones that the platform translates."""
    platform = _platform_addresses()
    # One that is also the private address is not translated, and may be left from an earlier boot.
    private = {ip for name, ip in platform.items() if name.startswith("PRIVATE")}
    public = (ip for ip in platform.values() if ip not in private)
    return tuple(dict.fromkeys((*_interface_addresses(), *public)))


def is_own(host: str) -> bool:
    """Return whether an address, or one that a host name resolves to, is this machine's."""
    own = own_addresses()
    return any(ip in own or ip_address(ip).is_loopback for ip in resolve(host))


def listed(members: Sequence[str]) -> str | None:
    """Return the entry of a list of members that is this machine. Raises AddressError."""
    own = [host for host in members if is_own(host)]
    if len(own) > 1:
        raise AddressError(
            f"the members {' and '.join(own)} are both this machine",
            "create the cluster with one address for each member",
        )
    return own[0] if own else None


def choose(subnet: str, members: Sequence[str], fallback: str = "") -> str:
    """Return the address for a member that no list names. Raises AddressError.

    In order of preference, it is the address in `subnet`, the one that leads to the other members,
    the platform's private address, and the one that leads to the host `fallback`.
    """
    local = _interface_addresses()
    if subnet:
        candidates = [ip for ip in local if ip_address(ip) in ip_network(subnet)]
    else:
        private = (ip for name, ip in _platform_addresses().items() if name.startswith("PRIVATE"))
        candidates = [*sources(members), *private, *sources([fallback] if fallback else [])]
    for address in candidates:
        if address in local:
            return address
    where = f"in {subnet}" if subnet else "that leads to the other members"
    raise AddressError(f"this machine has no address {where}")


def resolve(host: str) -> list[str]:
    """Return the IP addresses of a host, or none if its name does not resolve."""
    if is_ip(host):
        return [host]
    try:
        answers = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError:
        return []
    ips = [str(socket_address[0]) for *_, socket_address in answers]
    return [ip.partition("%")[0] for ip in ips]  # Without a zone, as in fe80::1%eth0.


def sources(hosts: Iterable[str]) -> list[str]:
    """Return the source addresses of the routes to hosts. Connecting a UDP socket sends nothing."""
    source_ips = []
    for ip in (ip for host in hosts for ip in resolve(host)):
        family = socket.AF_INET6 if ":" in ip else socket.AF_INET
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((ip, PEER_PORT))
            source_ips.append(probe.getsockname()[0])
    return source_ips


def _interface_addresses() -> list[str]:
    """Return the addresses of all interfaces, IPv4 first, without loopback and link-local ones."""
    ipv4 = _read(Path("/proc/net/fib_trie"))
    ipv6 = _read(Path("/proc/net/if_inet6"))
    addresses = [ip_address(text) for text in _LOCAL_IPV4.findall(ipv4)]
    # Each line begins with the address as 32 hexadecimal digits.
    addresses += [IPv6Address(int(line.split()[0], 16)) for line in ipv6.splitlines()]
    return [str(ip) for ip in addresses if not (ip.is_loopback or ip.is_link_local)]


def _platform_addresses() -> dict[str, str]:
    settings = sorted(_PLATFORM_ADDRESS.findall(_read(_ENVIRONMENT)))
    return {name: str(ip_address(ip)) for name, ip in settings if is_ip(ip)}


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace")
    except FileNotFoundError:
        return ""


def is_elsewhere(host: str) -> bool:
    """Return whether a host is another machine. A name that does not resolve proves nothing."""
    addresses = resolve(host)
    return bool(addresses) and not any(map(is_own, addresses))


def clients_of(port: int) -> set[str]:
    """Return the remote ends of a port's TCP connections that are established or being accepted."""
    # A line has `LOCAL_IP:PORT REMOTE_IP:PORT STATE` in hexadecimal. The state 01 is ESTABLISHED,
    # and 03 is SYN_RECV.
    entry = re.compile(rf":{port:04X} ([0-9A-F]+:[0-9A-F]{{4}}) 0[13] ")
    return set(entry.findall(_read(Path("/proc/net/tcp")) + _read(Path("/proc/net/tcp6"))))

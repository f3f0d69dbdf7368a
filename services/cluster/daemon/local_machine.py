"""Detection of the local machine's host name, IP address and resource capacity."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from collections.abc import Iterable
from ipaddress import ip_address
from pathlib import Path

from services.fleet import addresses, architecture, interfaces
from services.fleet.client.settings import Settings
from services.fleet.model import AGENT_VERSION, FleetMachine, Resources

_ROUTES = Path("/proc/net/route")
_LOCAL = ("lo", "fleet-dns")
"""The interfaces that other machines cannot reach."""
_DISK_STEPS = 32
# A disk is full if its free space is below both `_FULL_BYTES` and `_FULL_FRACTION` of its size, or
# if it has fewer than `_FULL_INODES` free inodes.
_FULL_BYTES = 256 << 20
_FULL_FRACTION = 0.02
_FULL_INODES = 100
_SIOCGIFADDR = 0x8915


def machine(machine_id: str, settings: Settings, declared_disk: int) -> FleetMachine:
    """Describe the local machine. `declared_disk` is the bytes of disk that its units request."""
    disk = os.statvfs("/var")
    return FleetMachine(
        machine_id,
        settings.public_ip or cluster_ip(settings.members) or primary_ip(),
        {**settings.metadata, **architecture.declared()},
        _capacity(disk, declared_disk),
        hostname=socket.gethostname(),
        disk_full=is_full(disk),
        version=AGENT_VERSION,
    )


def is_full(disk: os.statvfs_result) -> bool:
    """Return whether a file system is read-only, or almost out of space or of inodes."""
    reserve = min(_FULL_BYTES, _FULL_FRACTION * disk.f_blocks * disk.f_frsize)
    no_inodes = disk.f_files > 0 and disk.f_favail < _FULL_INODES
    no_space = disk.f_bavail * disk.f_frsize < reserve
    return no_space or no_inodes or bool(disk.f_flag & os.ST_RDONLY)


def cluster_ip(members: Iterable[str]) -> str:
    """Return the IPv4 address through which this machine reaches the members, or "".

    On a machine with two networks, the default route may lead elsewhere. Host names are passed
    over, because a heartbeat must not wait for DNS.
    """
    sources = map(ip_address, interfaces.sources(filter(addresses.is_ip, members)))
    return next((str(ip) for ip in sources if ip.version == 4 and not ip.is_loopback), "")


def primary_ip() -> str:
    """Return the IPv4 address of the default route's interface, or else of any non-loopback one."""
    names = [name for _, name in socket.if_nameindex() if name not in _LOCAL]
    # After the heading, each line begins with an interface and a destination: `eth0 00000000 ...`.
    routes = [line.split() for line in _ROUTES.read_text().splitlines()[1:]]
    default = [route[0] for route in routes if route[1] == "00000000"]
    return next(filter(None, map(_interface_ip, (*default, *names))), "")


def _interface_ip(interface: str) -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            # This is a `struct ifreq`: a name of up to 15 bytes, and room for the answer.
            request = struct.pack("16s16x8x", interface.encode()[:15])
            answer = fcntl.ioctl(sock, _SIOCGIFADDR, request)
        except OSError:
            return ""  # The interface has no IPv4 address.
    return socket.inet_ntoa(answer[20:24])  # After the name, the family and the port.


def _capacity(disk: os.statvfs_result, declared_disk: int) -> Resources:
    pages = os.sysconf("SC_PHYS_PAGES")
    page_bytes = os.sysconf("SC_PAGE_SIZE")
    return Resources(
        cpu=float(len(os.sched_getaffinity(0))),
        memory=pages * page_bytes,
        disk=disk_capacity(
            disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize, declared_disk
        ),
    )


def disk_capacity(size: int, free: int, declared: int) -> int:
    """Return the disk capacity to advertise, such that a new unit cannot request more than is free.

    The scheduler subtracts what the machine's units have `declared`, so that is added to the free
    space. Free space is rounded down to a multiple of `size // _DISK_STEPS`. The result is never
    zero, which would mean unknown.
    """
    step = max(1, size // _DISK_STEPS)
    return min(size, declared + max(1, free - free % step))
